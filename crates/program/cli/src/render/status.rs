//! Renders the status: whether anything is wrong, the problems, and then the groups, the nodes and quorum.

mod group_table;
mod problems;
mod summary;

use super::{labelled_lines, nodes, wrap};
use crate::paint::{Tone, sanitize, tone};
use api::{Phase, Quorum, Status};
use problems::Problem;

const UNKNOWN_CLUSTER: &str = "nodes and groups: unknown without the cluster database; query another node";

/// Renders the status.
pub(crate) fn status(status: &Status, width: Option<u16>) -> String {
    let problems = problems::collect(status);
    let mut blocks = vec![
        format!("{}\n", wrap(&summary::first_line(status, &problems), width, 2)),
        summary::list(&problems, width),
    ];
    if !status.knows_cluster() {
        blocks.push(format!("{}\n", tone(UNKNOWN_CLUSTER, Tone::Bad)));
    } else if status.cluster.is_some() {
        blocks.push(group_table::render(&status.groups, &problems, width));
        blocks.push(group_table::notes(status, width));
    }
    if !status.nodes.is_empty() {
        blocks.push(nodes::list(&status.nodes, Some(&status.node), width));
        blocks.push(deprioritized(status, width) + &quorum_warning(status, width));
    }
    blocks.push(labelled_lines(&cluster_lines(status, &problems), width));
    if let Some(next) = status
        .membership
        .next
        .as_ref()
        .filter(|next| problems.iter().all(|it| it.next.as_ref() != Some(next)))
    {
        blocks.push(format!("{} {}\n", tone("next:", Tone::Strong), wrap(&sanitize(next), width, 6)));
    }
    blocks.retain(|block| !block.is_empty());
    blocks.join("\n")
}

fn cluster_lines(status: &Status, problems: &[Problem<'_>]) -> Vec<(&'static str, String)> {
    let cluster = match &status.cluster {
        Some(name) if !status.knows_cluster() => name.clone(),
        Some(name) => format!("{name}, revision {}, profile {}", status.revision, status.profile),
        None => "none".to_owned(),
    };
    let is_listed = problems.first().is_some_and(|problem| problem.causes.contains(&status.membership.text));
    let phase_text = tone(
        &sanitize(if is_listed { "see problem 1" } else { &status.membership.text }),
        phase_tone(status.membership.phase),
    );
    let mut lines =
        vec![("cluster", sanitize(&cluster)), ("node", format!("{}: {phase_text}", sanitize(&status.node)))];
    if status.membership.phase == Phase::Witness {
        // A witness's status text already lists its clusters.
        lines.remove(0);
    }
    if status.cluster.is_some() {
        lines.push(("quorum", quorum(&status.quorum)));
        lines.push(("leader", super::or_dash(status.leader.as_deref())));
    }
    if status.stopped {
        lines.push(("groups", tone("stopped until `steadfast cluster start`", Tone::Warning)));
    }
    if let Some(witness) = &status.quorum.witness {
        lines.push(("witness", sanitize(witness)));
    }
    if let Some(generation) = status.baseline.generation {
        let rollout = status.baseline.rollout.as_ref().map_or_else(String::new, |r| format!(", rollout {r}"));
        lines.push(("baseline", sanitize(&format!("generation {generation}{rollout}"))));
    }
    lines.push(("as of", format!("{}, version {}", sanitize(&status.as_of), sanitize(&status.version))));
    lines
}

fn phase_tone(phase: Phase) -> Tone {
    match phase {
        Phase::Member | Phase::Witness => Tone::Good,
        Phase::NoCluster | Phase::Joining | Phase::Other(_) => Tone::Warning,
        Phase::NoQuorum
        | Phase::Refused
        | Phase::Evicted
        | Phase::Duplicate
        | Phase::DatabaseUnusable
        | Phase::Incompatible => Tone::Bad,
    }
}

fn quorum(quorum: &Quorum) -> String {
    let word = if quorum.has { tone("yes", Tone::Good) } else { tone("no", Tone::Bad) };
    let missing = match quorum.missing.as_slice() {
        [] => String::new(),
        missing => sanitize(&format!("; missing: {}", missing.join(", "))),
    };
    let obstacle = if !quorum.has && quorum.present >= quorum.needed.max(1) { ", but no leader" } else { "" };
    format!(
        "{word}: {} of {} votes present, {} needed{obstacle}{missing}",
        quorum.present, quorum.votes, quorum.needed
    )
}

/// Warns if the cluster cannot lose a voter.
fn quorum_warning(status: &Status, width: Option<u16>) -> String {
    if status.lacks_spare_vote() {
        let has_exceptions = status.groups.iter().any(|group| group.runs_without_quorum);
        let except = if has_exceptions { ", except for the groups with `without_quorum`" } else { "" };
        let more = match status.nodes.len() == 2 && status.quorum.witness.is_none() {
            true => "; a witness prevents this: `steadfast token create --witness`",
            false => "",
        };
        let line = match status.nodes.as_slice() {
            [voter, other] | [other, voter]
                if voter.voter && !other.voter && other.state != api::NodeState::Down =>
            {
                let advice = more.replace("; a", " A");
                format!(
                    "If {} is lost, {} stops too{except}.{advice}",
                    sanitize(&voter.name),
                    sanitize(&other.name)
                )
            }
            _ => format!("if one more voter is lost, the cluster stops{except}{more}"),
        };
        return format!("{}\n", tone(&wrap(&line, width, 2), Tone::Warning));
    }
    String::new()
}

fn deprioritized(status: &Status, width: Option<u16>) -> String {
    let lines_of = |node: &api::NodeStatus| {
        let head = tone(&format!("other nodes are preferred to {} for", sanitize(&node.name)), Tone::Warning);
        nodes::deprioritized(node)
            .into_iter()
            .map(move |what| format!("{}\n", wrap(&format!("{head} {what}"), width, 2)))
    };
    status.nodes.iter().flat_map(lines_of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden::check_screen;
    use crate::paint::paint;
    use crate::render::samples;

    fn check_status(name: &str, sample: &Status) {
        check_screen(&format!("status_{name}.txt"), &status(sample, Some(80)));
    }

    /// The responses of a real pair of nodes with a witness, by the name of the incident.
    fn load_incidents() -> std::collections::BTreeMap<String, Status> {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/incidents")).unwrap();
        let load = |path: std::path::PathBuf| {
            let sample = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
            (path.file_stem().unwrap().to_string_lossy().into_owned(), sample)
        };
        files.map(|entry| load(entry.unwrap().path())).collect()
    }

    #[test]
    fn incidents_show_every_alarm_and_a_command_for_each_problem() {
        for (name, sample) in load_incidents() {
            check_status(&format!("incident_{name}"), &sample);
            let found = problems::collect(&sample);
            assert!(
                sample.alarms.iter().all(|alarm| found.iter().any(|it| it.alarms.contains(&alarm.event))),
                "{name}"
            );
            assert!(
                found.iter().all(|it| it
                    .causes
                    .iter()
                    .chain(&it.next)
                    .any(|text| text.contains("steadfast "))),
                "{name}"
            );
        }
    }

    #[test]
    fn only_a_healthy_cluster_is_ok_even_before_its_alarms_are_raised() {
        for (name, mut sample) in load_incidents() {
            sample.alarms.clear();
            assert_eq!(paint(&status(&sample, None), false).starts_with("OK:"), name == "healthy", "{name}");
        }
    }

    #[test]
    fn group_that_should_run_is_an_outage_before_its_alarm_is_raised() {
        let mut sample = load_incidents().remove("healthy").unwrap();
        sample.groups[0].state = api::GroupState::Offline;
        assert!(paint(&status(&sample, None), false).starts_with("NOTE: no alarms, but web is not online"));
        sample.groups[0].down = Some("no node is ready".to_owned());
        let text = paint(&status(&sample, None), false);
        assert!(
            text.starts_with("OUTAGE: 1 problem; web is affected\n\n1. web is down: no node is ready"),
            "{text}"
        );
    }

    #[test]
    fn missing_primary_is_one_outage_although_its_alarm_says_degraded() {
        let mut sample = load_incidents().remove("healthy").unwrap();
        let replicas =
            serde_json::json!([{"node": "n1", "role": "replica", "state": "idle", "in_sync": false}]);
        let group = &mut sample.groups[0];
        (group.degraded, group.primaries) = (Some("no instance is promoted".to_owned()), Some(Vec::new()));
        group.replication = serde_json::from_value(replicas).unwrap();
        let text = "group web is degraded: no instance is promoted".to_owned();
        sample.alarms.push(api::Alarm {
            event: events::GroupDegraded::ENTRY.id,
            node: "n1".to_owned(),
            text,
        });
        assert!(paint(&status(&sample, None), false).starts_with("OUTAGE: 1 problem; web is affected"));
    }

    #[test]
    fn node_with_several_damaged_files_is_one_problem() {
        let mut sample = load_incidents().remove("healthy").unwrap();
        let mut entry = samples::alarms().nodes.into_iter().flat_map(|node| node.not_ready).next().unwrap();
        let text = format!("{} (and 2 more; see `steadfast component diff n2`)", entry.reason);
        sample.alarms.push(api::Alarm {
            event: events::ComponentBroken::ENTRY.id,
            node: "n2".to_owned(),
            text,
        });
        entry.reason += " (and 1 more)";
        sample.nodes[1].not_ready.push(entry);
        let text = paint(&status(&sample, None), false);
        assert!(text.starts_with("WARNING: 1 problem;") && text.contains("[alarm 21010]"), "{text}");
    }

    #[test]
    fn each_broken_standby_appears_once() {
        let sample = &load_incidents()["broken_standbys"];
        let text = paint(&status(sample, None), false);
        assert!(text.starts_with("WARNING: 7 problems"), "{text}");
        for group in &sample.groups {
            assert_eq!(
                text.lines().filter(|line| line.contains(&format!("/opt/{}/", group.name))).count(),
                1,
                "{text}"
            );
        }
    }

    #[test]
    fn outage_comes_before_a_flood_of_other_alarms() {
        let mut sample = load_incidents().remove("failed_everywhere").unwrap();
        let unknown =
            |n: u32| api::Alarm { event: 99_999, node: "n1".to_owned(), text: format!("\u{1b}[2J{n}") };
        sample.alarms.splice(0..0, (0..1_000).map(unknown));
        let text = paint(&status(&sample, None), false);
        assert!(text.starts_with("OUTAGE: over 50 problems; web is affected\n\n1.  web is down"), "{text}");
        assert!(text.contains("status --json") && !text.contains('\u{1b}'), "{text}");
    }

    #[test]
    fn node_without_cluster_suggests_init_or_join() {
        check_status("no_cluster", &samples::no_cluster());
    }

    #[test]
    fn healthy_cluster_is_rendered() {
        check_status("three_nodes", &samples::three_nodes());
    }

    #[test]
    fn lost_quorum_lists_missing_voters() {
        check_status("no_quorum", &samples::no_quorum());
    }

    #[test]
    fn alarms_wrap_and_suggest_a_command() {
        check_status("alarms", &samples::alarms());
    }

    #[test]
    fn long_names_and_addresses_fit() {
        check_status("long_names", &samples::long_names());
    }

    #[test]
    fn rows_do_not_wrap_without_terminal() {
        let sample = samples::alarms();
        let text = paint(&status(&sample, None), false);
        assert!(text.lines().any(|line| line.contains(&sample.alarms[0].text)), "{text}");
    }
}
