//! Assets: the real things that resources control. They are identified by type and parameters, never by name.

use model::TypeName;
use model::desired::{ResourceSpec, Value};
use std::collections::BTreeMap;
use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Address,
    Volume,
    Unit,
    Program,
    /// A database with its data on a local disk.
    Database,
    /// A clone with one primary, whose replicas the cluster tracks.
    Replicated,
    /// A clone with one primary and no data.
    Promotable,
}

impl Kind {
    pub(super) const ALL: [Self; 7] = [
        Self::Address,
        Self::Volume,
        Self::Unit,
        Self::Program,
        Self::Database,
        Self::Replicated,
        Self::Promotable,
    ];

    /// Returns all assets of this kind. There are few, so that edits often reuse them.
    pub(super) fn assets(self) -> impl Iterator<Item = Asset> {
        let count = match self {
            Self::Address | Self::Volume | Self::Program => 3,
            Self::Unit | Self::Database | Self::Replicated => 2,
            Self::Promotable => 1,
        };
        (0..count).map(move |number| Asset { kind: self, number })
    }

    pub(super) fn is_clone(self) -> bool {
        matches!(self, Self::Replicated | Self::Promotable)
    }

    pub(super) fn has_data(self) -> bool {
        matches!(self, Self::Database | Self::Replicated)
    }

    /// Returns whether a monitor finds the asset by the cgroup of its resource, and so cannot see it under another name.
    pub(super) fn is_found_by_cgroup(self) -> bool {
        matches!(self, Self::Program | Self::Database | Self::Replicated)
    }

    /// Returns whether the kind has a parameter that can change without making it another asset.
    pub(super) fn has_variants(self) -> bool {
        matches!(self, Self::Address | Self::Volume | Self::Database | Self::Replicated)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Asset {
    pub(super) kind: Kind,
    number: u8,
}

impl fmt::Display for Asset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}{}", self.kind, self.number)
    }
}

impl Asset {
    /// Returns the type and the parameters of a resource that controls this asset, in TOML.
    pub(super) fn definition(self, is_variant: bool) -> String {
        let (n, variant) = (self.number, u8::from(is_variant));
        match self.kind {
            Kind::Address => format!("type = 'ip-address'\naddress = '10.0.0.1{n}/{}'", 24 + variant),
            Kind::Volume => format!(
                "type = 'physical-disk'\ndevice = '/dev/disk/by-id/volume{n}'\nmount_point = '/srv/volume{n}'\n\
                 reservation = 'off'\ncheck = {is_variant}"
            ),
            Kind::Unit => format!("type = 'systemd:app{n}'"),
            Kind::Program => format!("type = 'process'\ncommand = ['/usr/bin/worker', '--queue', '{n}']"),
            Kind::Database => format!(
                "type = 'process'\ncommand = ['/usr/bin/redis-server', '--dir', '/var/lib/redis{n}']\n\
                 environment = ['LOG_LEVEL={variant}']"
            ),
            Kind::Replicated => {
                format!("type = 'postgresql'\ndata_directory = '/var/lib/pg{n}'\nport = 54{variant}{n}")
            }
            Kind::Promotable => {
                format!("type = 'ocf:heartbeat:Stateful'\nparameters = {{ state = '/run/stateful{n}' }}")
            }
        }
    }

    pub(super) fn of_spec(spec: &ResourceSpec) -> Self {
        Self::identify(&spec.kind, &spec.parameters)
    }

    /// The inverse of [`Self::definition`].
    pub(super) fn identify(type_name: &TypeName, parameters: &BTreeMap<String, Value>) -> Self {
        let text = |key: &str| match &parameters[key] {
            Value::Text(text) => text.as_str(),
            Value::List(items) => items.last().unwrap().as_str(),
            other => panic!("parameter `{key}` is {other:?}"),
        };
        let (kind, identifier) = match type_name.as_str() {
            "ip-address" => (Kind::Address, text("address").split('/').next().unwrap()),
            "physical-disk" => (Kind::Volume, text("device")),
            "process" if text("command").contains("redis") => (Kind::Database, text("command")),
            "process" => (Kind::Program, text("command")),
            "postgresql" => (Kind::Replicated, text("data_directory")),
            "ocf:heartbeat:Stateful" => (Kind::Promotable, text("state")),
            unit => (Kind::Unit, unit),
        };
        Self { kind, number: identifier.bytes().rfind(u8::is_ascii_digit).unwrap() - b'0' }
    }

    /// Returns the IP address of an asset of kind [`Kind::Address`].
    pub(super) fn address(self) -> std::net::IpAddr {
        [10, 0, 0, 10 + self.number].into()
    }
}
