//! Agents that hang, flood, leave processes behind or report wrong results: each affects only its own resource.

use super::scripts::{Scripts, metadata};
use super::{call_with, describe, failure, open, registry, wait_for_score};
use crate::tests::client::{Client, TEST_TIMEOUT, id, wait_until, with_monitor, with_monitor_at};
use resource_api::cluster::ClusterNode;
use resource_api::message::MonitorEnvironment;
use resource_api::{CallVerdict, Cluster, Failure, FromMonitor, Outcome, Role, ToMonitor, Verb};
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

/// Runs a test against one agent, `ocf:test:x`, opened as the resource of this name.
fn with_agent<F: Future<Output = ()>>(name: &str, script: &str, test: impl FnOnce(Client) -> F) {
    let scripts = Scripts::new();
    scripts.add_agent("x", &metadata(&["start", "stop"]), script);
    with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        open(&mut daemon, name, "ocf:test:x", &[]).await;
        test(daemon).await;
    });
}

async fn wait_for_exit(pid: &str) {
    let pid: u32 = pid.trim().parse().unwrap_or_else(|_| panic!("expected a PID, found {pid:?}"));
    let gone = async {
        while std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty()) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, gone).await.expect("the process exits");
}

#[test]
fn hung_agent_is_killed_with_children_and_output_is_kept() {
    let scripts = Scripts::new();
    // Fetching the metadata takes part of the first call's time.
    let script = format!(
        "#!/bin/sh\nif [ $1 = meta-data ]; then sleep 0.2; cat <<'END'\n{}\nEND\nexit 0; fi\n\
         trap '' TERM HUP INT; sleep 1000 & echo $!; wait; sleep 1000\n",
        metadata(&["start", "stop"])
    );
    scripts.add_program("x", script.as_bytes());
    with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        let mut calls = Vec::new();
        for (name, verb) in [("start", Verb::Online), ("probe", Verb::Probe), ("stop", Verb::Offline)] {
            open(&mut daemon, name, "ocf:test:x", &[]).await;
            // Long enough for a busy machine to start a shell, which prints the PID of its child.
            calls.push(daemon.start_call(name, verb, Duration::from_millis(2_500)).await);
        }
        for call in calls {
            let outcome = daemon.wait_for_outcome(call).await;
            assert_eq!(failure(&outcome), Some(Failure::TimedOut));
            wait_for_exit(&outcome.output).await;
        }
    });
}

#[test]
fn forking_agent_does_not_block_and_terminate_kills_its_children() {
    let script = "case $1 in start) setsid sleep 1000 & echo $! >$F;; \
                monitor) [ -n \"$(tr -d '\\0' </proc/$(cat $F)/cmdline)\" ] || exit 7;; stop) exit 1;; esac";
    with_agent("forks", script, async |mut daemon| {
        assert_eq!(daemon.call("forks", Verb::Online).await, Outcome::done());
        assert_eq!(daemon.call("forks", Verb::IsAlive).await, Outcome::running());
        assert_eq!(failure(&daemon.call("forks", Verb::Offline).await), Some(Failure::Generic));
        assert_eq!(daemon.call("forks", Verb::Terminate).await, Outcome::done());
        assert_eq!(daemon.call("forks", Verb::Probe).await, Outcome::not_running());
    });
}

#[test]
fn terminate_fails_while_agent_reports_running() {
    with_agent("stays", "exit 0", async |mut daemon| {
        let outcome = daemon.call("stays", Verb::Terminate).await;
        assert!(outcome.text.contains("the agent reports that the resource is still running"), "{outcome}");
    });
}

#[test]
fn false_stop_success_is_detected_by_next_probe() {
    with_agent("lies", "exit 0", async |mut daemon| {
        assert_eq!(daemon.call("lies", Verb::Offline).await, Outcome::done());
        assert_eq!(daemon.call("lies", Verb::Probe).await, Outcome::running());
    });
}

#[test]
fn output_flood_is_truncated_to_its_tail() {
    let script = "yes | head -c 20000000; echo 'ocf-exit-reason:too much'; exit 1";
    with_agent("flood", script, async |mut daemon| {
        let outcome = daemon.call("flood", Verb::Online).await;
        assert_eq!(failure(&outcome), Some(Failure::Generic));
        assert_eq!(outcome.text, "`start` exited with code 1 (generic error): too much");
        assert!(outcome.output.len() <= Outcome::OUTPUT_MAX_BYTES);
    });
}

#[test]
fn invalid_utf8_is_replaced_and_control_characters_are_stripped() {
    let script = "printf 'a\\377b\\n' >&2; printf 'ocf-exit-reason:\\033[2Jno\\377 room\\n'; exit 1";
    with_agent("bytes", script, async |mut daemon| {
        let outcome = daemon.call("bytes", Verb::Online).await;
        assert_eq!(outcome.text, "`start` exited with code 1 (generic error): [2Jno\u{fffd} room");
        // The order in which the two pipes are read is unspecified.
        assert!(outcome.output.contains("a\u{fffd}b\n"), "{}", outcome.output);
    });
}

#[test]
fn undefined_exit_codes_and_signals_are_reported() {
    with_agent("codes", "[ $1 = start ] && exit 77; kill -SEGV $$", async |mut daemon| {
        let outcome = daemon.call("codes", Verb::Online).await;
        assert_eq!(failure(&outcome), Some(Failure::Undefined));
        assert!(outcome.text.contains("77 (not defined by OCF)"), "{outcome}");
        let outcome = daemon.call("codes", Verb::Probe).await;
        assert_eq!(failure(&outcome), Some(Failure::Crashed));
        assert!(outcome.text.contains("`monitor` was killed by signal 11"), "{outcome}");
    });
}

#[test]
fn monitor_exit_codes_map_to_verdicts() {
    let scripts = Scripts::new();
    let file = scripts.add_agent("x", &metadata(&["start", "stop", "promote"]), "exit $(cat $F)");
    with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        open(&mut daemon, "looks", "ocf:test:x", &[]).await;
        let failed = |failure| CallVerdict::Failed { failure };
        for (code, verdict) in [
            (0, CallVerdict::Running { role: Role::Replica }),
            (7, CallVerdict::NotRunning),
            (8, CallVerdict::Running { role: Role::Primary }),
            (9, failed(Failure::FailedPrimary)),
            (190, CallVerdict::Running { role: Role::Replica }),
            (191, CallVerdict::Running { role: Role::Primary }),
            (42, failed(Failure::Undefined)),
        ] {
            std::fs::write(&file, code.to_string()).unwrap();
            assert_eq!(daemon.call("looks", Verb::Probe).await.verdict, verdict, "{code}");
        }
    });
}

#[test]
fn invalid_metadata_is_reported_and_agent_stays_usable() {
    let scripts = Scripts::new();
    let laughs = "<!DOCTYPE l [<!ENTITY a 'ha'><!ENTITY b '&a;&a;'>]><resource-agent>&b;</resource-agent>";
    for (name, garbage) in [("text", "usage: me"), ("laughs", laughs), ("cut", "<resource-agent>")] {
        scripts.add_agent(name, garbage, "[ $1 = monitor ] && exit 7; exit 0");
    }
    scripts.add_program("binary", b"#!/bin/sh\nhead -c 100000 /dev/zero | tr '\\0' '\\377'\n");
    scripts.add_program("flood", b"#!/bin/sh\nyes | head -c 1000000\n");
    scripts.add_program("fails", b"#!/bin/sh\necho 'no such program: foo' >&2\nexit 5\n");
    scripts.add_program("noexec", b"neither a script nor a program");
    with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        for (name, why) in [
            ("text", "is outside the root element"),
            ("laughs", "internal DTD subset"),
            ("cut", "the document ends inside <resource-agent>"),
            ("binary", "cannot be used"),
            ("flood", "the output exceeds 262144 bytes"),
            ("fails", "the agent exited with code 5 (stderr: no such program: foo)"),
            ("noexec", "cannot run"),
        ] {
            let error = describe(&mut daemon, &format!("ocf:test:{name}")).await.unwrap_err();
            assert!(error.contains(why) && error.len() < 600, "{name}: {error}");
        }
        open(&mut daemon, "text", "ocf:test:text", &[]).await;
        assert_eq!(daemon.call("text", Verb::Online).await, Outcome::done());
        assert_eq!(daemon.call("text", Verb::Probe).await, Outcome::not_running());
        let outcome = daemon.call("text", Verb::Validate).await;
        assert!(outcome.text.contains("the metadata of ocf:test:text cannot be used"), "{outcome}");
        open(&mut daemon, "noexec", "ocf:test:noexec", &[]).await;
        assert_eq!(failure(&daemon.call("noexec", Verb::Online).await), Some(Failure::NotInstalled));
    });
}

#[test]
fn values_are_passed_verbatim_in_clean_environment() {
    let scripts = Scripts::new();
    let file = scripts.add_agent(
        "x",
        &metadata(&["start", "stop", "notify", "migrate_to", "migrate_from"]),
        "env -0 >$F",
    );
    let odd = "a b;$(touch /tmp/steadfast-never)\n`id`\\'\"ä";
    with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        open(&mut daemon, "odd", "ocf:test:x", &[("value", odd)]).await;
        assert_eq!(daemon.call("odd", Verb::IsAlive).await.verdict, Outcome::running().verdict);
        let environment = std::fs::read_to_string(&file).unwrap();
        let has = |variable: &str| environment.split('\0').any(|line| line == variable);
        for expected in [
            format!("OCF_RESKEY_value={odd}").as_str(),
            &format!("OCF_ROOT={}", scripts.root().display()),
            "OCF_RA_VERSION_MAJOR=1",
            "OCF_RESOURCE_INSTANCE=g.odd",
            "OCF_RESOURCE_TYPE=x",
            "OCF_RESOURCE_PROVIDER=test",
            "OCF_CHECK_LEVEL=10",
            "OCF_RESKEY_CRM_meta_interval=60000",
            "OCF_RESKEY_CRM_meta_name=monitor",
            "OCF_RESKEY_CRM_meta_on_node=n1",
            "OCF_RESKEY_crm_feature_set=3.16.2",
            "STEADFAST_RESOURCE=g/odd",
            "LC_ALL=C",
        ] {
            assert!(has(expected), "{expected} in {environment}");
        }
        assert!(!environment.contains("CARGO") && !environment.contains("PCMK"), "{environment}");
        // The arguments of a verb are passed through under Pacemaker's names, whatever their values.
        let notified = [("notify_type", "pre"), ("notify_operation", "promote"), ("notify_slave_uname", " ")];
        for (verb, action, arguments) in [
            (Verb::Notify, "notify", &notified[..]),
            (Verb::MigrateTo, "migrate_to", &[("migrate_target", "n2")]),
            (Verb::MigrateFrom, "migrate_from", &[("migrate_source", "n2")]),
        ] {
            call_with(&mut daemon, "odd", verb, arguments).await;
            let environment = std::fs::read_to_string(&file).unwrap();
            let has = |variable: &str| environment.split('\0').any(|line| line == variable);
            assert!(has(&format!("OCF_RESKEY_CRM_meta_name={action}")) && has("OCF_CHECK_LEVEL=0"));
            for (name, value) in arguments {
                assert!(has(&format!("OCF_RESKEY_CRM_meta_{name}={value}")), "{name} in {environment}");
            }
        }
        daemon.call("odd", Verb::Probe).await;
        let environment = std::fs::read_to_string(&file).unwrap();
        assert!(environment.contains("CRM_meta_interval=0\0"), "it is a probe: {environment}");
        assert!(environment.contains("CRM_meta_timeout=20000\0"), "{environment}");
    });
}

#[test]
fn invalid_parameters_are_rejected_before_agent_runs() {
    with_agent("checks", "echo asked; exit 0", async |mut daemon| {
        for (parameter, why) in [
            (("valeu", "x"), "unknown parameter \"valeu\"; did you mean `value`?"),
            (("count", "many"), "`count` is \"many\", but must be an integer"),
            (("a=b", "x"), "\"a=b\" is not a valid agent parameter name"),
            (("value", "a\0b"), "contains a NUL byte"),
        ] {
            open(&mut daemon, "checks", "ocf:test:x", &[parameter]).await;
            let outcome = daemon.call("checks", Verb::Validate).await;
            assert_eq!(failure(&outcome), Some(Failure::NotConfigured));
            assert!(outcome.text.contains(why) && outcome.output.is_empty(), "{outcome}");
        }
        open(&mut daemon, "checks", "ocf:test:x", &[]).await;
        assert_eq!(failure(&daemon.call("checks", Verb::Promote).await), Some(Failure::Unimplemented));
        assert_eq!(failure(&daemon.call("checks", Verb::Reserve).await), Some(Failure::Unimplemented));
    });
}

#[test]
fn only_executables_with_valid_names_are_listed() {
    let scripts = Scripts::new();
    for name in ["one", "two", ".hidden", "with space", "-rf"] {
        scripts.add_program(name, b"#!/bin/sh\nexit 1\n");
    }
    std::fs::write(scripts.root().join("resource.d/test/README"), "no program").unwrap();
    let dir = scripts.root().join("resource.d/test");
    std::fs::create_dir(dir.join("folder")).unwrap();
    // Agent and provider names that are not UTF-8, contain a line feed, or have shell metacharacters.
    for odd in [&b"\xff\xfe"[..], b"a\nb", b"$(touch x)", b"`id`", b"a;b", b"\xc3\xa4"] {
        let odd = std::ffi::OsStr::from_bytes(odd);
        std::fs::copy(dir.join("one"), dir.join(odd)).unwrap();
        std::fs::create_dir(scripts.root().join("resource.d").join(odd)).unwrap();
        std::fs::copy(dir.join("one"), scripts.root().join("resource.d").join(odd).join("one")).unwrap();
    }
    with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        daemon.send(&ToMonitor::List).await;
        let types = daemon
            .recv_matching(|message| match message {
                FromMonitor::Types { types } => Some(types.clone()),
                _ => None,
            })
            .await;
        let names: Vec<_> = types.iter().map(|entry| entry.name.as_str()).collect();
        assert_eq!(names, ["ocf:test:one", "ocf:test:two"]);
        let why = describe(&mut daemon, "ocf:test:tow").await.unwrap_err();
        assert!(why.contains("there is no agent `ocf:test:tow`") && why.contains("did you mean"), "{why}");
    });
}

#[test]
fn agents_set_scores_and_query_node_name_through_tools() {
    let script = "PATH=$PATH:/nowhere; case $1 in \
                start) $HA_SBIN_DIR/crm_master -l reboot -v 7 && crm_attribute -l reboot -n mood -v 'good; $(x)';; \
                promote) crm_attribute -p -v INFINITY;; \
                monitor) [ \"$(crm_attribute -l reboot -n mood -G -q)\" = 'good; $(x)' ] && [ \"$(crm_node -n)\" = n1 ] || exit 7;; \
                stop) crm_master -D;; esac";
    let scripts = Scripts::new();
    scripts.add_agent("x", &metadata(&["start", "stop", "promote"]), script);
    with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        open(&mut daemon, "rated", "ocf:test:x", &[]).await;
        assert_eq!(daemon.call("rated", Verb::Online).await, Outcome::done());
        assert_eq!(wait_for_score(&mut daemon, "rated").await, Some(7));
        let checked = daemon.call("rated", Verb::LooksAlive).await;
        assert_eq!(checked.verdict, CallVerdict::Running { role: Role::Replica }, "{checked:?}");
        assert_eq!(daemon.call("rated", Verb::Promote).await, Outcome::done());
        assert_eq!(wait_for_score(&mut daemon, "rated").await, Some(1_000_000));
        assert_eq!(daemon.call("rated", Verb::Offline).await, Outcome::done());
        assert_eq!(wait_for_score(&mut daemon, "rated").await, None);
        daemon.send(&ToMonitor::Close { id: id("rated") }).await;
    });
}

#[test]
fn stop_is_preceded_by_a_demotion_only_for_a_healthy_primary() {
    use Verb::{Demote, Offline, Probe, Promote, Terminate, Validate};
    // The script of an action, the calls before the stop, and the actions of the stop.
    let cases: [(&str, &[Verb], &str); 12] = [
        ("monitor) exit 8", &[], "monitor demote stop"),
        ("monitor) exit 0", &[], "monitor stop"),
        ("monitor) exec sleep 1000", &[], "monitor stop"),
        ("stop) ! mkdir $0.failed 2>/dev/null", &[Promote, Offline], "monitor stop"),
        ("monitor) exit 8", &[Probe, Validate], "demote stop"),
        ("monitor) exit 8", &[Promote, Terminate], "demote stop"),
        ("demote) exit 1", &[Promote], "demote stop"),
        ("demote) exec sleep 1000", &[Promote], "demote stop"),
        ("monitor) exit 0", &[Promote, Probe], "stop"),
        ("monitor) exit 9", &[Promote, Probe], "stop"),
        ("demote) exit 0", &[Promote, Demote], "stop"),
        ("stop) exit 0", &[Promote, Offline], "stop"),
    ];
    for (action, calls, expected) in cases {
        let scripts = Scripts::new();
        let log = scripts.root().join("actions");
        let script = format!("echo $1 >>{}; case $1 in {action};; esac", log.display());
        scripts.add_agent("x", &metadata(&["start", "stop", "promote", "demote"]), &script);
        with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
            open(&mut daemon, "db", "ocf:test:x", &[]).await;
            for verb in calls {
                daemon.call("db", *verb).await;
            }
            std::fs::write(&log, "").unwrap();
            let stop = daemon.start_call("db", Offline, Duration::from_secs(8)).await;
            assert_eq!(daemon.wait_for_outcome(stop).await, Outcome::done(), "{action} after {calls:?}");
            let actions = std::fs::read_to_string(&log).unwrap().replace('\n', " ");
            assert_eq!(actions.trim(), expected, "{action} after {calls:?}");
        });
    }
}

#[test]
fn instance_whose_promotion_was_cancelled_is_demoted_before_its_stop() {
    let scripts = Scripts::new();
    let role = scripts.root().join("primary");
    let script = format!(
        "role={}; case $1 in promote) touch $role; exec sleep 1000;; demote) rm $role;; \
         monitor|stop) ! test -e $role || exit 8;; esac",
        role.display()
    );
    scripts.add_agent("x", &metadata(&["start", "stop", "promote", "demote"]), &script);
    with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        open(&mut daemon, "db", "ocf:test:x", &[]).await;
        daemon.call("db", Verb::Probe).await;
        let call = daemon.start_call("db", Verb::Promote, Duration::from_secs(600)).await;
        wait_until("the promotion has taken effect", || role.exists()).await;
        daemon.send(&ToMonitor::Cancel { call }).await;
        daemon.wait_for_outcome(call).await;
        assert_eq!(daemon.call("db", Verb::Offline).await, Outcome::done());
    });
}

#[test]
fn notes_of_agents_are_restored_in_next_monitor() {
    let script = "case $1 in start) crm_attribute -l reboot -n mood -v good && crm_master -v 7;; \
                monitor) [ \"$(crm_attribute -l reboot -n mood -G -q)\" = good ] && [ \"$(crm_master -G -q)\" = 7 ] && \
                crm_mon -1 --output-as=xml | grep -q '<node name=\"n2\" .* online=\"false\"' || exit 7;; esac";
    let (scripts, dir) = (Scripts::new(), tempfile::tempdir().unwrap());
    scripts.add_agent("x", &metadata(&["start", "stop"]), script);
    let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: dir.path().to_owned(), cgroup: None };
    let registry = || registry(scripts.root(), &scripts.state_dir());
    let mut notes = Vec::new();
    with_monitor_at(place.clone(), registry(), async |mut daemon| {
        open(&mut daemon, "noted", "ocf:test:x", &[]).await;
        assert_eq!(daemon.call("noted", Verb::Online).await, Outcome::done());
        for _ in 0..2 {
            let note = daemon.recv_matching(|message| match message {
                FromMonitor::Note { note } => Some(note.clone()),
                _ => None,
            });
            notes.push(note.await);
        }
        assert_eq!(daemon.call("noted", Verb::Probe).await.verdict, CallVerdict::NotRunning, "n2 is unknown");
    });
    with_monitor_at(place, registry(), async |mut daemon| {
        open(&mut daemon, "noted", "ocf:test:x", &[]).await;
        let node = |name: &str, online| ClusterNode { name: name.to_owned(), online, number: 0 };
        let nodes = vec![node("n1", true), node("n2", false)];
        let cluster = Cluster { nodes, ..Cluster::single_node("n1") };
        daemon.send(&ToMonitor::Cluster { cluster }).await;
        assert_eq!(
            daemon.call("noted", Verb::Probe).await.verdict,
            CallVerdict::NotRunning,
            "the notes have not been sent yet"
        );
        for note in notes {
            daemon.send(&ToMonitor::Note { note }).await;
        }
        assert_eq!(daemon.call("noted", Verb::Probe).await, Outcome::running());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn agent_processes_run_in_resource_cgroup_and_are_killed_with_it() {
    let name = "agent_processes_run_in_resource_cgroup_and_are_killed_with_it";
    let Some(base) = ::process::Cgroup::writable_base() else {
        return lab::skip(name, "no writable cgroup v2 hierarchy");
    };
    // A properly daemonized process, without the environment variables that could otherwise identify it.
    let script = "case $1 in start) env -i setsid sh -c 'setsid sleep 1000 & echo $! >\"$0\"' $F;; \
                monitor) [ -n \"$(tr -d '\\0' </proc/$(cat $F)/cmdline)\" ] || exit 7;; stop) exit 1;; esac";
    let (scripts, dir) = (Scripts::new(), tempfile::tempdir().unwrap());
    let file = scripts.add_agent("x", &metadata(&["start", "stop"]), script);
    let parent =
        ::process::Cgroup::open_or_create(&base, &format!("steadfast-test-ocf-{}", std::process::id()))
            .unwrap();
    let cgroup = Some(parent.path().to_owned());
    let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: dir.path().to_owned(), cgroup };
    with_monitor_at(place, registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        open(&mut daemon, "held", "ocf:test:x", &[]).await;
        assert_eq!(daemon.call("held", Verb::Online).await, Outcome::done());
        let pid = std::fs::read_to_string(&file).unwrap().trim().to_owned();
        let membership = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
        assert!(
            membership.lines().any(|line| line.starts_with("0::") && line.ends_with("/g+held")),
            "{membership}"
        );
        assert_eq!(daemon.call("held", Verb::LooksAlive).await, Outcome::running());
        assert_eq!(daemon.call("held", Verb::Terminate).await, Outcome::done());
        wait_for_exit(&pid).await;
        assert!(!parent.path().join("g+held").exists(), "the empty cgroup is removed");
    });
    parent.remove().unwrap();
}

#[test]
#[ignore = "cargo xtask test"]
fn server_that_a_successful_stop_leaves_running_is_ended() {
    let name = "server_that_a_successful_stop_leaves_running_is_ended";
    let Some(base) = ::process::Cgroup::writable_base() else {
        return lab::skip(name, "no writable cgroup v2 hierarchy");
    };
    // The server records SIGTERM, but keeps running.
    let script = "case $1 in start) : >$F; \
                  setsid sh -c 'trap \"echo term >>$0\" TERM; echo up >$0; while :; do sleep 0.1; done' $F >/dev/null 2>&1 & \
                  until [ -s $F ]; do sleep 0.1; done;; esac; exit 0";
    let (scripts, dir) = (Scripts::new(), tempfile::tempdir().unwrap());
    let file = scripts.add_agent("nginx", &metadata(&["start", "stop"]), script);
    std::os::unix::fs::symlink("test", scripts.root().join("resource.d/heartbeat")).unwrap();
    let parent = format!("steadfast-test-remaining-{}", std::process::id());
    let parent = ::process::Cgroup::open_or_create(&base, &parent).unwrap();
    let cgroup = Some(parent.path().to_owned());
    let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: dir.path().to_owned(), cgroup };
    with_monitor_at(place, registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        // An unknown agent may have started a daemon that the node shares.
        for (resource, kind, is_ended) in
            [("known", "ocf:heartbeat:nginx", true), ("other", "ocf:test:nginx", false)]
        {
            open(&mut daemon, resource, kind, &[]).await;
            assert_eq!(daemon.call(resource, Verb::Online).await, Outcome::done());
            assert_eq!(daemon.call(resource, Verb::Offline).await, Outcome::done());
            let cgroup = ::process::Cgroup::open(&parent.path().join(format!("g+{resource}")));
            let is_running = cgroup.as_ref().is_some_and(|cgroup| !cgroup.is_empty().unwrap());
            if let Some(cgroup) = cgroup {
                assert!(cgroup.kill(std::time::Duration::from_secs(60)).await);
                cgroup.remove().unwrap();
            }
            assert_eq!(is_running, !is_ended, "{kind}");
            assert_eq!(std::fs::read_to_string(&file).unwrap().contains("term"), is_ended, "{kind}");
        }
    });
    parent.remove().unwrap();
}

#[test]
fn check_level_counts_only_after_it_has_succeeded_once() {
    let scripts = Scripts::new();
    let script = "echo $OCF_CHECK_LEVEL >>$F; [ $OCF_CHECK_LEVEL = 0 ] || [ -e $F.good ] || exit 6; exit 0";
    let file = scripts.add_agent("x", &metadata(&["start", "stop"]), script);
    with_monitor(registry(scripts.root(), &scripts.state_dir()), async |mut daemon| {
        open(&mut daemon, "levels", "ocf:test:x", &[]).await;
        for _ in 0..2 {
            assert_eq!(daemon.call("levels", Verb::IsAlive).await, Outcome::running());
        }
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "10\n0\n0\n");
        let good = file.with_extension("good");
        std::fs::write(&good, "").unwrap();
        open(&mut daemon, "levels2", "ocf:test:x", &[]).await;
        assert_eq!(daemon.call("levels2", Verb::IsAlive).await, Outcome::running());
        std::fs::remove_file(&good).unwrap();
        let failed = daemon.call("levels2", Verb::IsAlive).await;
        assert_eq!(failure(&failed), Some(Failure::NotConfigured));
    });
}
