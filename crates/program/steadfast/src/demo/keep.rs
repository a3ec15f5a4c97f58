//! Keeps the cluster running after the scenario, with access to its console and a script to run commands on each node.
//!
//! The console is forwarded to n1's TLS port, which requires a sign-in. Forwarding the local socket would avoid the
//! certificate warning, but would give every user of this machine the privileges of the user who runs the demo.

use super::forward::PortForward;
use super::machines::{NODES, create_private_dir, node_name};
use super::runner::{Demo, POLL_INTERVAL, find_group};
use super::{DemoError, web};
use std::io::IsTerminal as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};

/// Keeps the cluster until Ctrl-C if `keep` is set, or if a user on a terminal accepts the offer.
pub(super) fn keep_or_offer(demo: &Demo, keep: bool) -> Result<(), DemoError> {
    if !keep && !is_offer_accepted(demo)? {
        return Ok(());
    }
    let scripts = create_private_dir()?;
    write_node_scripts(demo, scripts.path())?;
    demo.narrator.title("The cluster is still running")?;
    let forwards = publish_services(demo)?;
    let dir = scripts.path().display();
    demo.narrator
        .paragraph("To run commands on a node, use its script in another terminal, as the same user:")?;
    demo.narrator.verbatim(&format!(
        "  {dir}/n1 steadfast status\n  {dir}/n2 steadfast group move web --to n3\n  {dir}/n1 steadfast console\n"
    ))?;
    demo.narrator.text("The last command prints a new link; sign in with the code after its `#`.")?;
    demo.narrator.paragraph("Press Ctrl-C to stop the cluster and remove everything.")?;
    // From here on, Ctrl-C is the normal way to exit.
    while demo.interrupt.check().is_ok() {
        for forward in &forwards {
            forward.forward_next(demo.client()?)?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn is_offer_accepted(demo: &Demo) -> Result<bool, DemoError> {
    if !std::io::stdin().is_terminal() || !std::io::stdout().is_terminal() {
        demo.narrator.text("Add --keep to keep the cluster running and open its web console.")?;
        return Ok(false);
    }
    demo.narrator.verbatim("\nKeep the cluster running, to try its web console and commands? [y/N] ")?;
    // A signal does not interrupt the read, so it runs on another thread.
    let (sender, reply) = channel();
    std::thread::spawn(move || sender.send(std::io::stdin().lines().next()));
    loop {
        demo.interrupt.check()?;
        match reply.recv_timeout(POLL_INTERVAL) {
            Ok(Some(Ok(line))) => return Ok(matches!(line.trim().to_lowercase().as_str(), "y" | "yes")),
            Err(RecvTimeoutError::Timeout) => {}
            _ => return Ok(false),
        }
    }
}

/// Writes the scripts `n1`, `n2` and `n3`, which run their arguments on that node.
fn write_node_scripts(demo: &Demo, dir: &Path) -> Result<(), DemoError> {
    for node in NODES {
        let path = dir.join(node_name(node));
        std::fs::write(&path, demo.machines.entry_script(node))
            .and_then(|()| std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)))
            .map_err(DemoError::system(format!("write {}", path.display())))?;
    }
    Ok(())
}

/// Prints the URLs of the console and the web service, and returns the port forwards that they need.
fn publish_services(demo: &Demo) -> Result<Vec<PortForward>, DemoError> {
    let output = demo.run_hidden(1, "steadfast console")?;
    let link = output.lines().find_map(|line| line.strip_prefix("https://")?.split_once('/'));
    let (address, path) =
        link.ok_or_else(|| DemoError::Check("`steadfast console` prints a link".to_owned()))?;
    let mut address = address.to_owned();
    let mut forwards = Vec::new();
    if demo.machines.lab().is_some() {
        let console = PortForward::bind(demo.machines.config(1).address().into())?;
        address = console.local.to_string();
        forwards.push(console);
    }
    demo.narrator.text(
        "Open the web console in a browser on this machine. The link signs you in once, within two minutes. The \
         browser warns about the certificate, because the cluster's own CA issued it.",
    )?;
    demo.narrator.verbatim(&format!("  https://{address}/{path}\n"))?;
    let status = demo.status(1)?;
    let group = find_group(&status, web::GROUP);
    if group.is_some_and(|group| group.resources.iter().any(|resource| resource.name == "site")) {
        let site = PortForward::bind((web::ADDRESS, 80).into())?;
        demo.narrator
            .verbatim(&format!("\nThe web service, through its virtual IP:\n  http://{}/\n", site.local))?;
        forwards.push(site);
    }
    Ok(forwards)
}
