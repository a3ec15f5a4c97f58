//! The role of an instance, which outlasts its monitor.

use super::operation::{OperationResult, failed};
use crate::kind::MonitorContext;
use resource_api::{ResourceId, Role};
use std::fs;
use std::path::PathBuf;

/// A file that exists while the resource is online, and contains its role.
#[derive(Debug, Clone)]
pub(super) struct RoleFile(PathBuf);

impl RoleFile {
    pub(super) fn new(context: &MonitorContext, id: &ResourceId) -> Self {
        Self(context.place.run_dir.join("postgresql-role").join(id.file_name()))
    }

    pub(super) fn read(&self) -> OperationResult<Option<Role>> {
        let text = optional_fs::read_text(&self.0).map_err(|error| failed(error.to_string()))?;
        Ok(text.map(|text| if text == "primary" { Role::Primary } else { Role::Replica }))
    }

    pub(super) fn write(&self, role: Role) -> OperationResult<()> {
        let written = self
            .0
            .parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| fs::write(&self.0, role.to_string()));
        written.map_err(|error| failed(format!("cannot write {}: {error}", self.0.display())))
    }

    pub(super) fn remove(&self) -> OperationResult<()> {
        optional_fs::remove_if_present(&self.0).map_err(|error| failed(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_role_file_is_not_an_offline_resource() {
        let dir = tempfile::tempdir().unwrap();
        let role = RoleFile(dir.path().join("role"));
        assert_eq!(role.read(), Ok(None));
        fs::create_dir(&role.0).unwrap();
        assert!(role.read().is_err() && role.remove().is_err());
    }
}
