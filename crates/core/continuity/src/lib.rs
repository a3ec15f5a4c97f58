//! Determines what stays the same when the cluster configuration is edited, and keeps the records that protect it.
//!
//! The database stores ownerships, data locations and replica records under the names of groups. The things that they
//! protect do not change with a name, so every edit passes through [`follow_edit`]. `docs/design/edits.md` gives the
//! reasons.
//!
//! * `renames`: recognizes renamed groups and resources. `name_map`: applies a change of names.
//! * `runtime_names`: the names that nodes keep using after a rename.
//! * `likeness`: compares resources by what they control.
//! * `data_sets`: lets data locations and replica records follow their resources; `data_matching` pairs them.
//! * `replacements`: new resources that may be removed ones in another form.

mod data_matching;
mod data_sets;
mod likeness;
mod name_map;
mod renames;
mod replacements;
mod runtime_names;

pub use data_sets::{adopt_earlier_records, is_same_machine};
pub use likeness::control_the_same;
pub use name_map::NameMap;
pub use renames::Renames;
pub use replacements::{find_moves, may_replace};
pub use runtime_names::Translator;

use model::desired::ClusterSpec;
use model::stored::{ClusterState, Rejection};
use std::sync::Arc;

/// An edit that was applied to the records.
#[derive(Debug)]
pub struct Edit {
    /// The groups and resources that were renamed.
    pub renames: Renames,
    /// The previous configuration, with the new names.
    pub before: Arc<ClusterSpec>,
}

/// Returns `state` with the configuration `spec`, and with every record under the name that now refers to its subject.
/// Before protocol 4, the records stay under their names.
///
/// # Errors
/// [`Rejection::DataConflict`] if a group would need data from different nodes.
pub fn follow_edit(state: &ClusterState, spec: &ClusterSpec) -> Result<(ClusterState, Edit), Rejection> {
    let mut next = ClusterState { spec: Arc::new(spec.clone()), ..state.clone() };
    if !state.supports_protocol(4) {
        return Ok((next, Edit { renames: Renames::default(), before: state.spec.clone() }));
    }
    let renames = Renames::find(&state.spec, spec);
    let names = renames.name_map();
    let before = if names.is_empty() { state.spec.clone() } else { Arc::new(names.rename_spec(&state.spec)) };
    names.rename_records(&mut next);
    next.runtime_names = Arc::new(runtime_names::follow_renames(state, names, spec));
    data_sets::follow_resources(&mut next, &before, names)?;
    replacements::mark_replacements(&mut next, &before);
    Ok((next, Edit { renames, before }))
}
