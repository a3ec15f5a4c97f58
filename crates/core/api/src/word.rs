//! Enums that are sent as one word and tolerate the words of other versions.

use std::fmt;

/// A word that this version does not know, from a newer or older daemon.
///
/// It is stored inline, so that the enums are `Copy`. A word longer than [`Self::BYTES_MAX`] is truncated.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnknownWord {
    bytes: [u8; Self::BYTES_MAX],
    len: u8,
}

impl UnknownWord {
    /// The maximum length in bytes.
    pub const BYTES_MAX: usize = 46;

    pub(crate) fn new(word: &str) -> Self {
        let len = word.floor_char_boundary(Self::BYTES_MAX);
        let mut bytes = [0; Self::BYTES_MAX];
        bytes[..len].copy_from_slice(&word.as_bytes()[..len]);
        Self { bytes, len: len as u8 }
    }

    /// Returns the word.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.bytes[..usize::from(self.len)]).unwrap_or_default()
    }
}

impl fmt::Display for UnknownWord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for UnknownWord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

/// Defines an enum whose JSON form is one word per variant. Any other word is read as the additional variant `Other`
/// and written back unchanged. `as NAME` sets the name of the OpenAPI schema.
macro_rules! word_enum {
    (
        $(#[doc = $doc:literal])+
        pub enum $name:ident $(as $schema:ident)? {
            $($(#[doc = $variant_doc:literal])+ $variant:ident = $word:literal,)+
        }
    ) => {
        $(#[doc = $doc])+
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($(#[doc = $variant_doc])+ $variant,)+
            /// A value that this version does not know.
            Other($crate::UnknownWord),
        }

        impl $name {
            /// The values that this version knows.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns the word as it appears in JSON.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $word,)+
                    Self::Other(word) => word.as_str(),
                }
            }
        }

        impl From<&str> for $name {
            fn from(word: &str) -> Self {
                match word {
                    $($word => Self::$variant,)+
                    _ => Self::Other($crate::UnknownWord::new(word)),
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <String as serde::Deserialize>::deserialize(deserializer).map(|word| word.as_str().into())
            }
        }

        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
                utoipa::openapi::ObjectBuilder::new()
                    .schema_type(utoipa::openapi::Type::String)
                    .description(Some(concat!($($doc),+).trim()))
                    .enum_values(Some([$($word),+]))
                    .into()
            }
        }

        impl utoipa::ToSchema for $name {
            fn name() -> std::borrow::Cow<'static, str> {
                [$(stringify!($schema),)? stringify!($name)][0].into()
            }
        }
    };
}

pub(crate) use word_enum;

#[cfg(test)]
mod tests {
    use crate::{GroupState, RolloutNodeState, UnknownWord};
    use serde_json::{from_value, json, to_value};

    #[test]
    fn known_words_round_trip() {
        assert_eq!(
            to_value(GroupState::ALL).unwrap(),
            json!(["online", "offline", "pending", "partial", "failed"])
        );
        assert_eq!(
            from_value::<RolloutNodeState>(json!("rolling back")).unwrap(),
            RolloutNodeState::RollingBack
        );
    }

    #[test]
    fn unknown_word_is_preserved() {
        let state: GroupState = from_value(json!("resting")).unwrap();
        assert!(matches!(state, GroupState::Other(_)));
        assert_eq!((state.to_string(), to_value(state).unwrap()), ("resting".to_owned(), json!("resting")));
    }

    #[test]
    fn long_word_is_truncated_at_character_boundary() {
        let state = GroupState::from("€".repeat(100).as_str());
        assert_eq!(state.as_str(), "€".repeat(UnknownWord::BYTES_MAX / 3));
    }

    #[test]
    fn value_that_is_not_string_is_rejected() {
        assert!(from_value::<GroupState>(json!(3)).is_err());
    }
}
