//! A systemd of its own for the copy, which gives a unit its exact meaning and starts only the units that it depends on.

use crate::error::{Context as _, DrillError};
use crate::messages::RUN_DIR;
use resource_api::drill::{DrillPlan, DrillStep};
use std::fs;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

/// The drill's own units, which take precedence over those of the node.
const UNIT_DIR: &str = "/run/steadfast-drill/units";

/// The search path of systemd, if `SYSTEMD_UNIT_PATH` does not replace it. The copy runs no generators, so the output
/// of the node's is included.
const DEFAULT_UNIT_PATH: &str = "/etc/systemd/system.control:/run/systemd/system.control:\
    /run/steadfast-drill/generator.early:/etc/systemd/system:/etc/systemd/system.attached:/run/systemd/system:\
    /run/systemd/system.attached:/run/steadfast-drill/generator:/usr/local/lib/systemd/system:/lib/systemd/system:\
    /usr/lib/systemd/system:/run/steadfast-drill/generator.late";

/// The output directories of generators, in `/run/systemd`. The copy's systemd would empty them.
const GENERATOR_DIRS: [&str; 3] = ["generator.early", "generator", "generator.late"];

/// The targets that the node has already reached. They are empty in the copy.
const TARGETS: [&str; 13] = [
    "steadfast-drill",
    "sysinit",
    "basic",
    "sockets",
    "multi-user",
    "local-fs",
    "remote-fs",
    "network",
    "network-online",
    "nss-lookup",
    "nss-user-lookup",
    "time-sync",
    "resource-agents-deps",
];

/// Settings that need privileges over the node. Without this drop-in, systemd would refuse to start the unit.
const DROP_IN: &str = "[Service]\nNice=\nCPUSchedulingPolicy=\nIOSchedulingClass=\nOOMScoreAdjust=\n";

pub(crate) fn is_needed(plan: &DrillPlan) -> bool {
    plan.steps
        .iter()
        .any(|step| matches!(step, DrillStep::Resource { instance, .. } if instance.kind.unit().is_some()))
}

/// Call this before the node's `/proc` is left.
pub(super) fn unit_path_of_node() -> String {
    let environment = fs::read("/proc/1/environ").unwrap_or_default();
    let environment = String::from_utf8_lossy(&environment);
    match environment.split('\0').find_map(|entry| entry.strip_prefix("SYSTEMD_UNIT_PATH=")) {
        Some(path) if path.ends_with(':') => format!("{path}{DEFAULT_UNIT_PATH}"),
        Some(path) => path.to_owned(),
        None => DEFAULT_UNIT_PATH.to_owned(),
    }
}

pub(super) fn prepare(unit_path: &str) -> Result<(), DrillError> {
    let write_units = || -> io::Result<()> {
        let own = Path::new(UNIT_DIR);
        fs::create_dir_all(own.join("service.d"))?;
        fs::write(own.join("service.d/zz-steadfast-drill.conf"), DROP_IN)?;
        for target in TARGETS {
            fs::write(own.join(format!("{target}.target")), "[Unit]\nDefaultDependencies=no\n")?;
            for (dir, kind) in unit_path.split(':').flat_map(|dir| [(dir, "wants"), (dir, "requires")]) {
                match fs::remove_dir_all(Path::new(dir).join(format!("{target}.target.{kind}"))) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        keep_generated_services(Path::new("/run/systemd"), Path::new(RUN_DIR))
    };
    write_units().context("write the units of the copy")
}

/// Keeps the generated services, and their drop-ins and dependencies. The other generated units mount file systems and
/// activate devices.
fn keep_generated_services(systemd_dir: &Path, run_dir: &Path) -> io::Result<()> {
    for dir in GENERATOR_DIRS {
        let kept = run_dir.join(dir);
        fs::create_dir_all(&kept)?;
        for entry in optional_fs::list_dir(systemd_dir.join(dir))? {
            let name = entry.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if ["", ".d", ".wants", ".requires"].iter().any(|end| name.ends_with(&format!(".service{end}"))) {
                fs::rename(&entry, kept.join(name))?;
            }
        }
    }
    Ok(())
}

/// Replaces this process. Returns only on failure.
pub(super) fn execute(unit_path: &str) -> io::Error {
    let merged = Path::new("/usr/lib/systemd/systemd");
    Command::new(if merged.exists() { merged } else { Path::new("/lib/systemd/systemd") })
        .args(["--system", "--unit=steadfast-drill.target", "--log-target=null", "--show-status=0"])
        .env_clear()
        .env("container", "steadfast-drill")
        .env("SYSTEMD_UNIT_PATH", format!("{UNIT_DIR}:{unit_path}"))
        .env("SYSTEMD_GENERATOR_PATH", format!("{UNIT_DIR}/none"))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .exec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_services_are_kept_with_their_drop_ins_and_dependencies() {
        let (node, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let kept = [
            "generator/a.service",
            "generator.early/a.service.d/x.conf",
            "generator.late/a.service.wants/b.service",
        ];
        let omitted = ["generator/srv.mount", "generator/local-fs.target.requires/srv.mount"];
        for path in kept.iter().chain(&omitted).map(|name| node.path().join(name)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        keep_generated_services(node.path(), copy.path()).unwrap();
        assert_eq!(kept.map(|name| copy.path().join(name).exists()), [true; 3]);
        assert_eq!(omitted.map(|name| copy.path().join(name).exists()), [false; 2]);
        let position = |dir: &str| DEFAULT_UNIT_PATH.split(':').position(|it| it == dir).unwrap();
        let [early, normal, late] = GENERATOR_DIRS.map(|dir| position(&format!("{RUN_DIR}/{dir}")));
        assert!(
            [early, position("/etc/systemd/system"), normal, position("/lib/systemd/system"), late]
                .is_sorted()
        );
    }
}
