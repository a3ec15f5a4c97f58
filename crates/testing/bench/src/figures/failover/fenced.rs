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

/// A fence agent that logs its action, and its start and end times in nanoseconds. The status stays off until `on`.
const AGENT: &str = r#"#!/bin/sh
began=$(date +%s%N)
while read -r line; do case $line in action=*) action=${line#action=};; esac; done
code=0
case $action in
off) touch /run/off;;
on) rm -f /run/off;;
status) if [ -e /run/off ]; then code=2; fi;;
esac
echo "$action $began $(date +%s%N)" >> /steadfast/agent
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
        "{:.0} to {:.0}, {} times; from the agent's `off` to the group's start, without the agent's time",
        in_ms(all.minimum()),
        in_ms(all.maximum()),
        all.count()
    );
    let figure = Figure::time("added by a confirmed fence", all.median());
    Ok(vec![figure.against(Target::AtMost(in_ms(LIMIT))).note(note)])
}

/// Powers off an owner that is not the leader, and returns the overhead of its fence.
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
    let read = |index, file| hosts.read_file(index, &format!("/steadfast/{file}")).unwrap_or_default();
    let started = (0..MEMBERS).find_map(|index| read(index, "started").trim().parse().ok());
    let log = read(leader, "agent");
    let overhead = started.and_then(|started| compute_overhead(&log, started));
    hosts.lab().heal()?;
    hosts.host(victim).start()?;
    hosts.start(victim)?;
    overhead.ok_or_else(|| BenchError::Command {
        command: "time the fence".to_owned(),
        why: format!("no `off` precedes a start of the group; the agent logged {log:?}"),
    })
}

/// The time from the start of the agent's `off` until the group's start at `started_ns`, minus the agent's run time.
/// Earlier runs do not count, because the cluster also runs the agent to check the devices.
fn compute_overhead(log: &str, started_ns: u64) -> Option<Duration> {
    let runs = log.lines().filter_map(|line| {
        let (action, times) = line.split_once(' ')?;
        let (began, ended) = times.split_once(' ')?;
        Some((action, began.parse::<u64>().ok()?..ended.parse().ok()?))
    });
    let fence: Vec<_> =
        runs.skip_while(|(action, _)| *action != "off").filter(|(_, run)| run.end <= started_ns).collect();
    let agent_ns: u64 = fence.iter().map(|(_, run)| run.end.saturating_sub(run.start)).sum();
    let (_, off) = fence.first()?;
    Some(Duration::from_nanos(started_ns.saturating_sub(off.start + agent_ns)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overhead_excludes_an_earlier_device_check_and_the_later_power_on() {
        let log = "status 10 20\noff 1000 1010\nstatus 1020 1030\non 1200 1210\n";
        assert_eq!(compute_overhead(log, 1100), Some(Duration::from_nanos(80)));
        assert_eq!(compute_overhead(log, 900), None);
        assert_eq!(compute_overhead("status 10 20\n", 1100), None);
    }
}
