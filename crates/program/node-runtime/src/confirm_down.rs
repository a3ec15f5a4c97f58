//! `steadfast node confirm-down`: frees the groups of a member, current or evicted, that an administrator knows to be off.

use crate::node::Node;
use crate::problems::rejected;
use api::{Changed, Problem, ProblemKind};
use execution::former_members::{self, ConfirmRefusal, DownMember};
use execution::takeover_wait::wait;
use lease::Wait;
use model::NodeName;
use model::stored::{Actor, ClusterState, Command, Rejection};

/// The member that `name` means, and the name under which it is shown.
fn find(node: &Node, state: &ClusterState, name: &NodeName) -> Result<(DownMember, NodeName), Problem> {
    let found = former_members::down_member(
        state,
        name,
        |id| node.is_up(id),
        |group, id, copy| matches!(wait(state, group, id, copy), Wait::Never(_)),
    );
    let member = found.map_err(|refusal| match refusal {
        ConfirmRefusal::Unknown => rejected(&Rejection::UnknownNode { name: name.to_string() }),
        ConfirmRefusal::IsUp(name) => {
            Problem::new(ProblemKind::Conflict, format!("node {name} is not down: it is heard from"))
                .next(format!("steadfast node drain {name}"))
        }
        ConfirmRefusal::Ambiguous(names) => {
            let text =
                format!("several machines that are or were called {name} hold groups; nothing was freed");
            let commands: Vec<_> =
                names.iter().map(|name| format!("steadfast node confirm-down {name}")).collect();
            Problem::new(ProblemKind::Conflict, text)
                .next(format!("for each that is off: {}", commands.join("; ")))
        }
    })?;
    let shown = match &member {
        DownMember::Current(name) => name.clone(),
        DownMember::Former(id) => former_members::display_name(state, *id).unwrap_or_else(|| name.clone()),
    };
    Ok((member, shown))
}

/// The member that [`confirm_down`] would apply to, under the name that plans use.
///
/// # Errors
/// [`Problem`]: the name is unknown or ambiguous, or the member is up.
pub fn target(node: &Node, name: &NodeName) -> Result<NodeName, Problem> {
    Ok(find(node, &node.state(), name)?.1)
}

/// Frees the groups of the member that `name` means.
///
/// # Errors
/// [`Problem`]: as for [`target`], or the change was not written.
pub async fn confirm_down(node: &Node, actor: Actor, name: &NodeName) -> Result<Changed, Problem> {
    let state = node.state();
    let (member, shown) = find(node, &state, name)?;
    let DownMember::Former(id) = member else {
        crate::third_vote::fence_vote::confirm_off(node, &shown).await?;
        let text = format!("node {shown} is confirmed to be down; what it had is free");
        let written = node.write(actor, Command::ConfirmDown { node: shown, incarnation: None }).await?;
        return Ok(Changed { revision: written.revision.0, text });
    };
    // `ConfirmDown` selects a member by name. `Release` selects it by number, and means the same in every protocol.
    let copies = former_members::held_groups(&state, id);
    let groups: Vec<&str> = copies.iter().map(|(group, _)| group.as_str()).collect();
    let groups = if groups.is_empty() { "none".to_owned() } else { groups.join(", ") };
    let by = actor.to_string();
    let written = node.write(actor, Command::Release { node: id, copies }).await?;
    let text =
        format!("the evicted node {shown} is confirmed to be down; groups that are free now: {groups}");
    node.log.raise(events::NodeConfirmedDown { node: shown, groups, by });
    Ok(Changed { revision: written.revision.0, text })
}
