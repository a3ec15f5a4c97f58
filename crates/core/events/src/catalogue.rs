//! The catalogue entries, one file per topic.
//!
//! Each event is declared once; the macro generates its struct, its [`crate::Entry`] and the
//! conversion into a [`crate::Draft`]. Messages are complete sentences. The cause and the remedy are
//! written for an on-call administrator: standard terms, and the next command in backticks. Fields
//! hold the details of one occurrence, and never a secret.

use crate::entry::Entry;

/// Declares events.
///
/// `ID Struct "NAME" Level { /// meaning⏎ field: Type, … } => "message with {field}" cause: "…",
/// remedy: "…";` An optional field declares with `= "…"` the text that the message shows for `None`.
macro_rules! catalogue {
    ($(
        $id:literal $type:ident $name:literal $level:ident {
            $( $(#[doc = $meaning:literal])+ $field:ident : $kind:ty $(= $absent:literal)? ),* $(,)?
        } => $message:literal
        cause: $cause:literal, remedy: $remedy:literal;
    )+) => {
        $(
            #[allow(rustdoc::broken_intra_doc_links, reason = "optional parts of a message are in brackets")]
            #[doc = concat!("Event ", $id, ", ", $name, ": ", $message)]
            #[derive(Debug, Clone, PartialEq, Eq)]
            pub struct $type {
                $( $(#[doc = $meaning])+ pub $field: $kind, )*
            }

            impl $type {
                /// The catalogue entry of this event.
                pub const ENTRY: &'static $crate::Entry = &$crate::Entry {
                    id: $id,
                    name: $name,
                    level: $crate::Level::$level,
                    message: $message,
                    fields: &[$( $crate::Field {
                        name: stringify!($field),
                        meaning: concat!($($meaning),+).trim_ascii(),
                        kind: stringify!($kind),
                        absent: catalogue!(@absent $($absent)?),
                    }, )*],
                    cause: $cause,
                    remedy: $remedy,
                };
            }

            impl From<$type> for $crate::Draft {
                fn from(event: $type) -> Self {
                    let fields = [
                        $( (stringify!($field).to_owned(), $crate::draft::field(stringify!($field), &event.$field)), )*
                    ];
                    Self { entry: $type::ENTRY, fields: fields.into_iter().collect(), revision: None }
                }
            }
        )+

        /// The entries of this topic.
        pub(super) const ENTRIES: &[&$crate::Entry] = &[$( $type::ENTRY ),+];
    };
    (@absent) => { None };
    (@absent $absent:literal) => { Some($absent) };
}

pub mod arbitration;
pub mod components;
pub mod configuration;
pub mod daemon;
pub mod database;
pub mod files;
pub mod forming;
pub mod groups;
pub mod membership;
pub mod migration;
pub mod network;
pub mod os_updates;
pub mod replication;
pub mod reservations;
pub mod resources;
pub mod security;
pub mod versions;

/// The entries of all topics.
pub(crate) const TOPICS: &[&[&Entry]] = &[
    forming::ENTRIES,
    membership::ENTRIES,
    database::ENTRIES,
    network::ENTRIES,
    replication::ENTRIES,
    reservations::ENTRIES,
    resources::ENTRIES,
    components::ENTRIES,
    os_updates::ENTRIES,
    files::ENTRIES,
    groups::ENTRIES,
    arbitration::ENTRIES,
    migration::ENTRIES,
    security::ENTRIES,
    configuration::ENTRIES,
    versions::ENTRIES,
    daemon::ENTRIES,
];

/// Whether an event may quote the output of a resource, a hook or another program that has received secrets. This is
/// assumed for all events except those about the daemon itself, its database and its membership.
pub fn may_quote_programs(id: u32) -> bool {
    let topics =
        [daemon::ENTRIES, database::ENTRIES, forming::ENTRIES, membership::ENTRIES, versions::ENTRIES];
    // The message of a panic can contain anything.
    id == daemon::UnexpectedError::ENTRY.id || !topics.into_iter().flatten().any(|entry| entry.id == id)
}
