//! Samples of the configuration history.

use super::{Samples, at};
use model::Revision;
use model::stored::{ConfigVersion, DeltaPart};

impl Samples for DeltaPart {
    fn samples() -> Vec<Self> {
        vec![Self::Copy(0, 10), Self::Text("name = \"shop\"\n".to_owned())]
    }
}

impl Samples for ConfigVersion {
    fn samples() -> Vec<Self> {
        let full = Self {
            number: 7,
            revision: Revision(42),
            at: Some(at()),
            by: Some("root on n1".to_owned()),
            summary: "1 group changed".to_owned(),
            restores: Some(5),
            hash: "5f".repeat(16),
            delta: DeltaPart::samples(),
        };
        vec![Self::default(), full]
    }
}
