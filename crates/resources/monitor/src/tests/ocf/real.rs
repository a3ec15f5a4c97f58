//! The unmodified agents of Debian's `resource-agents` that need no other software.

// needs-packages: resource-agents

use super::{call_with, describe, failure, open, registry, tools_executable, wait_for_score};
use crate::tests::client::{TEST_TIMEOUT, with_monitor, with_process};
use resource_api::message::MonitorEnvironment;
use resource_api::{CallVerdict, Failure, FromMonitor, Kind, Outcome, Role, ToMonitor, Verb};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

/// The installed agents, or those of another release that is unpacked at `STEADFAST_OCF_ROOT`.
fn root() -> PathBuf {
    std::env::var_os("STEADFAST_OCF_ROOT").map_or_else(|| "/usr/lib/ocf".into(), PathBuf::from)
}

/// Whether the agents are installed. If not, records the test as skipped.
pub(super) fn installed(test: &str) -> bool {
    let installed = root().join("resource.d/heartbeat/Dummy").exists();
    if !installed {
        lab::skip(test, "resource-agents is not installed");
    }
    installed
}

#[test]
#[ignore = "cargo xtask test --full"]
fn all_debian_types_are_listed_and_their_metadata_parses() {
    if !installed("all_debian_types_are_listed_and_their_metadata_parses") {
        return;
    }
    let state = tempfile::tempdir().unwrap();
    with_monitor(registry(&root(), state.path()), async |mut daemon| {
        daemon.send(&ToMonitor::List).await;
        let types = daemon
            .recv_matching(|message| match message {
                FromMonitor::Types { types } => Some(types.clone()),
                _ => None,
            })
            .await;
        assert!(types.len() >= 100, "only {} agents", types.len());
        let mut broken = Vec::new();
        for entry in &types {
            match describe(&mut daemon, entry.name.as_str()).await {
                Ok(description) => {
                    assert!(
                        description.verbs.contains_key(&Verb::Online)
                            && description.verbs.contains_key(&Verb::Probe)
                    );
                    // An agent's default values must pass our own validation.
                    let defaults = description.parameters.iter().filter_map(|parameter| {
                        let default = parameter.default.clone()?;
                        Some((parameter.name.clone(), model::desired::Value::Text(default)))
                    });
                    let problems = description.check(&defaults.collect());
                    let missing = |problem: &&resource_api::ParameterProblem| {
                        !matches!(problem, resource_api::ParameterProblem::Missing { .. })
                    };
                    assert!(!problems.iter().any(|problem| missing(&problem)), "{problems:?}");
                }
                Err(why) => broken.push(why),
            }
        }
        assert!(broken.is_empty(), "{broken:#?}");
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn descriptions_of_well_known_agents_match_their_metadata() {
    if !installed("descriptions_of_well_known_agents_match_their_metadata") {
        return;
    }
    let state = tempfile::tempdir().unwrap();
    with_monitor(registry(&root(), state.path()), async |mut daemon| {
        let description = describe(&mut daemon, "ocf:heartbeat:IPaddr2").await.unwrap();
        let find =
            |name: &str| description.parameters.iter().find(|parameter| parameter.name == name).unwrap();
        assert!(find("ip").required && find("ip").unique && find("cidr_netmask").kind == Kind::Text);
        assert_eq!(find("arp_count").kind, Kind::Number);
        assert_eq!(description.verbs[&Verb::Online], Some(20_000));
        let description = describe(&mut daemon, "ocf:heartbeat:VirtualDomain").await.unwrap();
        assert!(
            description.verbs.contains_key(&Verb::MigrateTo)
                && description.verbs.contains_key(&Verb::MigrateFrom)
        );
        let description = describe(&mut daemon, "ocf:heartbeat:pgsql").await.unwrap();
        assert!(description.promotable && description.verbs.contains_key(&Verb::Notify));
        open(&mut daemon, "vm", "ocf:heartbeat:VirtualDomain", &[("confg", "/x")]).await;
        let outcome = daemon.call("vm", Verb::Validate).await;
        assert_eq!(failure(&outcome), Some(Failure::NotConfigured));
        assert!(outcome.text.contains("did you mean `config`?"), "{outcome}");
        assert!(outcome.text.contains("the parameter `config` is missing"), "{outcome}");
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn dummy_completes_lifecycle() {
    if !installed("dummy_completes_lifecycle") {
        return;
    }
    let state = tempfile::tempdir().unwrap();
    // As after a reboot, the state directory that agents need does not exist.
    let rsctmp = state.path().join("resource-agents");
    with_monitor(registry(&root(), &rsctmp), async |mut daemon| {
        open(&mut daemon, "dummy", "ocf:heartbeat:Dummy", &[]).await;
        assert_eq!(daemon.call("dummy", Verb::Probe).await.verdict, CallVerdict::NotRunning);
        assert_eq!(daemon.call("dummy", Verb::Validate).await.verdict, CallVerdict::Done);
        assert_eq!(daemon.call("dummy", Verb::Online).await.verdict, CallVerdict::Done);
        assert!(rsctmp.join("Dummy-g.dummy.state").exists(), "the agent uses the given state directory");
        assert_eq!(daemon.call("dummy", Verb::LooksAlive).await, Outcome::running());
        assert_eq!(daemon.call("dummy", Verb::IsAlive).await, Outcome::running());
        std::fs::remove_file(rsctmp.join("Dummy-g.dummy.state")).unwrap();
        let outcome = daemon.call("dummy", Verb::LooksAlive).await;
        assert_eq!(
            (outcome.verdict, outcome.text.as_str()),
            (CallVerdict::NotRunning, "No process state file found")
        );
        assert_eq!(daemon.call("dummy", Verb::Offline).await.verdict, CallVerdict::Done);
        let migrated = call_with(&mut daemon, "dummy", Verb::MigrateFrom, &[("migrate_source", "n2")]).await;
        assert_eq!(migrated.verdict, CallVerdict::Done, "{migrated:?}");
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn stateful_is_promoted_and_demoted_and_sets_score() {
    if !installed("stateful_is_promoted_and_demoted_and_sets_score") {
        return;
    }
    let state = tempfile::tempdir().unwrap();
    with_monitor(registry(&root(), state.path()), async |mut daemon| {
        let running = |role| CallVerdict::Running { role };
        open(&mut daemon, "stateful", "ocf:heartbeat:Stateful", &[]).await;
        assert_eq!(daemon.call("stateful", Verb::Probe).await.verdict, CallVerdict::NotRunning);
        assert_eq!(daemon.call("stateful", Verb::Online).await.verdict, CallVerdict::Done);
        assert_eq!(wait_for_score(&mut daemon, "stateful").await, Some(5));
        assert_eq!(daemon.call("stateful", Verb::Probe).await.verdict, running(Role::Replica));
        assert_eq!(daemon.call("stateful", Verb::Promote).await.verdict, CallVerdict::Done);
        assert_eq!(wait_for_score(&mut daemon, "stateful").await, Some(10));
        assert_eq!(daemon.call("stateful", Verb::LooksAlive).await.verdict, running(Role::Primary));
        assert_eq!(daemon.call("stateful", Verb::Demote).await.verdict, CallVerdict::Done);
        assert_eq!(daemon.call("stateful", Verb::IsAlive).await.verdict, running(Role::Replica));
        assert_eq!(daemon.call("stateful", Verb::Offline).await.verdict, CallVerdict::Done);
        // The score is 5 after the demotion, and is deleted by the stop.
        assert_eq!(wait_for_score(&mut daemon, "stateful").await, Some(5));
        assert_eq!(wait_for_score(&mut daemon, "stateful").await, None);
        assert_eq!(daemon.call("stateful", Verb::Probe).await.verdict, CallVerdict::NotRunning);
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn stateful_primary_is_stopped_without_an_ordered_demotion() {
    if !installed("stateful_primary_is_stopped_without_an_ordered_demotion") {
        return;
    }
    let state = tempfile::tempdir().unwrap();
    with_monitor(registry(&root(), state.path()), async |mut daemon| {
        open(&mut daemon, "stateful", "ocf:heartbeat:Stateful", &[]).await;
        for verb in [Verb::Online, Verb::Promote, Verb::Offline] {
            assert_eq!(daemon.call("stateful", verb).await.verdict, CallVerdict::Done, "{verb}");
        }
        assert_eq!(daemon.call("stateful", Verb::Probe).await.verdict, CallVerdict::NotRunning);
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn delay_honours_parameters_and_is_killed_at_deadline() {
    if !installed("delay_honours_parameters_and_is_killed_at_deadline") {
        return;
    }
    let state = tempfile::tempdir().unwrap();
    with_monitor(registry(&root(), state.path()), async |mut daemon| {
        let slow = [("startdelay", "1"), ("stopdelay", "0"), ("mondelay", "0")];
        open(&mut daemon, "delay", "ocf:heartbeat:Delay", &slow).await;
        assert_eq!(daemon.call("delay", Verb::Online).await.verdict, CallVerdict::Done);
        assert_eq!(daemon.call("delay", Verb::IsAlive).await.verdict, Outcome::running().verdict);
        assert_eq!(daemon.call("delay", Verb::Offline).await.verdict, CallVerdict::Done);
        open(&mut daemon, "delay", "ocf:heartbeat:Delay", &[("startdelay", "1000")]).await;
        let call = daemon.start_call("delay", Verb::Online, std::time::Duration::from_secs(2)).await;
        assert_eq!(failure(&daemon.wait_for_outcome(call).await), Some(Failure::TimedOut));
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn agent_of_killed_monitor_is_killed_before_next_call() {
    if !installed("agent_of_killed_monitor_is_killed_before_next_call") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: dir.path().to_owned(), cgroup: None };
    let start = || {
        let (ours, theirs) = UnixStream::pair().unwrap();
        (std::process::Command::new(tools_executable()).stdin(OwnedFd::from(theirs)).spawn().unwrap(), ours)
    };
    // The agent's state is in the machine-wide directory, which may hold leftovers of an earlier test.
    let name = format!("flight-{}", std::process::id());
    let name = name.as_str();
    let run = dir.path().join(format!("ocf/runs/g+{name}"));
    let running = process::EnvironmentMarker::new([("STEADFAST_RUN".into(), run.into())]);
    let asleep = || {
        let line = |pid| std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        running.find().unwrap().iter().any(|identity| line(identity.pid).ends_with(b"\x001000\0"))
    };
    let slow = [("startdelay", "1000"), ("stopdelay", "0"), ("mondelay", "0")];
    let (mut first, ours) = start();
    with_process(place.clone(), ours, async |mut daemon| {
        open(&mut daemon, name, "ocf:heartbeat:Delay", &slow).await;
        daemon.start_call(name, Verb::Online, TEST_TIMEOUT).await;
        // Wait for the agent's `sleep` child to run.
        while !asleep() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        first.kill().unwrap();
    });
    first.wait().unwrap();
    assert!(asleep(), "the agent outlives its monitor");
    let (mut second, ours) = start();
    with_process(place, ours, async |mut daemon| {
        open(&mut daemon, name, "ocf:heartbeat:Delay", &slow).await;
        // This agent records that it is running before it sleeps.
        assert_eq!(daemon.call(name, Verb::Probe).await.verdict, Outcome::running().verdict);
        assert!(running.find().unwrap().is_empty(), "the old agent is killed before the probe");
        assert_eq!(daemon.call(name, Verb::Offline).await.verdict, CallVerdict::Done);
    });
    second.wait().unwrap();
}
