//! The web console in headless Chromium, over TLS, on a follower.

use super::many_groups::file;
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, Tiebreaker};
use crate::problem::BenchError;
use crate::report::{Figure, Target};
use crate::sample::median;
use browser::Browser;
use serde_json::json;
use std::time::{Duration, Instant};

const ROUNDS: u64 = 11;

/// Records the milliseconds from the timestamp of the newest event until it appears on the page.
const WATCH_EVENTS: &str = "window.delay = null; new MutationObserver((_, observer) => {
    const time = Date.parse(document.querySelector('.events time').dateTime);
    if (time >= window.begun) { window.delay = Date.now() - time; observer.disconnect(); }
}).observe(document.body, {subtree: true, childList: true}); window.begun = Date.now()";

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut figures = Vec::new();
    if !browser::is_installed() {
        return Ok(vec![
            Figure::number("pages loaded", 0.0, "").note("needs chromium: cargo xtask bench console"),
        ]);
    }
    for (nodes, groups) in [(3, 4), (8, 700)] {
        let hosts = Hosts::form_members(&place.binary, &file(groups), Tiebreaker::Node, nodes).await?;
        let mut browser = Browser::start(hosts.host(nodes));
        let link = link(&hosts)?;
        browser.open(&link);
        browser.wait_for_text("h1", "All groups are online.");
        let (kib, paint_ms) = first_page(&mut browser, link.split('#').next().unwrap_or_default());
        let target = |ms| if nodes == 3 { Target::AtMost(ms) } else { Target::None };
        let name = format!("{groups} groups on {nodes} nodes: first page");
        figures.push(
            Figure::number(name, kib, "KiB").against(Target::AtMost(150.0)).note("with an empty cache"),
        );
        figures.push(Figure::number("  first paint", paint_ms, "ms").against(target(300.0)));
        let delays = event_delays(&hosts, &mut browser)?;
        let note = format!("slowest {} ms", delays.iter().copied().fold(0.0, f64::max));
        figures.push(
            Figure::number("  from event to page", median(delays), "ms").against(target(200.0)).note(note),
        );
        if let Some(dir) = std::env::var_os("STEADFAST_SCREENSHOTS") {
            let _ = std::fs::write(
                std::path::Path::new(&dir).join(format!("{groups}-groups.png")),
                browser.screenshot(),
            );
        }
        drop(browser);
        if nodes == 3 {
            figures.push(beside_open_pages(&hosts).await?);
        }
    }
    Ok(figures)
}

fn link(hosts: &Hosts) -> Result<String, BenchError> {
    Ok(hosts.run(1, &["console"], "")?.lines().next().unwrap_or_default().to_owned())
}

/// The transferred KiB and the median time to the first paint with content.
fn first_page(browser: &mut Browser, address: &str) -> (f64, f64) {
    let mut load = || {
        browser.call("Network.clearBrowserCache", &json!({}));
        browser.open(address);
        browser.wait_for("performance.getEntriesByName('first-contentful-paint')[0]?.startTime").as_f64()
    };
    let paint_ms = median((0..ROUNDS).filter_map(|_| load()).collect());
    let bytes = "performance.getEntries().filter(it => it.initiatorType != 'fetch').reduce((sum, it) => sum + (it.transferSize ?? 0), 0)";
    (browser.evaluate(bytes).as_f64().unwrap_or(f64::NAN) / 1024.0, paint_ms)
}

fn toggle_pause(hosts: &Hosts, round: u64) -> Result<String, BenchError> {
    hosts.run(0, &["node", if round.is_multiple_of(2) { "pause" } else { "resume" }, "n3"], "")
}

fn event_delays(hosts: &Hosts, browser: &mut Browser) -> Result<Vec<f64>, BenchError> {
    let mut delays = Vec::new();
    for round in 0..ROUNDS * 2 {
        // Vary the delay to avoid synchronizing with the daemon's polling.
        std::thread::sleep(Duration::from_millis(400 + round * 13));
        browser.evaluate(WATCH_EVENTS);
        toggle_pause(hosts, round)?;
        delays.extend(browser.wait_for("window.delay").as_f64());
    }
    Ok(delays)
}

async fn beside_open_pages(hosts: &Hosts) -> Result<Figure, BenchError> {
    let without = oldest_heartbeat(hosts).await?;
    let script = ["-c", include_str!("console/open_pages.py"), &link(hosts)?];
    let pages = hosts.host(3).command("python3").args(script).start_daemon("pages")?;
    let beside = oldest_heartbeat(hosts).await?;
    let note = format!(
        "{} ms without them; {} pages were served",
        without.as_millis(),
        pages.log().matches("page").count()
    );
    Ok(Figure::time("  longest heartbeat gap with 100 open pages", beside)
        .against(Target::Below(150.0))
        .note(note))
}

/// Returns the maximum heartbeat age of `n2` on other nodes over 20 s, with one change per second.
async fn oldest_heartbeat(hosts: &Hosts) -> Result<Duration, BenchError> {
    let mut oldest_ms = 0;
    for round in 0..20 {
        toggle_pause(hosts, round)?;
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_secs(1) {
            let ages = hosts
                .poll_statuses()
                .await
                .into_iter()
                .flatten()
                .filter_map(|status| status.nodes.get(1)?.last_seen_ms);
            oldest_ms = ages.fold(oldest_ms, u64::max);
            tokio::time::sleep(Duration::from_millis(7)).await;
        }
    }
    Ok(Duration::from_millis(oldest_ms))
}
