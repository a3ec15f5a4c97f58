//! The console in Chromium on three nodes: by mouse, by keyboard, without JavaScript, and on a narrow screen in
//! dark mode.

// needs-packages: chromium

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::components::shelf::{Shelf, findings_on, set_up_running};
use crate::e2e::rollouts::break_library;
use crate::e2e::witness::{FILE, wait_online_on};
use browser::Browser;
use serde_json::json;

/// Activates a link or a button.
type Press = fn(&mut Browser, &str, &str);

const VIOLATIONS: &str =
    "axe.run({preload: false}).then(it => it.violations.map(v => v.id + ': ' + v.nodes[0].html))";

fn chromium_on(client: Node<'_>, test: &str) -> Option<Browser> {
    if !browser::is_installed() {
        lab::machine_lacks(test, "chromium");
        return None;
    }
    if std::env::var_os("STEADFAST_AXE").is_none() {
        lab::machine_lacks(&format!("the accessibility checks of {test}"), "axe-core (STEADFAST_AXE)");
    }
    Some(Browser::start(client.host()))
}

/// Waits for a headline, then asserts that the page fits its window, has no script errors and has no axe violations.
#[track_caller]
fn check_page(browser: &mut Browser, screenshot: &str, headline: &str) {
    browser.wait_for_text("h1", headline);
    if let Some(dir) = std::env::var_os("STEADFAST_SCREENSHOTS") {
        std::fs::write(std::path::Path::new(&dir).join(format!("{screenshot}.png")), browser.screenshot())
            .unwrap();
    }
    assert_eq!(
        browser.evaluate("document.documentElement.scrollWidth <= innerWidth"),
        true,
        "{screenshot} is too wide"
    );
    assert_eq!(browser.script_errors, [""; 0], "{screenshot}");
    if let Some(axe) = std::env::var_os("STEADFAST_AXE") {
        // Block live updates while axe inspects the page.
        browser.evaluate("window.liveFetch = fetch; window.fetch = () => Promise.reject()");
        browser.evaluate(&std::fs::read_to_string(axe).unwrap());
        assert_eq!(browser.evaluate(VIOLATIONS), json!([]), "{screenshot}");
        browser.evaluate("window.fetch = liveFetch");
    }
}

fn sign_in_by_link(browser: &mut Browser, node: Node<'_>) {
    browser.open(node.ok("console").lines().next().unwrap());
    browser.wait_for_text("nav", "Overview");
}

fn move_group(browser: &mut Browser, press: Press, group: &str, to: &str) {
    press(browser, &format!("#group-{group}"), "Move…");
    press(browser, ".card", to);
    browser.wait_for_text("pre", &format!("steadfast group move {group} --to {to}"));
    press(browser, "form", &format!("Move {group} to {to}"));
}

/// Moves a group, kills its owner, kills the node that serves the page, and finally causes a loss of quorum.
fn run_failure_scenario(browser: &mut Browser, press: Press, [n1, n2, n3]: [Node<'_>; 3], prefix: &str) {
    press(browser, "nav", "Overview");
    move_group(browser, press, "web", "n2");
    browser.wait_for_text("#group-web [data-label=n2]", "runs here");
    check_page(browser, &format!("{prefix}-overview"), "All groups are online.");
    n2.host().kill().unwrap();
    browser.wait_for_text("#group-web td:not([data-label=n2])", "runs here");
    check_page(browser, &format!("{prefix}-node-lost"), "All groups are online.");
    crate::e2e::witness::boot(n2);
    n3.until("n2 is back", |status| status.quorum.present == 3);
    n1.host().kill().unwrap();
    browser.wait_for_text("#gone", "n1 has not responded since");
    check_page(browser, &format!("{prefix}-own-node-gone"), "");
    press(browser, "#gone", "n3");
    browser.wait_for_text("header:has(nav)", "served by n3");
    browser.wait_for_text("h1", "All groups are online.");
    n2.host().kill().unwrap();
    check_page(browser, &format!("{prefix}-no-quorum"), "n3 has no quorum (1 of 3 votes)");
    assert_eq!(browser.evaluate("document.querySelectorAll('.button').length"), 0);
}

fn create_group_by_forms(browser: &mut Browser) {
    browser.click("main", "Add a group");
    browser.fill("name", "web");
    browser.click("main", "Review");
    browser.click("main", "Apply the change");
    browser.click("#group-web", "Add a resource");
    check_page(browser, "types", "Add a resource to web");
    browser.click("main", "process");
    browser.fill("name", "app");
    browser.fill("command", "sleep\n1000");
    browser.click("main", "Review");
    browser.wait_for_text("[role=alert]", "absolute");
    check_page(browser, "form", "Add a resource of type process");
    browser.fill("command", "/bin/sleep\n1000");
    browser.click("main", "Review");
    check_page(browser, "review", "Apply this change?");
    browser.wait_for_text("ins", "command = [\"/bin/sleep\", \"1000\"]");
    browser.click("main", "Apply the change");
    check_page(browser, "configuration", "Configuration");
}

#[test]
#[ignore = "cargo xtask test"]
fn mouse_user_creates_group_visits_all_pages_and_follows_failures() {
    let cluster = hosts!(4);
    let [n1, n2, n3, client] = cluster.all();
    let Some(browser) = &mut chromium_on(client, test_name!()) else { return };
    let address = format!("https://{}/console/", n1.address());
    cluster.form(1..=3);
    browser.open(&address);
    check_page(browser, "sign-in", "Sign in");
    sign_in_by_link(browser, n1);
    check_page(browser, "no-groups", "No groups are configured yet.");
    create_group_by_forms(browser);
    wait_online_on(n1, n1);
    for (screenshot, path, headline) in [
        ("group", "group/web", "web is online on n1."),
        ("node", "node/n1", "n1 is up."),
        ("what-if", "what-if?if=node:n1=down", "If n1 is lost, nothing would stay down."),
        ("preview", "do?verb=drain&subject=n1", "Drain n1?"),
        ("text", "configuration/text", "Cluster configuration"),
        ("adopt", "configuration/adopt", "Adopt a running service"),
        ("events", "events?group=web", "Events"),
    ] {
        browser.open(&format!("{address}{path}"));
        check_page(browser, screenshot, headline);
    }
    browser.click("main", "20901");
    browser.wait_for_text("h2", "Plan at the time of the event");
    check_page(browser, "event", "Event 20901");
    browser.click("nav", "Access");
    browser.fill("name", "wall");
    browser.click("main", "Create an API token");
    browser.wait_for_text("#secret", "sfa1_");
    browser.click("main", "Back to Access");
    check_page(browser, "access", "Access");
    run_failure_scenario(browser, Browser::click, [n1, n2, n3], "light");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn keyboard_user_follows_failures_on_narrow_dark_screen() {
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, client] = cluster.all();
    let Some(browser) = &mut chromium_on(client, test_name!()) else { return };
    n1.apply(FILE).ok();
    wait_online_on(n1, n1);
    browser.set_screen(390, "dark");
    browser.call("Emulation.setScriptExecutionDisabled", &json!({"value": true}));
    browser.open(&format!("https://{}/", n1.address()));
    browser.fill("secret", n1.ok("credential create night --role operator").trim());
    browser.tab_to_and_enter("main", "Sign in");
    move_group(browser, Browser::tab_to_and_enter, "web", "n3");
    wait_online_on(n1, n3);

    browser.call("Emulation.setScriptExecutionDisabled", &json!({"value": false}));
    browser.tab_to_and_enter("#group-web", "web");
    check_page(browser, "narrow-group", "web is online on n3.");
    run_failure_scenario(browser, Browser::tab_to_and_enter, [n1, n2, n3], "narrow");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn logs_page_follows_the_output_on_another_node() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    let Some(browser) = &mut chromium_on(n1, test_name!()) else { return };
    n2.write_file("/run/say", "<b>first</b>\n");
    n1.apply(
        r#"cluster = { name = "shop" }
           [[group]]
           name = "web"
           possible_owners = ["n2"]
           resource = [{ name = "app", type = "process", command = ["/usr/bin/tail", "-f", "/run/say"] }]"#,
    )
    .ok();
    wait_online_on(n1, n2);
    sign_in_by_link(browser, n1);
    browser.click("#group-web", "web");
    browser.click("main", "Logs");
    browser.wait_for_text("h1", "Logs of web");
    browser.evaluate("document.querySelector('[name=follow]').click()");
    browser.click("form.search", "Show");
    browser.wait_for("document.querySelector('[data-poll]') !== null");
    browser.wait_for_text("pre", "<b>first</b>");
    crate::e2e::logs::run_shell(n2, "echo second >> /run/say");
    browser.wait_for_text("pre", "second");
    check_page(browser, "logs", "Logs of web");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn broken_component_is_shown_and_repaired_in_console() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    set_up_running(&cluster, &shelf);
    let [n1, n2, n3] = cluster.all();
    let Some(browser) = &mut chromium_on(n2, test_name!()) else { return };
    sign_in_by_link(browser, n1);
    browser.click("nav", "Components");
    browser.click("main", "Capture a baseline");
    browser.click("main", "Capture a baseline");
    browser.wait_for_text("h1", "All nodes have the validated components.");
    browser.click("nav", "Overview");
    break_library(n3);
    browser.wait_for_text("#group-db [data-label=n3]", "not ready");
    check_page(browser, "broken-overview", "All groups are online.");
    browser.set_screen(1180, "dark");
    browser.click(".notice", "Cause and remedy");
    check_page(browser, "article", "");
    browser.click("nav", "Components");
    check_page(browser, "components", "n3 differs from the baseline.");
    browser.click("main", "Waive");
    browser.wait_for_text("form", "Reason");
    browser.click("nav", "Overview");
    browser.click(".notice", "Repair");
    browser.click("main", "Repair");
    check_page(browser, "rollout", "The repair");
    browser.wait_for_text("h1", "The repair is finished.");
    eventually("n3 to match the baseline", || findings_on(n1, "n3").is_empty());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn console_shows_timeline_and_local_time() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    let Some(browser) = &mut chromium_on(client, test_name!()) else { return };
    browser.call("Emulation.setTimezoneOverride", &json!({"timezoneId": "Asia/Kolkata"}));
    n1.apply(crate::e2e::failover::FILE).ok();
    n1.ok("group move web --to n2");
    sign_in_by_link(browser, n1);
    browser.open(&format!("https://{}/console/history?group=web&since=2m", n1.address()));
    browser.wait_for("!!document.querySelector('.timeline .good')");
    n2.host().kill().unwrap();
    browser.wait_for_text("[data-label=Outcome]", "failed over to");
    browser.wait_for("!!document.querySelector('.timeline .bad')");
    check_page(browser, "history", "History");
    browser.wait_for_text(".zone", "GMT+5:30");
    let offset_minutes = "(it => Math.round((Date.parse(it.textContent + 'Z') - Date.parse(it.dateTime)) / 60000))\
                          (document.querySelector('tbody time'))";
    assert_eq!(browser.evaluate(offset_minutes), 330);

    browser.click("[data-label=Group]", "web");
    browser.wait_for_text("main .verbs", "online since");
    browser.wait_for_text("main .verbs", "Address 10.99.0.");
    check_page(browser, "group-history", "web is online");
    browser.click("main", "Full history");
    check_page(browser, "history-of-group", "History of web");
    browser.click("nav", "History");
    browser.wait_for_text("tbody", "batch");

    browser.click("nav", "Events");
    browser.fill("since", "2020-01-01 05:30");
    browser.fill("about", "n2");
    browser.click("main form", "Show");
    browser.wait_for_text(".events", "n2");
    assert_eq!(
        browser.evaluate("new URLSearchParams(location.search).get('since')"),
        "2020-01-01T00:00:00.000Z"
    );
    assert_eq!(browser.evaluate("document.getElementsByName('since')[0].value"), "2020-01-01 05:30:00");
    check_page(browser, "event-search", "Events");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn mouse_user_adds_a_service_resolves_a_conflict_and_rolls_back() {
    let cluster = formed!(1 of 2);
    let [n1, client] = cluster.all();
    let Some(browser) = &mut chromium_on(client, test_name!()) else { return };
    sign_in_by_link(browser, n1);
    browser.click("main", "New service");
    check_page(browser, "services", "New service");
    browser.click("main", "Program");
    browser.fill("address", "10.99.0.200/24");
    browser.fill("command", "/bin/sleep\n1000");
    check_page(browser, "service-process", "New service: Program");
    browser.click("main", "Review");
    browser.wait_for_text("h1", "Apply this change?");
    n1.apply(&(n1.ok("export") + "\n[[group]]\nname = \"theirs\"\n")).ok();
    browser.click("main", "Apply the change");
    browser.wait_for_text("[role=alert]", "changed in the meantime");
    check_page(browser, "review-reapplied", "Apply this change?");
    browser.evaluate("document.querySelector('[name=then]').value = 'roll-back'");
    browser.click("main", "Apply the change");
    check_page(browser, "change-result", "version 2 is in effect");

    let before = n1.ok("export");
    browser.open(&format!("https://{}/console/configuration/text", n1.address()));
    browser.fill("text", &before.replace("1000", "1001"));
    n1.apply(&before.replace("1000", "1002")).ok();
    browser.click("main", "Review");
    browser.wait_for_text("h2", "group web, resource app, command");
    check_page(browser, "conflict", "Cluster configuration");

    browser.click("nav", "Configuration");
    browser.click("main", "Versions");
    check_page(browser, "versions-list", "Configuration versions");
    browser.click("main", "Roll back to version 2");
    browser.click("main", "Apply the change");
    eventually("the rollback", || n1.ok("export") == before);
    browser.set_screen(390, "dark");
    for (screenshot, path, headline) in [
        ("narrow-versions", "versions", "Configuration versions"),
        ("narrow-version", "versions/4", "Configuration version 4"),
        ("narrow-rollback", "versions/1/rollback", "Apply this change?"),
        ("narrow-service", "service/pgsql", "New service"),
    ] {
        browser.open(&format!("https://{}/console/configuration/{path}", n1.address()));
        check_page(browser, screenshot, headline);
    }
}
