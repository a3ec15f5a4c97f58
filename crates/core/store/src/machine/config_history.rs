//! Records the versions of the cluster configuration.
//!
//! The deltas are replicated state, so a change to their computation needs a new protocol version. The computation
//! has no timeout and takes O(n log n) time in the number of changed lines, unlike a minimal diff.

use super::CommandContext;
use model::stored::{ClusterState, ConfigVersion, DeltaPart};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The bytes that a part of a delta takes in a snapshot, besides its text.
const PART_OVERHEAD_BYTES: usize = 26;

/// Appends a version with `text`, and drops the oldest versions that exceed the limits. Call it before
/// `state.declaration` is replaced.
pub(super) fn record_version(state: &mut ClusterState, ctx: &CommandContext, text: &str, summary: &str) {
    let mut versions = state.config_history().to_vec();
    let Some(previous) = versions.last_mut().map(Arc::make_mut) else { return };
    previous.delta = compute_delta(&state.declaration, text);
    if previous.hash.is_empty() {
        previous.hash = hash_text(&state.declaration);
    }
    let (number, hash) = (previous.number + 1, hash_text(text));
    let restores = versions.iter().rfind(|version| version.hash == hash).map(|version| version.number);
    versions.push(Arc::new(ConfigVersion {
        number,
        revision: state.revision.next(),
        at: Some(ctx.at),
        by: Some(ctx.actor_name()),
        summary: summary.to_owned(),
        restores,
        hash,
        delta: Vec::new(),
    }));
    let mut bytes = 0;
    let fits = |version: &&Arc<ConfigVersion>| {
        bytes += delta_bytes(&version.delta);
        bytes <= ConfigVersion::DELTA_BYTES_MAX
    };
    let retained = versions.iter().rev().take(ConfigVersion::COUNT_MAX).take_while(fits).count();
    state.config_versions = Arc::new(versions.split_off(versions.len() - retained));
}

fn hash_text(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..32].to_owned()
}

fn delta_bytes(delta: &[DeltaPart]) -> usize {
    let text_bytes = |part: &DeltaPart| if let DeltaPart::Text(text) = part { text.len() } else { 0 };
    delta.iter().map(|part| PART_OVERHEAD_BYTES + text_bytes(part)).sum()
}

/// Expresses `old` in terms of `new`. The result is at most one part's overhead larger than `old`.
fn compute_delta(old: &str, new: &str) -> Vec<DeltaPart> {
    let prefix = old.floor_char_boundary(count_equal(old.bytes(), new.bytes()));
    let suffix = count_equal(old[prefix..].bytes().rev(), new[prefix..].bytes().rev());
    let old_end = old.ceil_char_boundary(old.len() - suffix);
    let new_end = new.len() - (old.len() - old_end);
    let mut offsets = BTreeMap::new();
    let mut offset = prefix;
    for line in new[prefix..new_end].split_inclusive('\n') {
        offsets.entry(line).or_insert(offset);
        offset += line.len();
    }
    let mut delta = vec![DeltaPart::Copy(0, prefix)];
    for line in old[prefix..old_end].split_inclusive('\n') {
        match (delta.last_mut(), offsets.get(line)) {
            (Some(DeltaPart::Copy(_, end)), _) if new[*end..].starts_with(line) => *end += line.len(),
            (_, Some(start)) => delta.push(DeltaPart::Copy(*start, start + line.len())),
            (Some(DeltaPart::Text(text)), None) => text.push_str(line),
            (_, None) => delta.push(DeltaPart::Text(line.to_owned())),
        }
    }
    delta.push(DeltaPart::Copy(new_end, new.len()));
    if delta_bytes(&delta) < old.len() { delta } else { vec![DeltaPart::Text(old.to_owned())] }
}

/// The length of the common prefix of two sequences.
fn count_equal(first: impl Iterator<Item = u8>, second: impl Iterator<Item = u8>) -> usize {
    first.zip(second).take_while(|(first, second)| first == second).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::stored::Actor;
    use model::{Revision, Timestamp};

    fn record(state: &mut ClusterState, text: &str) {
        let actor = Actor::Credential("alice".parse().unwrap());
        record_version(state, &CommandContext { at: Timestamp::from_unix_ms(5), actor: &actor }, text, "");
        (state.declaration, state.revision) = (text.into(), state.revision.next());
    }

    fn numbers(state: &ClusterState) -> Vec<u64> {
        state.config_history().iter().map(|version| version.number).collect()
    }

    #[test]
    fn every_pair_of_texts_is_reconstructed() {
        // `é` and `è` share their first byte, and `é` and `ũ` their last.
        let pieces = ["", "é", "è", "ũ", "\n", "a\r\n", &"long line ".repeat(20), &"other line\n".repeat(20)];
        let pairs = pieces.iter().flat_map(|first| pieces.map(|second| format!("{first}{second}")));
        let texts: Vec<String> =
            pairs.flat_map(|text| [format!("{text}{}{text}", pieces[7]), text]).collect();
        for old in &texts {
            for new in &texts {
                let mut state = ClusterState { declaration: old.as_str().into(), ..ClusterState::default() };
                record(&mut state, new);
                assert_eq!(state.config_text(0).as_ref(), Some(old), "{new:?}");
            }
        }
    }

    #[test]
    fn hundred_versions_of_a_large_configuration_are_small_and_shared() {
        let groups: String = (0..1_000)
            .map(|group| format!("[[group]]\nname = \"g{group}\"\n[[group.resource]]\ntype = \"dummy\"\n"))
            .collect();
        let text = |number: u64| format!("# {number}\n{groups}# {number}\n");
        let mut state = ClusterState::default();
        (1..=105).for_each(|number| record(&mut state, &text(number)));
        assert_eq!(numbers(&state), (6..=105).collect::<Vec<_>>());
        assert_eq!((state.config_text(5), state.config_text(6)), (None, Some(text(6))));
        assert_eq!((state.config_text(105), state.config_text(106)), (Some(text(105)), None));
        assert!(serde_json::to_vec(&state.config_versions).unwrap().len() < 40_000);
        let clone = state.clone();
        assert!(Arc::ptr_eq(&clone.config_versions, &state.config_versions));
        assert_eq!(state.config_version_at(Revision(50)).unwrap().number, 50);
        assert_eq!(state.config_version_at(Revision(5)), None);
    }

    #[test]
    fn byte_limit_drops_old_versions_but_keeps_the_previous_one() {
        let mut state = ClusterState::default();
        ["a", "b", "c", "d"].iter().for_each(|letter| record(&mut state, &letter.repeat(1 << 20)));
        assert_eq!(numbers(&state), [3, 4]);
        assert_eq!(state.config_text(3), Some("c".repeat(1 << 20)));
    }

    #[test]
    fn version_names_its_author_and_the_version_that_it_restores() {
        let mut state = ClusterState { declaration: "first".into(), ..ClusterState::default() };
        ["second", "first", "second"].iter().for_each(|text| record(&mut state, text));
        let history = state.config_history();
        let restores: Vec<_> = history.iter().map(|version| version.restores).collect();
        assert_eq!(restores, [None, None, Some(0), Some(1)]);
        assert_eq!((&history[0].by, history[1].by.as_deref()), (&None, Some("credential alice")));
    }
}
