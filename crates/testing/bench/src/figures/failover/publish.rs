//! The time of `files publish` on three nodes, with nginx as the service.

use super::services::{PREPARE, SERVICES};
use super::{DUMMY, file, outage_figure};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS};
use crate::problem::BenchError;
use crate::report::{Figure, Target};
use crate::sample::Sample;
use std::time::{Duration, Instant};

const PUBLISH_LIMIT: Duration = Duration::from_secs(5);

const EDIT_ONE: &str = "date +%N >/srv/www/index.html";

/// Replaces the contents of the directory with the maximum: 2,000 entries and 16 MiB, including nginx's configuration.
const EDIT_ALL: &str = "cd /srv/www; rm -f *; head -c $((16777216 - $(wc -c </srv/nginx.conf))) /dev/urandom | split -b 8397 -a 3";

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    for index in 0..MEMBERS {
        hosts.host(index).command("sh").args(["-ec", PREPARE]).status()?;
    }
    let configuration = file("default", &format!("{}on_publish = 'SIGHUP'\n", SERVICES[1].1));
    let configuration =
        configuration.replace("restarts =", "files = ['/srv/nginx.conf', '/srv/www']\nrestarts =");
    hosts.run(0, &["apply", "--file", "-", "--wait"], &configuration)?;
    hosts.move_group_to(0).await?;
    hosts.run(0, &["files", "publish", "web"], "")?;
    // The edit is made on a standby, so that the owner has to install it too.
    let time = |edit: &str, options: &[&str]| {
        let round = |_| {
            hosts.host(1).command("sh").args(["-ec", edit]).status()?;
            let began = Instant::now();
            hosts.run(1, &[&["files", "publish", "web"], options].concat(), "").map(|_| began.elapsed())
        };
        (0..place.rounds).map(round).collect::<Result<Vec<_>, BenchError>>()
    };
    let note = "without the drill";
    Ok(vec![
        outage_figure("publish one changed file", time(EDIT_ONE, &["--skip-drill"])?, PUBLISH_LIMIT, note),
        Figure::time("the same with the drill", Sample::from(time(EDIT_ONE, &[])?).median())
            .against(Target::None),
        outage_figure(
            "publish 2,000 changed files, 16 MiB",
            time(EDIT_ALL, &["--skip-drill"])?,
            PUBLISH_LIMIT,
            note,
        ),
    ])
}
