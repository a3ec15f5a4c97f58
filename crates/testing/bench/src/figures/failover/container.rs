//! Failover time of the container in `examples/container`, without a disk, a watchdog or a fence device.

use super::{DUMMY, file, outage_figure, services};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS};
use crate::problem::BenchError;
use crate::report::Figure;
use std::path::Path;
use std::time::Duration;

/// Target from the node failure to the next response.
const LIMIT: Duration = Duration::from_secs(2);

/// Builds the image.
const PREPARE: &str =
    concat!("cd '", env!("CARGO_MANIFEST_DIR"), "/../../../examples/container'; ./install.sh");

const RESOURCE: &str = "type = \"container\"\nimage = \"localhost/records:1\"\nports = [\"80:8080\"]";

/// Returns the reason why the benchmark cannot run on this machine, if any.
pub(crate) fn missing() -> Option<String> {
    let is_installed = ["/usr/bin/podman", "/bin/busybox"].iter().all(|path| Path::new(path).exists());
    (!is_installed).then(|| "it requires the packages podman and busybox-static".to_owned())
}

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    for index in 0..MEMBERS {
        cluster_driver::shell(hosts.host(index), PREPARE)?;
    }
    hosts.run(0, &["apply", "--file", "-"], &file("default", RESOURCE))?;
    let mut outages = Vec::new();
    for round in 0..place.rounds {
        outages.push(services::lose(&hosts, round).await?);
    }
    Ok(vec![outage_figure("node lost, Podman container", outages, LIMIT, "probed over HTTP")])
}
