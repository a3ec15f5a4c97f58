//! Parses the response to `INFO replication`.

use model::stored::ReplicationState;
use std::io;

/// The replication state of a server.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ReplicationInfo {
    pub(super) state: ReplicationState,
    /// The end of the replication stream, in bytes.
    pub(super) offset: u64,
    /// The host that a replica follows; empty on a primary.
    pub(super) primary_host: String,
    /// The replicas that have been sent a complete copy.
    pub(super) replicas: Vec<ConnectedReplica>,
}

/// A replica, as its primary sees it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConnectedReplica {
    /// Its source address, or its `replica-announce-ip`.
    pub(super) host: String,
    /// The port on which it listens.
    pub(super) port: u16,
    /// The offset that it has acknowledged. A replica does that once per second.
    pub(super) offset: u64,
}

impl ReplicationInfo {
    pub(super) fn parse(text: &str) -> io::Result<Self> {
        let fields = || text.lines().filter_map(|line| line.split_once(':'));
        let field = |name: &str| fields().find(|(key, _)| *key == name).map(|(_, value)| value);
        let invalid = |name: &str| io::Error::other(format!("`INFO replication` has no valid `{name}`"));
        let state = match field("role") {
            Some("master") => ReplicationState::Primary,
            Some("slave") if field("master_link_status") == Some("up") => ReplicationState::Streaming,
            Some("slave") if field("master_sync_in_progress") == Some("1") => ReplicationState::Cloning,
            Some("slave") => ReplicationState::Disconnected,
            _ => return Err(invalid("role")),
        };
        let offset = field("master_repl_offset").and_then(|value| value.parse().ok());
        let is_replica =
            |key: &str| key.strip_prefix("slave").is_some_and(|index| index.parse::<u32>().is_ok());
        let replicas = fields().filter(|(key, _)| is_replica(key));
        Ok(Self {
            state,
            offset: offset.ok_or_else(|| invalid("master_repl_offset"))?,
            primary_host: field("master_host").unwrap_or_default().to_owned(),
            replicas: replicas.filter_map(|(_, value)| parse_replica(value)).collect(),
        })
    }
}

/// Parses `ip=…,port=…,state=online,offset=…,lag=…`. Returns `None` in any other state.
fn parse_replica(text: &str) -> Option<ConnectedReplica> {
    let field = |name: &str| text.split(',').find_map(|item| item.strip_prefix(name)?.strip_prefix('='));
    field("state").filter(|state| *state == "online")?;
    let (port, offset) = (field("port")?.parse().ok()?, field("offset")?.parse().ok()?);
    Some(ConnectedReplica { host: field("ip")?.to_owned(), port, offset })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redis_primary_lists_only_online_replicas() {
        let text = "# Replication\r\nrole:master\r\nconnected_slaves:3\r\n\
                    slave0:ip=fd00::2,port=6379,state=online,offset=70,lag=1\r\n\
                    slave1:ip=10.0.0.3,port=6379,state=wait_bgsave,offset=0,lag=0\r\n\
                    slave2:ip=10.0.0.4,port=x,state=online,offset=0,lag=0\r\nmaster_repl_offset:84\r\n";
        let info = ReplicationInfo::parse(text).unwrap();
        assert_eq!((info.state, info.offset), (ReplicationState::Primary, 84));
        assert_eq!(info.replicas, [ConnectedReplica { host: "fd00::2".to_owned(), port: 6379, offset: 70 }]);
    }

    #[test]
    fn redis_replica_state_follows_its_link() {
        let state = |link: &str, sync: u8| {
            let text = format!(
                "role:slave\r\nmaster_host:n1\r\nmaster_link_status:{link}\r\nmaster_sync_in_progress:{sync}\r\n\
                 slave_repl_offset:5\r\nmaster_repl_offset:5\r\n"
            );
            let info = ReplicationInfo::parse(&text).unwrap();
            assert_eq!((info.primary_host.as_str(), info.replicas.len()), ("n1", 0));
            info.state
        };
        assert_eq!(state("up", 0), ReplicationState::Streaming);
        assert_eq!(state("down", 1), ReplicationState::Cloning);
        assert_eq!(state("down", 0), ReplicationState::Disconnected);
    }

    #[test]
    fn redis_info_without_role_or_offset_is_rejected() {
        for text in ["", "role:sentinel\r\nmaster_repl_offset:1", "role:master\r\nmaster_repl_offset:-1"] {
            assert!(ReplicationInfo::parse(text).is_err(), "{text}");
        }
    }
}
