//! Detection of databases and containers that store their data on a node's local disk.
//!
//! Any other node has stale data or none, and would serve that to clients. Such a database therefore stays with its
//! data, and only an administrator can move it.

use super::{GroupSpec, ResourceSpec, Value};
use crate::catalogue::ProgramName;

impl ResourceSpec {
    /// Whether the resource is a known database or a container with a writable volume, and so stores data written by clients.
    pub fn is_database(&self) -> bool {
        let is_program = |name: &str| ProgramName(name).is_database();
        match (self.kind.unit(), self.kind.agent()) {
            (Some(unit), _) => is_program(unit),
            (_, Some((_, agent))) => agent.is_database(),
            _ if self.is_container() => self.container_volumes().any(|volume| volume.is_writable()),
            _ if self.kind.facts().data_directory.is_some() => true,
            _ => match self.parameters.get("command") {
                Some(Value::List(command)) => {
                    command.first().and_then(|path| path.rsplit('/').next()).is_some_and(is_program)
                }
                _ => false,
            },
        }
    }
}

impl GroupSpec {
    /// Whether the resource is a container with a writable local volume, or a database that has no disk resource in its
    /// group and no explicit `exclusive` setting. As far as the configuration shows, each node then has its own data.
    pub fn has_local_data(&self, resource: &ResourceSpec) -> bool {
        match resource.is_container() {
            _ if self.policy.clones.is_some() => false,
            true => self.has_local_volume(resource),
            false => {
                resource.policy.default_exclusive
                    && resource.is_database()
                    && !self.resources.iter().any(ResourceSpec::is_disk)
            }
        }
    }

    /// Returns a resource that [has local data](Self::has_local_data), preferably a container.
    pub fn local_database(&self) -> Option<&ResourceSpec> {
        let local = self.resources.iter().filter(|resource| self.has_local_data(resource));
        local.min_by_key(|resource| !resource.is_container())
    }
}

#[cfg(test)]
mod tests {
    use crate::desired::GroupSpec;

    fn database(resources: &str) -> Option<String> {
        let group: GroupSpec =
            serde_json::from_str(&format!(r#"{{"name": "db", "resources": [{resources}]}}"#)).unwrap();
        group.local_database().map(|spec| spec.name.to_string())
    }

    fn resource(name: &str, kind: &str, more: &str) -> String {
        format!(r#"{{"name": "{name}", "type": "{kind}", "exclusive": "process"{more}}}"#)
    }

    #[test]
    fn database_without_disk_in_group_is_local() {
        let default_policy = r#", "policy": {"default_exclusive": true}"#;
        for kind in ["ocf:heartbeat:pgsql", "systemd:postgresql@15-main.service", "systemd:mariadb"] {
            assert_eq!(database(&resource("data", kind, default_policy)).as_deref(), Some("data"), "{kind}");
            assert_eq!(database(&resource("data", kind, "")), None, "`exclusive` is set explicitly");
        }
        let program = r#", "policy": {"default_exclusive": true}, "parameters": {"command": ["/usr/bin/redis-server"]}"#;
        assert_eq!(database(&resource("cache", "process", program)).as_deref(), Some("cache"));
        let disk = resource("disk", "physical-disk", "");
        assert_eq!(
            database(&format!("{disk}, {}", resource("data", "ocf:heartbeat:mysql", default_policy))),
            None
        );
        assert_eq!(database(&resource("web", "ocf:heartbeat:nginx", default_policy)), None);
    }
}
