//! The subset of `crm_mon` output that agents read: the nodes, and the location and role of each resource.
//!
//! Agents search the output line by line with regular expressions instead of parsing it. The attributes are therefore
//! in Pacemaker's order, and each element is on its own line.

use resource_api::{Cluster, Role};
use std::fmt::Write as _;
use xml::escape;

/// Formats the cluster status as `crm_mon -1` does.
pub(super) fn render_text(cluster: &Cluster) -> String {
    let names = |online| {
        let all = cluster
            .nodes
            .iter()
            .filter(|node| node.online == online && !cluster.unclean.contains(&node.name));
        all.map(|node| node.name.as_str()).collect::<Vec<_>>().join(" ")
    };
    let quorum = if cluster.quorate { "with" } else { "WITHOUT" };
    let mut out = format!("Cluster Summary:\n  * Partition {quorum} quorum\n\nNode List:\n");
    for (word, names) in [("Online", names(true)), ("OFFLINE", names(false))] {
        if !names.is_empty() {
            // Writing to a `String` cannot fail.
            let _ = writeln!(out, "  * {word}: [ {names} ]");
        }
    }
    for name in &cluster.unclean {
        let _ = writeln!(out, "  * Node {name}: UNCLEAN (offline)");
    }
    out.push_str("\nActive Resources:\n");
    for instance in &cluster.instances {
        let (name, kind) = (instance.agent_name(), instance.kind.as_str().replacen(':', "::", 1));
        let _ = writeln!(out, "  * {name}\t({kind}):\t {} {}", role_name(instance.role), instance.node);
    }
    out
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Started => "Started",
        Role::Replica => "Unpromoted",
        Role::Primary => "Promoted",
    }
}

/// Formats the cluster status as XML, in the legacy (`--as-xml`) or the current (`--output-as=xml`) format.
pub(super) fn render_xml(cluster: &Cluster, legacy: bool) -> String {
    let root = if legacy { "crm_mon" } else { "pacemaker-result" };
    let mut out = format!("<?xml version=\"1.0\"?>\n<{root} version=\"2.1.5\">\n  <summary>\n");
    let quorate = cluster.quorate;
    // Writing to a `String` cannot fail.
    let _ = writeln!(
        out,
        "    <current_dc present=\"true\" with_quorum=\"{quorate}\"/>\n  </summary>\n  <nodes>"
    );
    for (position, node) in (1..).zip(&cluster.nodes) {
        let number = super::document::node_number(position, node.number);
        let (name, online) = (escape(&node.name), node.online);
        let unclean = cluster.unclean.contains(&node.name);
        let runs = cluster.instances.iter().filter(|instance| instance.node == node.name).count();
        let _ = writeln!(
            out,
            "    <node name=\"{name}\" id=\"{number}\" online=\"{online}\" standby=\"false\" \
             standby_onfail=\"false\" maintenance=\"false\" pending=\"false\" unclean=\"{unclean}\" \
             shutdown=\"false\" expected_up=\"true\" is_dc=\"false\" resources_running=\"{runs}\" \
             type=\"member\"/>"
        );
    }
    out.push_str("  </nodes>\n  <resources>\n");
    for instance in &cluster.instances {
        let role = role_name(instance.role);
        let (name, kind, node) = (instance.agent_name(), &instance.kind, escape(&instance.node));
        let at = cluster.nodes.iter().position(|node| node.name == instance.node);
        let number =
            at.map_or_else(String::new, |at| super::document::node_number(at + 1, cluster.nodes[at].number));
        let _ = writeln!(
            out,
            "    <resource id=\"{name}\" resource_agent=\"{kind}\" role=\"{role}\" active=\"true\" \
             orphaned=\"false\" blocked=\"false\" managed=\"true\" failed=\"false\" \
             failure_ignored=\"false\" nodes_running_on=\"1\">\n      \
             <node name=\"{node}\" id=\"{number}\" cached=\"true\"/>\n    </resource>"
        );
    }
    let _ = writeln!(out, "  </resources>\n  <status code=\"0\" message=\"OK\"/>\n</{root}>");
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ocf::xml::parse;
    use resource_api::ResourceId;
    use resource_api::cluster::{ClusterInstance, ClusterNode};

    #[test]
    fn lost_node_is_unclean_while_its_instances_may_run() {
        let mut cluster = Cluster::single_node("n1");
        cluster.nodes.push(ClusterNode { name: "n2".to_owned(), online: false, number: 2 });
        let count_clean = |cluster: &Cluster| render_xml(cluster, true).matches("unclean=\"false\"").count();
        assert_eq!(count_clean(&cluster), 2);
        cluster.unclean.push("n2".to_owned());
        assert_eq!(count_clean(&cluster), 1);
        let text = render_text(&cluster);
        assert!(text.contains("  * Node n2: UNCLEAN (offline)\n") && !text.contains("OFFLINE"), "{text}");
    }

    #[test]
    fn patterns_of_agents_match_within_one_line() {
        let id = ResourceId { group: "g".parse().unwrap(), resource: "db".parse().unwrap() };
        let node = |name: &str, online| ClusterNode { name: name.to_owned(), online, number: 0 };
        let instance = ClusterInstance {
            id,
            kind: "ocf:heartbeat:pgsql".parse().unwrap(),
            node: "n2".to_owned(),
            role: Role::Primary,
            instance_name: None,
        };
        let cluster = Cluster {
            nodes: vec![node("n1", true), node("n2\"<", false)],
            quorate: true,
            instances: vec![instance],
            ..Cluster::single_node("n1")
        };
        for legacy in [false, true] {
            let text = render_xml(&cluster, legacy);
            // The patterns that pgsql, galera and redis search for.
            for (begins, then) in [
                ("<node name=\"n1\" ", " online=\"true\""),
                ("<node name=\"n2&quot;&lt;\" ", " online=\"false\""),
                ("<resource id=\"g.db\" ", " role=\"Promoted\" active=\"true\" orphaned=\"false\" "),
            ] {
                let line = text.lines().find(|line| line.contains(begins)).expect(begins);
                assert!(line.contains(then), "{line}");
            }
            let tree = parse(&text).unwrap();
            assert_eq!(tree.first_child("nodes").unwrap().children.len(), 2);
        }
    }
}
