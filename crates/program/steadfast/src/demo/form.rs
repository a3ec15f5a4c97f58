//! Forms the cluster step by step, at the start of the detailed scenarios.

use super::DemoError;
use super::machines::{NODES, node_name};
use super::narrator::TOKEN_PREFIX;
use super::runner::Demo;

/// A cluster configuration with one placeholder resource.
pub(super) const CONFIG: &str = r#"[cluster]
name = "demo"

[[group]]
name = "web"
preferred_owners = ["n1", "n2"]
[[group.resource]]
name = "app"
type = "dummy"
"#;

/// Starts three daemons, forms a cluster of them, and applies [`CONFIG`].
pub(super) fn form_cluster(demo: &mut Demo) -> Result<(), DemoError> {
    demo.narrator.step("Each node has a node configuration with its name and addresses.")?;
    write_node_configs(demo)?;
    demo.run(1, "cat $STEADFAST_CONFIG")?;

    demo.narrator.step("The daemons start. They respond to requests before a cluster exists.")?;
    for node in NODES {
        demo.start_daemon(node)?;
    }
    demo.run(1, "steadfast status")?;

    demo.narrator.step("n1 creates a cluster. (The demo abbreviates tokens.)")?;
    demo.run(1, "steadfast init --name demo")?;

    demo.narrator.step("n2 and n3 join with single-use tokens.")?;
    for node in [2, 3] {
        let output = demo.run(1, &format!("steadfast token create --node {}", node_name(node)))?;
        demo.run_with_input(node, &join_command(demo, "-"), find_token(&output)?)?;
    }

    demo.narrator.step("Any node reports the status of the whole cluster.")?;
    demo.wait_for_all_nodes()?;
    demo.run(3, "steadfast status")?;
    demo.narrator.checked("every node reports three voters that are up")?;

    demo.narrator.step("The cluster configuration is one file. It is applied atomically, on any node.")?;
    demo.machines.write_file(2, "demo.toml", CONFIG)?;
    demo.run(2, "cat demo.toml")?;
    demo.run(2, "steadfast apply -f demo.toml").map(drop)
}

/// Writes `steadfast.toml` on every node.
pub(super) fn write_node_configs(demo: &Demo) -> Result<(), DemoError> {
    for node in NODES {
        let config = format!("{:#}", demo.machines.config(node));
        demo.machines.write_file(node, "steadfast.toml", &config)?;
    }
    Ok(())
}

/// Returns the command that joins the cluster through n1.
pub(super) fn join_command(demo: &Demo, token: &str) -> String {
    format!("steadfast join {} --token {token}", demo.machines.config(1).address())
}

/// Extracts the token from the output of `steadfast token create`.
pub(super) fn find_token(output: &str) -> Result<&str, DemoError> {
    let token = output.lines().find(|line| line.starts_with(TOKEN_PREFIX));
    token.ok_or_else(|| DemoError::Check("`steadfast token create` prints a token".to_owned()))
}
