//! Secrets. Every secret that the cluster configuration refers to exists.

use super::{Accepted, CommandContext, CommandResult};
use events::{SecretRemoved, SecretSet};
use model::desired::ClusterSpec;
use model::stored::{ClusterState, Rejection, SecretRecord};
use model::{Secret, SecretName};
use std::sync::Arc;

/// The maximum number of secrets.
const SECRETS_MAX: usize = 2_000;

/// The maximum total size of the current values. The database is kept in memory and sent as one snapshot.
const TOTAL_BYTES_MAX: usize = 1 << 20;

pub(super) fn set_or_remove(
    state: &mut ClusterState,
    ctx: &CommandContext,
    name: &SecretName,
    value: Option<&Secret>,
) -> CommandResult {
    let Some(value) = value else { return remove_secret(state, ctx, name) };
    let previous = state.secrets.get(name).map(|record| record.value.clone());
    if previous.as_ref() == Some(value) {
        return Ok(Accepted::unchanged());
    }
    let too_many = |what: &str, most: usize| Rejection::TooMany { what: what.to_owned(), most: most as u64 };
    if previous.is_none() && state.secrets.len() >= SECRETS_MAX {
        return Err(too_many("secrets", SECRETS_MAX));
    }
    let others = state.secrets.iter().filter(|(other, _)| *other != name).map(|(_, record)| &record.value);
    if others.chain([value]).map(|value| value.expose_secret().len()).sum::<usize>() > TOTAL_BYTES_MAX {
        return Err(too_many("bytes of secrets", TOTAL_BYTES_MAX));
    }
    let record = SecretRecord { value: value.clone(), previous, changed: ctx.at, by: ctx.actor_name() };
    Arc::make_mut(&mut state.secrets).insert(name.clone(), record);
    Ok(Accepted::changed(SecretSet { secret: name.clone(), by: ctx.actor_name() }))
}

fn remove_secret(state: &mut ClusterState, ctx: &CommandContext, name: &SecretName) -> CommandResult {
    if !state.secrets.contains_key(name) {
        return Err(Rejection::UnknownSecret { name: name.clone() });
    }
    if let Some(user) = state.spec.secret_users().get(name).and_then(|users| users.first()) {
        return Err(Rejection::SecretInUse { name: name.clone(), user: user.to_string() });
    }
    Arc::make_mut(&mut state.secrets).remove(name);
    Ok(Accepted::changed(SecretRemoved { secret: name.clone(), by: ctx.actor_name() }))
}

/// Rejects a configuration that refers to an unknown secret.
pub(super) fn require_all(state: &ClusterState, spec: &ClusterSpec) -> Result<(), Rejection> {
    match spec.secret_users().into_keys().find(|name| !state.secrets.contains_key(*name)) {
        Some(name) => Err(Rejection::UnknownSecret { name: name.clone() }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::stored::Actor;

    fn set(state: &mut ClusterState, name: &str, value: Option<&str>) -> Result<bool, String> {
        let ctx = CommandContext { at: Default::default(), actor: &Actor::Node("n1".parse().unwrap()) };
        let result = set_or_remove(state, &ctx, &name.parse().unwrap(), value.map(Secret::new).as_ref());
        result.map(|accepted| accepted.changed).map_err(|rejection| rejection.to_string())
    }

    #[test]
    fn referenced_secret_must_exist_and_cannot_be_removed() {
        let text = r#"{"groups": [{"name": "db", "resources": [
            {"name": "r", "type": "dummy", "exclusive": "none", "parameters": {"a": {"secret": "pw"}}}]}]}"#;
        let (mut state, spec) = (ClusterState::default(), serde_json::from_str(text).unwrap());
        assert!(require_all(&state, &spec).unwrap_err().to_string().contains("steadfast secret set pw"));
        assert_eq!(
            ["first", "first", "second"].map(|value| set(&mut state, "pw", Some(value)).unwrap()),
            [true, false, true]
        );
        let record = state.secrets.values().next().unwrap();
        assert_eq!(record.previous.as_ref().map(model::Secret::expose_secret), Some("first"));
        assert_eq!(record.value.expose_secret(), "second");
        assert_eq!(require_all(&state, &spec), Ok(()));
        state.spec = Arc::new(spec);
        assert!(set(&mut state, "pw", None).unwrap_err().contains("used by resource db/r"));
        state.spec = Arc::default();
        assert_eq!(set(&mut state, "pw", None), Ok(true));
        assert!(set(&mut state, "pw", None).unwrap_err().contains("no secret named"));
    }

    #[test]
    fn secret_past_a_limit_is_rejected_and_existing_ones_can_change() {
        for (bytes, count) in [(4, SECRETS_MAX), (8 << 10, 128)] {
            let mut state = ClusterState::default();
            for number in 0..count {
                set(&mut state, &format!("s{number}"), Some(&"a".repeat(bytes))).unwrap();
            }
            assert!(set(&mut state, "more", Some("abcd")).unwrap_err().contains("limit"));
            assert_eq!(set(&mut state, "s0", Some(&"b".repeat(bytes))), Ok(true));
            assert_eq!(state.secrets.len(), count);
        }
    }
}
