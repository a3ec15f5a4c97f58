//! Determines whether SELinux keeps DRBD's handlers from connecting to this monitor.
//!
//! The kernel computes the answer from the loaded policy, so it does not matter which module grants the permission.

// needs-packages-full: secilc

use std::fs::{self, File};
use std::io::{Read as _, Write as _};

const SELINUXFS: &str = "/sys/fs/selinux";

/// The path of the program that the kernel runs for each handler, normally `drbdadm`.
const HELPER_PARAMETER: &str = "/sys/module/drbd/parameters/usermode_helper";

/// The flag in an access decision for a permissive domain, whose denials are only logged.
const PERMISSIVE_FLAG: u32 = 1;

/// Returns the denial and its remedy as a clause. `None` if there is none, or if the policy cannot be queried.
pub(super) fn find_problem() -> Option<String> {
    if access_selinuxfs("enforce", None)? != "1" {
        return None;
    }
    let mut label = [0; 256];
    let helper = fs::read_to_string(HELPER_PARAMETER).ok()?;
    let length = rustix::fs::getxattr(helper.trim(), "security.selinux", &mut label).ok()?;
    let own_context = fs::read("/proc/self/attr/current").ok()?;
    is_connection_denied(&to_text(label.get(..length)?), &to_text(&own_context), access_selinuxfs)?.then(
        || {
            "SELinux keeps DRBD's handlers from connecting to the cluster: run `semodule -i \
         /usr/share/steadfast/steadfast-drbd.cil`"
                .to_owned()
        },
    )
}

/// `access` is [`access_selinuxfs`].
fn is_connection_denied(
    helper_label: &str,
    own_context: &str,
    access: impl Fn(&str, Option<&str>) -> Option<String>,
) -> Option<bool> {
    let (kernel, process) = (access("initial_contexts/kernel", None)?, access("class/process/index", None)?);
    let handler = access("create", Some(&format!("{kernel} {helper_label} {process}")))?;
    // From another domain, the handler itself may make a further transition.
    if handler.split(':').nth(2) != Some("drbd_t") {
        return Some(false);
    }
    let class = access("class/unix_stream_socket/index", None)?;
    let number: u32 = access("class/unix_stream_socket/perms/connectto", None)?.parse().ok()?;
    let permission = 1_u32.checked_shl(number.checked_sub(1)?)?;
    // The fields are: allowed, decided, auditallow, auditdeny, sequence number, flags.
    let decision = access("access", Some(&format!("{handler} {own_context} {class} {permission:x}")))?;
    let field = |index| u32::from_str_radix(decision.split(' ').nth(index)?, 16).ok();
    Some(field(0)? & permission == 0 && field(5)? & PERMISSIVE_FLAG == 0)
}

/// Reads a file of selinuxfs. A `query` is written first, and the response is read from the same descriptor.
fn access_selinuxfs(name: &str, query: Option<&str>) -> Option<String> {
    let mut file =
        File::options().read(true).write(query.is_some()).open(format!("{SELINUXFS}/{name}")).ok()?;
    file.write_all(query.unwrap_or_default().as_bytes()).ok()?;
    let mut response = Vec::new();
    file.read_to_end(&mut response).ok()?;
    Some(to_text(&response))
}

fn to_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim_end_matches(['\0', '\n']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_enforced_denial_for_the_drbd_domain_is_a_problem() {
        for (domain, allowed, flags, expected) in [
            ("drbd_t", "0", "0", true),
            ("drbd_t", "ffdfffff", "0", true),
            ("drbd_t", "200000", "0", false),
            ("drbd_t", "0", "1", false),
            ("kernel_t", "0", "0", false),
        ] {
            let access = |name: &str, query: Option<&str>| {
                Some(match (name, query) {
                    ("initial_contexts/kernel", None) => "u:r:kernel_t:s0".to_owned(),
                    ("class/process/index", None) => "2".to_owned(),
                    ("class/unix_stream_socket/index", None) => "23".to_owned(),
                    ("class/unix_stream_socket/perms/connectto", None) => "22".to_owned(),
                    ("create", Some("u:r:kernel_t:s0 helper 2")) => format!("u:r:{domain}:s0"),
                    ("access", Some("u:r:drbd_t:s0 own 23 200000")) => {
                        format!("{allowed} ffffffff 0 ffffffff 7 {flags}")
                    }
                    _ => return None,
                })
            };
            assert_eq!(is_connection_denied("helper", "own", access), Some(expected), "{domain} {allowed}");
        }
    }

    /// A policy in which the kernel runs `drbdadm` in DRBD's domain. It lacks some types that the module names.
    const POLICY: &str = "(handleunknown allow) (mls false)
        (class process (transition dyntransition)) (class sock_file (getattr write))
        (class unix_stream_socket (listen connectto)) (classorder (process sock_file unix_stream_socket))
        (sensitivity s0) (sensitivityorder (s0)) (level low (s0)) (levelrange all (low low))
        (user u) (role r) (userrole u r) (userlevel u low) (userrange u all)
        (type kernel_t) (type drbd_t) (type drbd_exec_t) (type var_run_t) (type unconfined_service_t)
        (typeattribute types) (typeattributeset types (all)) (roletype r types)
        (sid kernel) (sid security) (sid unlabeled) (sidorder (kernel security unlabeled))
        (context base (u r kernel_t all)) (sidcontext kernel base) (sidcontext security base) (sidcontext unlabeled base)
        (allow kernel_t types (process (all))) (typetransition kernel_t drbd_exec_t process drbd_t)";

    #[test]
    #[ignore = "cargo xtask test --full"]
    fn kernel_denies_the_connection_until_the_policy_module_is_loaded() {
        let name = "kernel_denies_the_connection_until_the_policy_module_is_loaded";
        let Some(lab) = lab::own_kernels_or_skip(name, 1, 1) else { return };
        let sh = |script: &str, arguments: &[&str]| {
            let output =
                lab.hosts()[0].command("sh").args(["-ec", script, "sh"]).args(arguments).output().unwrap();
            assert!(output.status.success(), "{script} {arguments:?}: {output:?}");
            to_text(&output.stdout)
        };
        let access = |name: &str, query: Option<&str>| {
            let script = if query.is_some() { "exec 3<>$1; printf %s \"$2\" >&3; cat <&3" } else { "cat $1" };
            Some(sh(script, &[&format!("{SELINUXFS}/{name}"), query.unwrap_or_default()]))
        };
        let load = "cd /run; printf '%s\\n' \"$1\" \"$2\" >policy.cil; secilc -o policy policy.cil
            mountpoint -q $3 || mount -t selinuxfs none $3; dd if=policy of=$3/load bs=1M";
        let module = include_str!("../../../../../../packaging/steadfast-drbd.cil");
        for (module, is_denied) in [("", true), (module, false)] {
            sh(load, &[POLICY, module, SELINUXFS]);
            let found = is_connection_denied("u:r:drbd_exec_t", "u:r:unconfined_service_t", access);
            assert_eq!(found, Some(is_denied));
        }
    }
}
