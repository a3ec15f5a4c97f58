//! Failover time of a web server, for each resource type that can run one. The configurations use the default
//! takeover settings.

use super::{DUMMY, file, outage_figure, pause, wait_for_failover};
use crate::cluster::BenchSettings;
use crate::hosts::{ADDRESS, Hosts, MEMBERS};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::Figure;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

/// The web server of every service.
const NGINX: &str = "/usr/sbin/nginx";

/// Target from the node failure to the next response.
pub(super) const LIMIT: Duration = Duration::from_secs(2);

/// The resource of each kind.
pub(super) const SERVICES: [(&str, &str); 3] = [
    ("web-site", "type = \"web-site\"\nroot = \"/srv/www\"\nlisten = \"0.0.0.0:80\"\n"),
    (
        "process",
        "type = \"process\"\ncommand = [\"/usr/sbin/nginx\", \"-c\", \"/srv/nginx.conf\", \"-g\", \"daemon off;\"]\n",
    ),
    (
        "ocf:heartbeat:nginx",
        "type = \"ocf:heartbeat:nginx\"\n[group.resource.parameters]\nconfigfile = \"/srv/nginx.conf\"\n\
         httpd = \"/usr/sbin/nginx\"\nport = 80\nstatus10url = \"http://localhost/\"\n",
    ),
];

/// Installs the web page and the nginx configuration on a host.
pub(super) const PREPARE: &str = "mkdir -p /srv/www && echo here >/srv/www/index.html && chmod -R a+rX /srv && printf '%s' \
    'pid /run/nginx.pid; error_log /dev/null; events { } http { access_log off; server { listen 80; root /srv/www; } }' \
    >/srv/nginx.conf";

/// Prints the time of each successful response, in seconds.
const ASK: &str = "while :; do timeout 0.1 bash -c 'exec 3<>/dev/tcp/$0/80; printf \"GET / HTTP/1.0\\r\\n\\r\\n\" >&3; \
    read -r line <&3; [[ $line == *\" 200 \"* ]]' $0 2>/dev/null && echo $EPOCHREALTIME; sleep 0.005; done";

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    if !Path::new(NGINX).exists() {
        return Err(BenchError::Command { command: NGINX.to_owned(), why: "it is not installed".to_owned() });
    }
    let hosts = Hosts::form(&place.binary, &file("default", DUMMY)).await?;
    for index in 0..MEMBERS {
        hosts.host(index).command("sh").args(["-ec", PREPARE]).status()?;
    }
    let mut figures = Vec::new();
    for (kind, resource) in SERVICES {
        // `depends_on` must not follow a TOML subtable.
        let of_group = file("default", "").replace("depends_on = [\"ip\"]\n", "");
        hosts.run(0, &["apply", "--file", "-"], &format!("{of_group}{resource}"))?;
        let mut outages = Vec::new();
        for round in 0..place.rounds {
            outages.push(lose(&hosts, round).await?);
        }
        figures.push(outage_figure(
            &format!("node lost, nginx as {kind}"),
            outages,
            LIMIT,
            "probed over HTTP",
        ));
    }
    Ok(figures)
}

/// Powers off the owner of the group, and returns the outage that an HTTP client sees.
pub(super) async fn lose(hosts: &Hosts, round: usize) -> Result<Duration, BenchError> {
    let leader = hosts.wait_until_stable().await?;
    let victim = (leader + 1 + round % 2) % MEMBERS;
    hosts.move_group_to(victim).await?;
    let client = start_client(hosts)?;
    tokio::time::sleep(Duration::from_millis(500)).await;
    hosts.lab().isolate(hosts.host(victim))?;
    hosts.host(victim).kill()?;
    let taken = wait_for_failover(hosts, victim).await;
    pause().await;
    pause().await;
    let outage = longest_silence(client);
    taken?;
    hosts.lab().heal()?;
    hosts.host(victim).start()?;
    hosts.start(victim)?;
    outage
}

/// Starts requesting the page from the client host, until [`longest_silence`] is called.
pub(super) fn start_client(hosts: &Hosts) -> Result<Child, BenchError> {
    let client = hosts.host(MEMBERS).command("bash").args(["-c", ASK, &ADDRESS.to_string()]);
    Ok(client.stdout(Stdio::piped()).spawn()?)
}

/// Stops the client and returns the longest gap between two responses.
pub(super) fn longest_silence(mut client: Child) -> Result<Duration, BenchError> {
    let doing = || "request the page".to_owned();
    client.kill().with_context(doing)?;
    let printed = client.wait_with_output().with_context(doing)?.stdout;
    let times: Vec<f64> =
        String::from_utf8_lossy(&printed).lines().filter_map(|at| at.parse().ok()).collect();
    let longest = times.windows(2).map(|pair| pair[1] - pair[0]).fold(0.0, f64::max);
    match times.len() {
        0 | 1 => Err(BenchError::Command { command: doing(), why: "fewer than two responses".to_owned() }),
        _ => Ok(Duration::from_secs_f64(longest)),
    }
}
