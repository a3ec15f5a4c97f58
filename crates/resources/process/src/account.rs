//! Looks up the user and group ID of the user that a program runs as.
//!
//! `/etc/passwd` is read first, because it is always available. Users from a directory service are looked up with
//! `getent` in a separate process, because the C library's functions can hang indefinitely. Supplementary groups are
//! not used: a program gets only its user's primary group.

use crate::{Job, Termination, User, run};
use std::time::Duration;

/// A user of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The user name.
    pub name: String,
    /// The user ID and the ID of the primary group.
    pub ids: User,
    /// The home directory.
    pub home: String,
}

/// A user was not found.
#[derive(Debug, thiserror::Error)]
#[error("user `{0}` does not exist on this node; list the users with `getent passwd`")]
pub struct UnknownUser(String);

/// A directory service that takes longer to respond would slow down every start.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Looks up a user by name.
pub async fn lookup_account(name: &str) -> Result<Account, UnknownUser> {
    if let Some(found) = local_account(name) {
        return Ok(found);
    }
    let job = Job::new("/usr/bin/getent").arg("passwd").arg("--").arg(name);
    match run(&job, LOOKUP_TIMEOUT).await {
        Ok(ended) if ended.termination == Termination::Exited(0) => find_getent_entry(&ended.output, name),
        _ => None,
    }
    .ok_or_else(|| UnknownUser(name.to_owned()))
}

/// Looks up a user in `/etc/passwd` only.
pub fn local_account(name: &str) -> Option<Account> {
    find_passwd_entry(&std::fs::read_to_string("/etc/passwd").ok()?, name)
}

/// Looks up a user ID in `/etc/passwd` only.
pub fn find_local_user_name(uid: u32) -> Option<String> {
    let passwd = std::fs::read_to_string("/etc/passwd").ok()?;
    passwd
        .lines()
        .filter_map(parse_passwd_line)
        .find(|account| account.ids.uid == uid)
        .map(|account| account.name)
}

fn find_passwd_entry(passwd: &str, name: &str) -> Option<Account> {
    passwd.lines().filter_map(parse_passwd_line).find(|account| account.name == name)
}

/// A directory service returns the canonical name, which may differ in case or in the form of the domain. A number is
/// not a name, although `getent` accepts it as a user ID.
fn find_getent_entry(output: &str, name: &str) -> Option<Account> {
    let is_number = name.parse::<u64>().is_ok();
    output.lines().filter_map(parse_passwd_line).find(|account| !is_number || account.name == name)
}

fn parse_passwd_line(line: &str) -> Option<Account> {
    let mut fields = line.split(':');
    let name = fields.next()?.to_owned();
    let (uid, gid) = (fields.nth(1)?.parse().ok()?, fields.next()?.parse().ok()?);
    let home = fields.nth(1).filter(|home| !home.is_empty()).unwrap_or("/").to_owned();
    Some(Account { name, ids: User { uid, gid }, home })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_passwd_entry_and_ignores_malformed_lines() {
        let passwd = "rootx:x:1:1::/:/bin/sh\nroot:x:0:0:root:/root:/bin/sh\nodd:x:7:8\nbad:x:y:0:::\n\n";
        let root = find_passwd_entry(passwd, "root").unwrap();
        assert_eq!((root.ids, root.home.as_str()), (User { uid: 0, gid: 0 }, "/root"));
        assert_eq!(find_passwd_entry(passwd, "odd").unwrap().home, "/");
        for none in ["bad", "nobody-here", "", "x"] {
            assert!(find_passwd_entry(passwd, none).is_none(), "{none}");
        }
    }

    #[test]
    fn directory_user_is_accepted_under_its_canonical_name() {
        let output = "a warning\nshop@example.org:*:1601:1600:Shop:/home/shop:/bin/sh\n";
        for name in ["Shop@EXAMPLE.ORG", "EXAMPLE\\shop"] {
            let account = find_getent_entry(output, name).unwrap();
            assert_eq!((account.name.as_str(), account.ids.uid), ("shop@example.org", 1601));
        }
        assert_eq!(find_getent_entry(output, "1601"), None);
    }
}
