//! Fencing overhead during a failover, excluding the run time of the fence agent.

use super::{file, pause, wait_for_failover};
use crate::cluster::BenchSettings;
use crate::hosts::{Hosts, MEMBERS};
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target, in_ms};
use crate::sample::Sample;
use std::fs;
use std::time::Duration;

/// The maximum overhead of fencing, in addition to the run time of the agent.
const LIMIT: Duration = Duration::from_millis(50);

/// A fence agent that logs its start and end times in nanoseconds. The status stays off until `on`.
const AGENT: &str = r#"#!/bin/sh
date +%s%N >> /steadfast/agent
while read -r line; do case $line in action=*) action=${line#action=};; esac; done
code=0
case $action in
off) touch /run/off;;
on) rm -f /run/off;;
status) if [ -e /run/off ]; then code=2; fi;;
esac
date +%s%N >> /steadfast/agent
exit $code
"#;

/// Logs its start time. Only fencing prevents it from running on two nodes.
const APP: &str = "type = \"process\"\nexclusive = \"process\"\n\
                   command = [\"/bin/sh\", \"-c\", \"date +%s%N > /steadfast/started; exec sleep 100000\"]";

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let devices = (1..=MEMBERS)
        .map(|number| format!("\n[[node]]\nname = \"n{number}\"\nfence = [\"/steadfast/fence\"]\n"));
    let file = file("default", APP) + &devices.collect::<String>();
    let hosts = Hosts::form(&place.binary, &file).await?;
    for index in 0..MEMBERS {
        let install = "chmod 755 /usr/sbin/fence_bench; chmod 600 /steadfast/fence";
        let host = hosts.host(index);
        let write = || {
            fs::write("/usr/sbin/fence_bench", AGENT)?;
            fs::write("/steadfast/fence", "agent=fence_bench\n")
        };
        host.within(write)?.with_context(|| format!("install the agent on {}", host.name()))?;
        host.command("sh").args(["-ec", install]).status()?;
    }
    let mut added = Vec::new();
    for round in 0..place.rounds {
        added.push(lose(&hosts, round).await?);
    }
    let all = Sample::from(added);
    let note = format!(
        "{:.0} to {:.0}, {} times; from the agent's first start to the group's, without the agent's time",
        in_ms(all.minimum()),
        in_ms(all.maximum()),
        all.count()
    );
    let figure = Figure::time("added by a confirmed fence", all.median());
    Ok(vec![figure.against(Target::AtMost(in_ms(LIMIT))).note(note)])
}

/// Returns the time from the agent's first start to the group's start on the new owner, minus the agent's run time.
async fn lose(hosts: &Hosts, round: usize) -> Result<Duration, BenchError> {
    let leader = hosts.wait_until_stable().await?;
    let victim = hosts.another(leader, round);
    hosts.move_group_to(victim).await?;
    for index in 0..MEMBERS {
        let host = hosts.host(index);
        let forget = || ["agent", "started"].map(|file| fs::remove_file(format!("/steadfast/{file}")));
        // The files exist only on hosts where the agent or the program ran.
        let _ = host.within(forget)?;
    }
    hosts.lab().isolate(hosts.host(victim))?;
    hosts.host(victim).kill()?;
    wait_for_failover(hosts, victim).await?;
    pause().await;
    let times = |index: usize, file: &str| -> Vec<u64> {
        let text = hosts.read_file(index, &format!("/steadfast/{file}")).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    };
    let started = (0..MEMBERS).find_map(|index| times(index, "started").first().copied()).unwrap_or_default();
    let runs = times(leader, "agent");
    let before = runs.as_chunks().0.iter().filter(|[_, ended]| *ended <= started);
    let own: u64 = before.map(|[began, ended]| ended - began).sum();
    let first = runs.first().copied().unwrap_or_default();
    hosts.lab().heal()?;
    hosts.host(victim).start()?;
    hosts.start(victim)?;
    Ok(Duration::from_nanos(started.saturating_sub(first + own)))
}
