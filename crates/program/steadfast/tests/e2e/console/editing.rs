//! Configuration changes in the console: edit conflicts, rollbacks and new services.

use super::{Browser, sign_in_code};
use crate::e2e::cluster::Node;
use crate::e2e::cluster::ask::HttpResponse;
use crate::e2e::witness::FILE;
use std::collections::BTreeMap;

fn signed_in(node: Node<'_>) -> Browser<'_> {
    let mut browser = Browser { node, from: node, cookie: String::new() };
    browser.sign_in(&sign_in_code(node));
    browser
}

fn post(browser: &Browser<'_>, path: &str, fields: &[(&str, &str)]) -> HttpResponse {
    let form = api::client::with_query("", &fields.iter().copied().collect::<BTreeMap<_, _>>());
    browser.send("POST", &format!("/console/configuration/{path}"), &form[1..])
}

#[track_caller]
fn field<'p>(page: &'p str, name: &str) -> &'p str {
    let rest = page.split(&format!("name=\"{name}\" value=\"")).nth(1);
    rest.and_then(|rest| rest.split('"').next()).unwrap_or_else(|| panic!("no field {name}: {page}"))
}

/// Submits the form of a review page.
#[track_caller]
fn confirm(browser: &Browser<'_>, review: &str, then: &str) -> HttpResponse {
    let fields = [("revision", field(review, "revision")), ("text", field(review, "text")), ("then", then)];
    post(browser, "apply", &fields)
}

fn group(name: &str) -> String {
    format!("\n[[group]]\nname = \"{name}\"\n")
}

#[test]
#[ignore = "cargo xtask test"]
fn edit_is_reapplied_to_a_version_that_another_user_has_changed() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.apply(FILE).ok();
    let (browser, opened) = (signed_in(n1), n1.status().revision.to_string());
    let theirs = FILE.replace("\"web\"\n", "\"web\"\npriority = 5\n") + &group("theirs");
    n1.apply(&theirs).ok();

    // A syntax error must not make the text count as based on the new version.
    let invalid = post(&browser, "text", &[("revision", &opened), ("text", "[clus")]);
    assert_eq!((invalid.status, field(&invalid.body, "revision")), (422, &*opened));
    let review =
        post(&browser, "text", &[("revision", &opened), ("text", &(FILE.to_owned() + &group("mine")))]).body;
    assert!(review.contains("changed in the meantime") && !review.contains("<del>"), "{review}");

    // Another change arrives between the review and the apply.
    let theirs = theirs + &group("later");
    n1.apply(&theirs).ok();
    let again = confirm(&browser, &review, "roll-back");
    assert!(again.body.contains("value=\"roll-back\" selected"), "{again:?}");
    assert_eq!((again.status, n1.ok("export")), (409, theirs.clone()));
    assert_eq!(confirm(&browser, &again.body, "return").status, 303);
    let merged = theirs + &group("mine");
    assert_eq!(n1.ok("export"), merged);

    // The form still has the priority from before the other user's change.
    let edit = |priority| {
        let fields = [(".revision", &*opened), ("priority", priority), ("description", "shop")];
        post(&browser, "edit?section=group&name=web", &fields)
    };
    let conflict = edit("9");
    assert!(conflict.status == 409 && conflict.body.contains("group web, priority"), "{conflict:?}");
    assert_eq!(confirm(&browser, &edit("").body, "return").status, 303);
    assert_eq!(n1.ok("export"), merged.replace("= 5\n", "= 5\ndescription = \"shop\"\n"));

    assert!(browser.get("/console/configuration/versions").contains("Roll back to version 1"));
    assert!(browser.get("/console/configuration/versions/2").contains("<ins>+ priority = 5</ins>"));
    assert_eq!(browser.send("GET", "/console/configuration/versions/99", "").status, 404);
    confirm(&browser, &browser.get("/console/configuration/versions/1/rollback"), "return");
    assert_eq!(n1.ok("export"), FILE);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn new_service_takes_one_form_and_one_apply() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let browser = signed_in(n1);
    assert!(browser.get("/console/configuration/service").contains("service/process"));
    assert_eq!(field(&browser.get("/console/configuration/service/process"), "user"), "nobody");
    assert_eq!(browser.send("GET", "/console/configuration/service/none", "").status, 404);
    let submit = |name, address, command| {
        post(&browser, "service/process", &[("name", name), ("address", address), ("command", command)])
    };
    let invalid = submit("shop", "10.99.0.300/24", "/bin/sleep\r\n1000");
    assert_eq!((invalid.status, field(&invalid.body, "address")), (422, "10.99.0.300/24"));
    let result = confirm(&browser, &submit("shop", "10.99.0.200/24", "/bin/sleep\r\n1000").body, "wait").body;
    assert!(result.contains("version 1 is in effect") && result.contains("shop: online on n1"), "{result}");
    assert_eq!(submit("shop", "10.99.0.201/24", "/bin/true").status, 400);

    let before = n1.ok("export");
    let result = confirm(&browser, &submit("bad", "10.99.0.201/24", "/bin/false").body, "roll-back").body;
    assert!(result.contains("version 2 failed; version 1 was restored and is in effect"), "{result}");
    assert_eq!(n1.ok("export"), before);
}

#[test]
#[ignore = "cargo xtask test"]
fn running_service_is_adopted_through_a_form() {
    let cluster = hosts!(1);
    let [n1] = cluster.all();
    let Some(()) = cluster.form_under_systemd(&[n1]) else { return };
    n1.write_file(&format!("{}/shop.service", lab::Init::UNITS), "[Service]\nExecStart=/bin/sleep 1000\n");
    n1.sh("systemctl start shop");
    let browser = signed_in(n1);
    assert!(browser.get("/console/configuration/service").contains("/console/configuration/adopt"));
    let submit = |units, address, name| {
        post(&browser, "adopt", &[("units", units), ("address", address), ("name", name)])
    };
    for (units, address, name, words) in [
        (" , ", "10.99.0.200/24", "", "must name 1 to 32 services"),
        ("<b>none", "10.99.0.200/24", "", "&lt;b&gt;none"),
        ("shop", "10.99.0.200", "", "prefix length"),
        ("shop", "10.99.0.200/24", "a/b", "a/b"),
    ] {
        let refused = submit(units, address, name);
        assert!(refused.status == 400 && refused.body.contains(words), "{refused:?}");
    }
    let page = submit("shop", "10.99.0.200/24", "").body;
    let text =
        page.split("spellcheck=\"false\">\n").nth(1).and_then(|it| it.split("</textarea>").next()).unwrap();
    let review = post(
        &browser,
        "text",
        &[("revision", field(&page, "revision")), ("text", &text.replace("&quot;", "\""))],
    );
    let result = confirm(&browser, &review.body, "wait").body;
    assert!(result.contains("shop: online on n1"), "{result}");
}
