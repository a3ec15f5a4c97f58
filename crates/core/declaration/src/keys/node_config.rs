//! The keys of the node configuration.

use super::ValueKind::{self, Either, List, OneOf, Plain, Text};
use super::{Key, Table, duration_in, field};
use crate::node_config::{NodeOptions, WATCHDOG_TIMEOUT_RANGE_MS};
use crate::types::Kind;

const PATH: ValueKind = Plain(Kind::Path);
const AUTO_OR_OFF: ValueKind = OneOf(|| vec!["auto", "off"]);

pub(crate) static NODE_CONFIG: Table<NodeOptions> = Table {
    header: "",
    rows: &[
        Key::new("node", Text, "The node's name, which must be a DNS label.").required().without_diff(),
        Key::new("listen", Plain(Kind::Endpoint), "The address and port on which the node listens.")
            .details("Host names are not allowed.")
            .required()
            .without_diff(),
        Key::new(
            "networks",
            List(&Plain(Kind::Address)),
            "All addresses on which the node listens, with the same port.",
        )
        .details("At most 8, including the address in `listen`.")
        .defaults_to("the address in `listen`")
        .without_diff(),
        Key::new("data_dir", PATH, "The data directory.")
            .details("It contains the node's [files](node-configuration.md#files).")
            .defaults_to("`/var/lib/steadfast`")
            .bind(field!(data_dir)),
        Key::new("socket", PATH, "The local socket, accessible to root and the daemon's user.")
            .defaults_to("`/run/steadfast/steadfast.sock`")
            .bind(field!(socket)),
        Key::new("watchdog", Either(&AUTO_OR_OFF, &PATH), "The watchdog device.")
            .details(
                "A path names a [watchdog](takeover-safety.md#watchdogs) that `wdctl` lists, such as \
                 `\"/dev/watchdog1\"`.",
            )
            .defaults_to(
                "`\"auto\"` if `STEADFAST_WATCHDOG=auto` is set outside a container, otherwise `\"off\"`",
            )
            .without_diff(),
        Key::new(
            "watchdog_timeout",
            duration_in(WATCHDOG_TIMEOUT_RANGE_MS),
            "The time after which an unfed watchdog resets the node, in whole seconds.",
        )
        .defaults_to("the lease plus 3 s, rounded up to whole seconds: `\"5s\"` in the default profile")
        .without_diff(),
        Key::new("console_names", Plain(Kind::Texts), "DNS names for the console's certificate.")
            .details(
                "An example is `[\"n1.example.org\"]`. Requests for other names that contain a dot are \
                 rejected.",
            )
            .without_diff(),
        Key::new(
            "console_certificate",
            PATH,
            "A PEM file with your certificate chain and key for the console.",
        )
        .details("It is reloaded within 10 s of a change.")
        .defaults_to("the node's own")
        .bind(field!(console_certificate)),
    ],
};
