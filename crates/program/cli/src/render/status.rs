//! Renders the status: the connected node, quorum, nodes, groups and alarms.

use super::{groups, labelled_lines, nodes, protection, replication, wrap};
use crate::paint::{Tone, sanitize, tone};
use crate::table::table;
use api::{Alarm, Phase, Quorum, Status};

const UNKNOWN_CLUSTER: &str = "nodes and groups: unknown without the cluster database; query another node";

/// Renders the status.
pub(crate) fn status(status: &Status, width: Option<u16>) -> String {
    let mut blocks = vec![labelled_lines(&heading_lines(status), width)];
    if !status.nodes.is_empty() {
        blocks.push(nodes::list(&status.nodes, Some(&status.node), width));
    }
    let not_ready = not_ready(status, width);
    if !not_ready.is_empty() {
        blocks.push(not_ready);
    }
    if !status.knows_cluster() {
        blocks.push(format!("{}\n", tone(UNKNOWN_CLUSTER, Tone::Bad)));
        blocks.extend((!status.alarms.is_empty()).then(|| alarms(&status.alarms, width)));
    } else if status.cluster.is_some() {
        blocks.push(
            groups::list(&status.groups, width)
                + &groups::failures(&status.groups, width)
                + &groups::state_left_behind(&status.groups, width),
        );
        blocks.extend(Some(replication::summary(&status.groups, width)).filter(|text| !text.is_empty()));
        blocks.extend(Some(forecast(status, width)).filter(|text| !text.is_empty()));
        blocks.push(alarms(&status.alarms, width));
    }
    if let Some(next) = next_hint(status) {
        blocks.push(format!("{} {}\n", tone("next:", Tone::Strong), wrap(&next, width, 6)));
    }
    blocks.join("\n")
}

fn heading_lines(status: &Status) -> Vec<(&'static str, String)> {
    let cluster = match &status.cluster {
        Some(name) if !status.knows_cluster() => name.clone(),
        Some(name) => format!("{name}, revision {}, profile {}", status.revision, status.profile),
        None => "none".to_owned(),
    };
    let phase_text = tone(&sanitize(&status.membership.text), phase_tone(status.membership.phase));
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
    // `none` means that the node has no cluster, which the node line already states.
    if let Some(reason) =
        status.database.reason.as_ref().filter(|_| status.database.state != api::DatabaseState::None)
    {
        let state = tone(&sanitize(status.database.state.as_str()), Tone::Bad);
        lines.push(("database", format!("{state}: {}", sanitize(reason))));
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
    format!("{word}: {} of {} votes present, {} needed{missing}", quorum.present, quorum.votes, quorum.needed)
}

/// The forecast of each group, and a warning if the cluster itself cannot lose a voter.
fn forecast(status: &Status, width: Option<u16>) -> String {
    let groups =
        status.groups.iter().filter_map(|group| Some((group.name.as_str(), group.current_forecast()?)));
    protection::summary(groups, width) + &quorum_warning(status, width)
}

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

fn not_ready(status: &Status, width: Option<u16>) -> String {
    let lines_of = |node: &api::NodeStatus| {
        let name = sanitize(&node.name);
        let cannot = tone(&format!("{name} is not ready for"), Tone::Bad);
        let lowered = tone(&format!("other nodes are preferred to {name} for"), Tone::Warning);
        let not_ready = nodes::not_ready(node).into_iter().map(move |what| format!("{cannot} {what}"));
        let lowered = nodes::deprioritized(node).into_iter().map(move |what| format!("{lowered} {what}"));
        not_ready.chain(lowered).map(|line| format!("{}\n", wrap(&line, width, 2)))
    };
    status.nodes.iter().flat_map(lines_of).collect()
}

fn alarms(alarms: &[Alarm], width: Option<u16>) -> String {
    if alarms.is_empty() {
        return "no alarms\n".to_owned();
    }
    let row = |alarm: &Alarm| {
        vec![tone(&alarm.event.to_string(), Tone::Bad), sanitize(&alarm.node), sanitize(&alarm.text)]
    };
    table(&["ALARM", "NODE", "MESSAGE"], alarms.iter().map(row).collect(), width)
}

/// Returns the node's own hint, or else the `explain` command for the first alarm. `doctor` is also suggested if
/// an article covers any of the alarms.
fn next_hint(status: &Status) -> Option<String> {
    let is_known = status.alarms.iter().any(|alarm| ::articles::for_event(alarm.event).next().is_some());
    let doctor = if is_known { "steadfast doctor, or " } else { "" };
    let alarm = status.alarms.first().map(|alarm| format!("{doctor}steadfast explain {}", alarm.event));
    status.membership.next.as_deref().map(sanitize).or(alarm)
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
    fn alarms_wrap_and_suggest_explain() {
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
