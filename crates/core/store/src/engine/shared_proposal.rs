//! A proposal in the log. Its copies for the disk and for each peer share one value and one encoding, because a large
//! cluster configuration takes longer to copy or encode than a heartbeat may be late.

use model::stored::Proposal;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

/// Has the format of a [`Proposal`].
#[derive(Clone)]
pub(crate) struct SharedProposal {
    proposal: Arc<Proposal>,
    json: Arc<OnceLock<Box<RawValue>>>,
}

impl SharedProposal {
    /// The encoding, which is computed by the first call.
    pub(crate) fn to_json(&self) -> &RawValue {
        self.json.get_or_init(|| to_raw_value(&self.proposal).expect("stored types are JSON"))
    }
}

impl From<Proposal> for SharedProposal {
    fn from(proposal: Proposal) -> Self {
        Self { proposal: Arc::new(proposal), json: Arc::default() }
    }
}

impl Deref for SharedProposal {
    type Target = Proposal;

    fn deref(&self) -> &Proposal {
        &self.proposal
    }
}

impl DerefMut for SharedProposal {
    fn deref_mut(&mut self) -> &mut Proposal {
        self.json = Arc::default();
        Arc::make_mut(&mut self.proposal)
    }
}

impl Serialize for SharedProposal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_json().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SharedProposal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Proposal::deserialize(deserializer).map(Self::from)
    }
}

impl PartialEq for SharedProposal {
    fn eq(&self, other: &Self) -> bool {
        self.proposal == other.proposal
    }
}

impl fmt::Debug for SharedProposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.proposal, f)
    }
}

impl fmt::Display for SharedProposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.proposal, f)
    }
}

#[cfg(test)]
crate::golden::formats!("shared-proposal": SharedProposal);
