//! The names of systemd units, and the meaning of their states for a cluster.

use resource_api::{Failure, Outcome};

/// The supported unit types. Slices and scopes only group other processes, and device units cannot be started or
/// stopped.
const SUPPORTED_UNIT_TYPES: [&str; 6] = ["service", "socket", "timer", "path", "mount", "target"];

/// The maximum length of a unit name in systemd.
const NAME_MAX: usize = 255;

/// Returns the full unit name: `nginx` means `nginx.service`.
pub(super) fn full_name(given: &str) -> Result<String, String> {
    let is_valid_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-' | '@' | '\\');
    if given.is_empty() || !given.chars().all(is_valid_char) {
        return Err("a unit name may contain only letters, digits and `_.-@`".to_owned());
    }
    let (stem, kind) = given.rsplit_once('.').unwrap_or((given, ""));
    let full = match kind {
        kind if SUPPORTED_UNIT_TYPES.contains(&kind) => given.to_owned(),
        "slice" | "scope" | "device" | "swap" | "automount" => {
            return Err(format!(
                "{kind} units are not supported; use one of {}",
                SUPPORTED_UNIT_TYPES.join(", ")
            ));
        }
        _ => format!("{given}.service"),
    };
    if full.len() > NAME_MAX {
        return Err(format!("a unit name may have at most {NAME_MAX} characters"));
    }
    if stem.ends_with('@') || given.ends_with('@') {
        return Err(format!("`{full}` is a template; specify an instance, such as `{stem}1`"));
    }
    Ok(full)
}

/// Returns the D-Bus interface with the type-specific properties of the unit.
pub(super) fn type_interface(name: &str) -> String {
    let kind = name.rsplit_once('.').map_or("service", |(_, kind)| kind);
    let (first, rest) = kind.split_at(1);
    format!("org.freedesktop.systemd1.{}{rest}", first.to_uppercase())
}

/// The state of a unit, as reported by systemd.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct UnitState {
    pub(super) unit: String,
    pub(super) load: String,
    pub(super) active: String,
    pub(super) sub: String,
    /// The type of the pending job, such as `stop` or `restart`; empty if there is none.
    pub(super) job: String,
    /// The `Result` property: the cause of the failure, or `success`.
    pub(super) result: String,
    /// The exit code or signal of its main process.
    pub(super) status: i32,
}

impl UnitState {
    /// Whether the unit is active.
    pub(super) fn is_running(&self) -> bool {
        matches!(self.active.as_str(), "active" | "reloading" | "refreshing")
    }

    /// Whether the unit is in a transitional state.
    ///
    /// Waiting for an automatic restart does not count, because that can take hours (`RestartSec=`).
    pub(super) fn is_transitioning(&self) -> bool {
        !self.sub.starts_with("auto-restart")
            && matches!(self.active.as_str(), "activating" | "deactivating" | "maintenance")
    }

    /// Whether the unit is down because of a restart job, which becomes a start job once the unit has stopped.
    pub(super) fn is_restarting(&self) -> bool {
        !self.is_running()
            && !self.sub.starts_with("auto-restart")
            && matches!(self.job.as_str(), "restart" | "start")
    }

    /// Whether the unit is stopped and will not restart by itself or because of a pending job.
    pub(super) fn is_stopped(&self) -> bool {
        !self.is_restarting() && matches!(self.active.as_str(), "inactive" | "failed")
    }

    /// Returns a failure if the unit file is missing, masked or invalid.
    pub(super) fn load_failure(&self) -> Option<Outcome> {
        let unit = &self.unit;
        let (failure, why) = match self.load.as_str() {
            "loaded" | "merged" | "stub" | "" => return None,
            "not-found" => (
                Failure::NotInstalled,
                format!("unit {unit} does not exist on this node; install its package"),
            ),
            "masked" => (Failure::Arguments, format!("{unit} is masked; run `systemctl unmask {unit}`")),
            load => (
                Failure::Arguments,
                format!("{unit} is not loaded ({load}); run `systemd-analyze verify {unit}`"),
            ),
        };
        Some(Outcome::failed(failure, why))
    }

    /// Returns the health check outcome for a unit that should be running.
    pub(super) fn health_outcome(&self) -> Outcome {
        match self.active.as_str() {
            _ if self.is_running() => Outcome::running(),
            "inactive" => Outcome { text: self.describe(), ..Outcome::not_running() },
            _ => Outcome::failed(Failure::Generic, self.describe()),
        }
    }

    /// Returns the probe outcome for a settled unit. A failed unit counts as not running.
    pub(super) fn probe_outcome(&self) -> Outcome {
        match self.active.as_str() {
            _ if self.is_running() => Outcome::running(),
            "failed" => Outcome { text: self.describe(), ..Outcome::not_running() },
            _ => Outcome::not_running(),
        }
    }

    /// Describes the state, with the command that shows the unit's log.
    pub(super) fn describe(&self) -> String {
        let Self { unit, active, sub, .. } = self;
        let why = self.describe_failure().map_or_else(String::new, |cause| format!(": {cause}"));
        format!("{unit} is {active} ({sub}){why}{}", self.advice())
    }

    /// The cause for which the last run has failed, if it has.
    pub(super) fn describe_failure(&self) -> Option<String> {
        let status = self.status;
        Some(match self.result.as_str() {
            "" | "success" => return None,
            // A command such as `ExecStartPre=` has failed.
            "exit-code" if status == 0 => "one of its commands failed".to_owned(),
            "exit-code" => format!("its main process exited with code {status}"),
            "signal" | "core-dump" => format!("its main process was killed by signal {status}"),
            result => result.to_owned(),
        })
    }

    /// The end of [`Self::describe`].
    pub(super) fn advice(&self) -> String {
        let restart_note = match self.sub.as_str() {
            "auto-restart" => "; systemd will restart it automatically (Restart=)",
            _ => "",
        };
        format!("{restart_note}; see `journalctl -u {}`", self.unit)
    }
}

/// Describes the problem of a oneshot unit that only groups instances of the template of its own name, as Debian's
/// `postfix.service` does. `parts` is its `ConsistsOf` property.
pub(super) fn describe_wrapper(unit: &str, parts: &[String]) -> Option<String> {
    let template = format!("{}@", unit.strip_suffix(".service")?);
    let instance =
        parts.iter().filter(|part| part.starts_with(&template) && part.ends_with(".service")).min()?;
    Some(format!(
        "{unit} is only a wrapper, so the cluster neither checks its server nor keeps it on one node; use \
         `type = \"systemd:{instance}\"`"
    ))
}

/// Describes what else can start the unit besides the cluster, and how to disable that. Empty if nothing can.
///
/// `file_state` is the `UnitFileState` property, `triggers` are the sockets, timers and paths that activate the unit,
/// and `dependents` are the units that want or require it. The dependents of an enabled unit are not listed, because
/// disabling it removes them.
pub(super) fn describe_other_activators(
    unit: &str,
    file_state: &str,
    triggers: &[String],
    dependents: &[String],
) -> String {
    let mut warnings = Vec::new();
    if file_state.starts_with("enabled") {
        warnings.push(format!("{unit} is enabled and starts at boot; run `systemctl disable {unit}`"));
    } else if !dependents.is_empty() {
        let dependents = dependents.join(" ");
        warnings.push(format!(
            "{unit} is also started with {dependents}; see `systemctl list-dependencies --reverse {unit}`"
        ));
    }
    if !triggers.is_empty() {
        let triggers = triggers.join(" ");
        warnings
            .push(format!("{unit} is also started by {triggers}; run `systemctl disable --now {triggers}`"));
    }
    warnings.join(". ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_or_rejected() {
        assert_eq!(full_name("nginx").as_deref(), Ok("nginx.service"));
        assert_eq!(full_name("a.b").as_deref(), Ok("a.b.service"));
        assert_eq!(full_name("getty@tty1").as_deref(), Ok("getty@tty1.service"));
        assert_eq!(full_name("x.socket").as_deref(), Ok("x.socket"));
        let long = "a".repeat(256);
        for bad in ["", "a b", "a;b", "a\nb", "../x", "x.slice", "x@.service", "x@", long.as_str()] {
            assert!(full_name(bad).is_err(), "{bad:?}");
        }
        assert_eq!(type_interface("x.socket"), "org.freedesktop.systemd1.Socket");
    }

    #[test]
    fn other_activators_are_reported_with_disable_command() {
        let many = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let describe = |file_state, triggers: &[&str], dependents: &[&str]| {
            describe_other_activators("x.service", file_state, &many(triggers), &many(dependents))
        };
        assert_eq!(describe("disabled", &[], &[]), "");
        let enabled = describe("enabled-runtime", &[], &["multi-user.target"]);
        assert_eq!(enabled, "x.service is enabled and starts at boot; run `systemctl disable x.service`");
        let pulled = describe("static", &["x.socket", "x.timer"], &["y.service"]);
        let parts =
            ["started with y.service", "started by x.socket x.timer", "disable --now x.socket x.timer"];
        assert!(parts.iter().all(|part| pulled.contains(part)), "{pulled}");
    }

    #[test]
    fn only_instances_of_its_own_template_make_a_unit_a_wrapper() {
        let describe = |unit, part: &str| describe_wrapper(unit, &[part.to_owned()]);
        assert!(
            describe("postfix.service", "postfix@-.service").unwrap().contains("systemd:postfix@-.service")
        );
        assert_eq!(describe("nfs-server.service", "rpc-svcgssd.service"), None);
        assert_eq!(describe("postgresql.service", "postgresql@15-main.timer"), None);
    }

    /// A stop that ignored the job would report success, and systemd would then start the unit.
    #[test]
    fn unit_with_a_pending_start_job_is_not_stopped() {
        let stopped = UnitState { active: "inactive".to_owned(), ..UnitState::default() };
        assert!(stopped.is_stopped() && !stopped.is_restarting());
        let queued = UnitState { job: "start".to_owned(), ..stopped };
        assert!(!queued.is_stopped() && queued.is_restarting());
    }

    #[test]
    fn auto_restarting_unit_is_not_running_and_reports_cause() {
        let state = UnitState {
            unit: "x.service".to_owned(),
            load: "loaded".to_owned(),
            active: "activating".to_owned(),
            sub: "auto-restart".to_owned(),
            job: "restart".to_owned(),
            result: "signal".to_owned(),
            status: 9,
        };
        assert!(!state.is_transitioning() && !state.is_stopped() && !state.health_outcome().is_success());
        assert!(!state.is_restarting(), "`Restart=` follows a failure");
        let text = state.health_outcome().text;
        assert!(["signal 9", "Restart=", "journalctl"].iter().all(|part| text.contains(part)), "{text}");
        let failed = UnitState { active: "failed".to_owned(), ..state };
        assert_eq!(failed.probe_outcome().verdict, Outcome::not_running().verdict);
    }
}
