//! Checks a user's access to a file or directory by running `test` as that user.
//!
//! File modes alone are not sufficient with access control lists or an inaccessible parent directory. A child process
//! can also block on a failed disk, which the monitor must not do.

use process::{Job, Termination, run};
use resource_api::{Failure, Outcome};
use std::path::Path;
use std::time::Duration;

/// `test` reads no file content, so only a failed disk takes longer.
const ACCESS_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a program as another user. Part of `util-linux`, which every distribution has.
const SETPRIV: &str = "/usr/bin/setpriv";

/// The user whose access is checked.
#[derive(Debug, Clone, Copy)]
pub(in crate::types) enum AccessUser<'a> {
    /// The monitor's own user, normally root.
    Root,
    /// A user and primary group, each by name or ID, with the user's supplementary groups.
    WithAllGroups(&'a str, &'a str),
    /// A user and primary group, without supplementary groups.
    WithPrimaryGroup(&'a str, &'a str),
}

/// Runs `test` with an operator such as `-d` or `-x` on `path`. Returns `true` if the check itself cannot be run; the
/// actual use of the path then reveals any problem.
pub(in crate::types) async fn test_path(
    operator: &str,
    path: &Path,
    access_user: AccessUser<'_>,
) -> Result<bool, Outcome> {
    let as_user = |user: &str, group: &str, groups: &str| {
        let job = Job::new(SETPRIV).arg(format!("--reuid={user}")).arg(format!("--regid={group}"));
        job.arg(groups).arg("/usr/bin/test")
    };
    let job = match access_user {
        AccessUser::Root => Job::new("/usr/bin/test"),
        AccessUser::WithAllGroups(user, group) => as_user(user, group, "--init-groups"),
        AccessUser::WithPrimaryGroup(user, group) => as_user(user, group, "--clear-groups"),
    };
    match run(&job.arg(operator).arg(path), ACCESS_CHECK_TIMEOUT).await {
        Ok(ended) if ended.termination == Termination::Exited(1) && ended.output.is_empty() => Ok(false),
        Ok(ended) if ended.termination == Termination::TimedOut => {
            let text = format!("access to {} timed out; the underlying disk may have failed", path.display());
            Err(Outcome::failed(Failure::Generic, text))
        }
        _ => Ok(true),
    }
}

/// Returns the topmost directory on the path to `dir`, including `dir` itself, that the user cannot enter.
pub(in crate::types) async fn find_inaccessible_dir<'p>(
    dir: &'p Path,
    access_user: AccessUser<'_>,
) -> Result<Option<&'p Path>, Outcome> {
    if test_path("-x", dir, access_user).await? {
        return Ok(None);
    }
    let mut inaccessible = dir;
    for ancestor in dir.ancestors() {
        if !test_path("-x", ancestor, access_user).await? {
            inaccessible = ancestor;
        }
    }
    Ok(Some(inaccessible))
}
