//! Asks systemd and the kernel what a running service does.

use crate::AdoptionError;
use observation::{ProcessScan, ServiceCgroups, sockets};
use resource_api::listener::Listener;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

const PROPERTIES: &str = "Id,LoadState,ActiveState,ControlGroup,ConsistsOf,TriggeredBy,ExecStart,Environment,\
                          EnvironmentFiles,WorkingDirectory,FragmentPath,DropInPaths";

/// The directories in `/etc` that many services share. Only single files in them belong to a service.
const SHARED_CONFIG_DIRS: [&str; 7] =
    ["default", "init.d", "pki", "ssl", "sysconfig", "systemd", "alternatives"];

/// A running service.
#[derive(Debug, Default)]
pub(super) struct Service {
    pub(super) unit: String,
    /// The unit that the administrator has named, if it only groups this one and others.
    pub(super) wrapper: Option<String>,
    /// The socket units that start it.
    pub(super) socket_units: Vec<String>,
    pub(super) listeners: BTreeSet<Listener>,
    pub(super) has_packet_socket: bool,
    pub(super) config_paths: BTreeSet<PathBuf>,
    pub(super) state_dirs: BTreeSet<PathBuf>,
}

/// The output of `systemctl show`.
struct UnitProperties(String);

impl UnitProperties {
    fn read(unit: &str) -> Result<Self, AdoptionError> {
        let failed = |why: String| {
            AdoptionError::new(format!("cannot ask systemd about {unit}"), why, "systemctl is-system-running")
        };
        let mut command = Command::new("systemctl");
        command.args(["show", "--property", PROPERTIES, "--", unit]).stdin(Stdio::null());
        let output = command.output().map_err(|error| failed(format!("systemctl: {error}")))?;
        match output.status.success() {
            true => Ok(Self(String::from_utf8_lossy(&output.stdout).into_owned())),
            false => Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
        }
    }

    /// A property such as `ExecStart` may have several lines.
    fn list_values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
    }

    fn value(&self, name: &str) -> &str {
        self.list_values(name).next().unwrap_or_default()
    }
}

/// Inspects a unit, or the running instances behind it if it is a wrapper.
pub(super) fn inspect_unit(name: &str) -> Result<Vec<Service>, AdoptionError> {
    let properties = UnitProperties::read(name)?;
    let unit = properties.value("Id");
    let refuse = |why: &str, next: &str| AdoptionError::new(format!("cannot adopt {name}"), why, next);
    if properties.list_values("Id").count() != 1 || properties.value("LoadState") == "not-found" {
        return Err(refuse("there is no unit of that name", "systemctl list-units --type service"));
    }
    if !unit.ends_with(".service") {
        return Err(refuse("it is not a service", "systemctl list-units --type service"));
    }
    let mut services = Vec::from_iter(inspect_running(&properties)?);
    if services.is_empty() {
        for part in properties.value("ConsistsOf").split_whitespace().filter(|it| it.ends_with(".service")) {
            let found = inspect_running(&UnitProperties::read(part)?)?;
            services.extend(found.map(|service| Service { wrapper: Some(unit.to_owned()), ..service }));
        }
    }
    match properties.value("ActiveState") {
        _ if !services.is_empty() => Ok(services),
        "active" => Err(refuse("it has no running process", &format!("systemctl status {unit}"))),
        _ => Err(refuse("it is not running", &format!("systemctl start {unit}"))),
    }
}

/// Returns `None` if the unit has no process.
fn inspect_running(properties: &UnitProperties) -> Result<Option<Service>, AdoptionError> {
    let (unit, cgroup) = (properties.value("Id"), properties.value("ControlGroup").trim_start_matches('/'));
    if cgroup.is_empty() {
        return Ok(None);
    }
    let observed = observe_cgroup(Path::new(CGROUP_ROOT).join(cgroup), properties);
    observed.map_err(|error| {
        let next = match error.kind() {
            io::ErrorKind::PermissionDenied => "run the command as root".to_owned(),
            _ => format!("systemctl status {unit}"),
        };
        AdoptionError::new(format!("cannot inspect the processes of {unit}"), error, next)
    })
}

fn observe_cgroup(cgroup: PathBuf, properties: &UnitProperties) -> io::Result<Option<Service>> {
    let cgroups = ServiceCgroups::read(vec![cgroup])?;
    let pids = cgroups.list_pids()?;
    let Some(first_pid) = pids.first() else { return Ok(None) };
    let (scan, unit) = (ProcessScan::read(&pids)?, properties.value("Id"));
    let arguments = optional_fs::kernel::read_text(format!("/proc/{first_pid}/cmdline"))?.unwrap_or_default();
    let settings = ["ExecStart", "Environment", "EnvironmentFiles", "WorkingDirectory"]
        .map(|name| properties.list_values(name));
    let mut config_paths = BTreeSet::new();
    let state_dirs = scan.find_state_dirs()?;
    let user = scan.find_unprivileged_user().and_then(process::find_local_user_name);
    let dir_names = state_dirs.iter().filter_map(|dir| dir.strip_prefix("/var/lib").ok()?.to_str());
    let names = Vec::from_iter(unit.split(['@', '.']).take(1).chain(dir_names).chain(user.as_deref()));
    for path in guess_config_paths(&names, settings.into_iter().flatten().chain([arguments.as_str()])) {
        config_paths.extend(optional_fs::is_present(&path)?.then_some(path));
    }
    // The unit and the drop-ins that an administrator has written exist only on this node.
    let unit_files =
        ["FragmentPath", "DropInPaths"].into_iter().flat_map(|name| properties.value(name).split(' '));
    config_paths
        .extend(unit_files.filter(|path| path.starts_with("/etc/systemd/system/")).map(PathBuf::from));
    let held = sockets::list_bound()?.into_iter().filter(|socket| scan.sockets.contains(&socket.inode));
    let triggers = properties.value("TriggeredBy").split_whitespace();
    Ok(Some(Service {
        unit: unit.to_owned(),
        wrapper: None,
        socket_units: triggers.filter(|it| it.ends_with(".socket")).map(str::to_owned).collect(),
        listeners: held.map(|socket| socket.listener).collect(),
        has_packet_socket: !scan.sockets.is_disjoint(&sockets::list_packet_sockets()?),
        config_paths,
        state_dirs,
    }))
}

/// The entries of `/etc` that the settings name, or that have one of the service's names. They need not exist.
fn guess_config_paths<'t>(names: &[&str], settings: impl Iterator<Item = &'t str>) -> BTreeSet<PathBuf> {
    let is_separator = |c: char| c.is_whitespace() || "\0=;:,\"'".contains(c);
    let named = settings.flat_map(|text| text.split(is_separator)).filter_map(|word| {
        let below = word
            .strip_prefix("/etc/")
            .filter(|below| !below.contains(['$', '*']) && !below.contains(".."))?;
        let entry = below.split('/').next().filter(|entry| !entry.is_empty())?;
        match SHARED_CONFIG_DIRS.contains(&entry) {
            true => Some(below).filter(|below| below.trim_end_matches('/') != entry),
            false => Some(entry),
        }
    });
    let usual = names.iter().filter(|name| !name.is_empty()).flat_map(|name| {
        [(*name).to_owned(), format!("{name}.conf"), format!("{name}.d"), format!("default/{name}")]
    });
    let usual = usual.filter(|entry| !SHARED_CONFIG_DIRS.contains(&entry.as_str()));
    named.map(str::to_owned).chain(usual).map(|entry| Path::new("/etc").join(entry)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configuration_is_the_directory_of_the_service_but_no_shared_one() {
        let settings = [
            "{ path=/usr/sbin/kea-dhcp4 ; argv[]=/usr/sbin/kea-dhcp4 -c /etc/kea/kea-dhcp4.conf }",
            "/etc/default/kea (ignore_errors=yes)",
            "kea\0--key=/etc/ssl/private/kea.key\0/etc/ssl/\0/etc/\0/etc/../root\0/etc/$NAME\0",
        ];
        let found = guess_config_paths(&["dhcp", ""], settings.into_iter());
        let expected =
            ["default/dhcp", "default/kea", "dhcp", "dhcp.conf", "dhcp.d", "kea", "ssl/private/kea.key"];
        assert_eq!(found, BTreeSet::from(expected.map(|entry| Path::new("/etc").join(entry))));
    }
}
