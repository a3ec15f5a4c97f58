//! Samples of secrets.

use super::Samples;
use model::stored::SecretRecord;
use model::{Secret, Timestamp};

impl Samples for SecretRecord {
    fn samples() -> Vec<Self> {
        let (changed, by) = (Timestamp::from_unix_ms(1_800_000_000_000), "root on n1".to_owned());
        let new = Self { value: Secret::new("hunter2"), previous: None, changed, by };
        vec![Self { previous: Some(Secret::new("hunter1")), ..new.clone() }, new]
    }
}
