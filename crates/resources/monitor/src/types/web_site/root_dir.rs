//! Checks that the root directory of a site exists, that the nginx workers can enter it, and that it has the page
//! that health checks request.

use crate::types::process::access::{AccessUser, find_inaccessible_dir, test_path};
use resource_api::{Failure, Outcome};
use std::path::Path;

/// Checks that `root` is a directory and, if a user and group are given, that this user can enter it.
pub(super) async fn check_accessible(root: &Path, user: Option<(&str, &str)>) -> Result<(), Outcome> {
    let node_error = |text| Outcome::failed(Failure::Arguments, text);
    if !test_path("-d", root, AccessUser::Root).await? {
        return Err(node_error(format!(
            "`root`: {} is not a directory on this node; create it, or make the site depend on the disk that \
             contains it",
            root.display()
        )));
    }
    // nginx gives its workers all supplementary groups of their user.
    let Some((name, group)) = user else { return Ok(()) };
    let Some(inaccessible) = find_inaccessible_dir(root, AccessUser::WithAllGroups(name, group)).await?
    else {
        return Ok(());
    };
    let inaccessible = inaccessible.display();
    Err(node_error(format!(
        "`root`: nginx runs as user `{name}`, who cannot enter {inaccessible}; allow all users with \
         `chmod o+x {inaccessible}`, or only that user with `setfacl -m u:{name}:x {inaccessible}`"
    )))
}

/// Checks that nginx has a file to serve for `health_path`. A path that nginx would decode first is not checked.
pub(super) async fn check_health_page(root: &str, health_path: &str) -> Result<(), Outcome> {
    if health_path.contains(['%', '?', '#']) {
        return Ok(());
    }
    let path = format!("{}{health_path}", root.trim_end_matches('/'));
    let names: &[&str] = if path.ends_with('/') { &["index.html", "index.htm"] } else { &[""] };
    for name in names {
        if test_path("-e", Path::new(&format!("{path}{name}")), AccessUser::Root).await? {
            return Ok(());
        }
    }
    let text = format!(
        "{path}{} does not exist on this node, so the health check would fail; correct `root` or `health_path`",
        names[0]
    );
    Err(Outcome::failed(Failure::Arguments, text))
}
