//! The credentials file of an object store. It has the lines `access_key = …`, `secret_key = …` and, for temporary
//! credentials, `session_token = …`.

use rustix::fs::{Mode, OFlags, open};
use rustix::process::geteuid;
use rusty_s3::Credentials;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The maximum size of the file.
const BYTES_MAX: u64 = 16 << 10;

/// Reads the credentials file. The error is a problem and a remedy; neither quotes the file's content.
pub(crate) fn read_credentials(path: &Path) -> Result<Credentials, (String, String)> {
    let file_name = path.display();
    let failed =
        |problem: String, remedy: String| (format!("the credentials file {file_name} {problem}"), remedy);
    let unreadable = |error: std::io::Error| {
        failed(format!("cannot be read ({error})"), format!("check it with `ls -l '{file_name}'`"))
    };
    // `NONBLOCK` prevents a hang if the path is a FIFO.
    let file = open(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty());
    let file = File::from(file.map_err(|errno| unreadable(errno.into()))?);
    let status = file.metadata().map_err(unreadable)?;
    if !status.is_file() {
        return Err(failed(
            "is not a regular file".to_owned(),
            format!("check it with `ls -l '{file_name}'`"),
        ));
    }
    let user = geteuid().as_raw();
    if status.uid() != user {
        let problem = format!("is owned by UID {}, but steadfast runs as UID {user}", status.uid());
        return Err(failed(problem, format!("run `chown {user} '{file_name}'`")));
    }
    if status.mode() & 0o077 != 0 {
        let problem = format!("is accessible to other users (mode {:o})", status.mode() & 0o7777);
        return Err(failed(problem, format!("run `chmod 600 '{file_name}'`")));
    }
    let mut text = String::new();
    file.take(BYTES_MAX + 1).read_to_string(&mut text).map_err(unreadable)?;
    let malformed =
        |problem| failed(problem, "use the lines `access_key = …` and `secret_key = …`".to_owned());
    if text.len() as u64 > BYTES_MAX {
        return Err(malformed(format!("is larger than {BYTES_MAX} bytes")));
    }
    parse_credentials(&text).map_err(malformed)
}

fn parse_credentials(text: &str) -> Result<Credentials, String> {
    let (mut access, mut secret, mut token) = (None, None, None);
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = line.split_once('=').unwrap_or_default();
        let key = match name.trim() {
            "access_key" => &mut access,
            "secret_key" => &mut secret,
            "session_token" => &mut token,
            _ => return Err(format!("has an unrecognised entry on line {number}")),
        };
        let value = value.trim();
        if value.is_empty() || !value.chars().all(|char| char.is_ascii_graphic()) {
            return Err(format!("has an empty or invalid value on line {number}"));
        }
        if key.replace(value).is_some() {
            return Err(format!("has a duplicate {} on line {number}", name.trim()));
        }
    }
    match (access, secret) {
        (Some(access), Some(secret)) => Ok(match token {
            Some(token) => Credentials::new_with_token(access, secret, token),
            None => Credentials::new(access, secret),
        }),
        (None, _) => Err("has no access_key".to_owned()),
        (_, None) => Err("has no secret_key".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn keys_are_parsed_and_comments_ignored() {
        let credentials =
            parse_credentials("# for votes\n\naccess_key = AKIA\n secret_key=a/b+c=\n").unwrap();
        assert_eq!((credentials.key(), credentials.secret()), ("AKIA", "a/b+c="));
    }

    #[test]
    fn malformed_file_is_rejected_without_quoting_its_content() {
        for (text, problem) in [
            ("", "no access_key"),
            ("access_key = a", "no secret_key"),
            ("access_key = hunter2\naccess_key = b", "duplicate access_key on line 2"),
            ("secret = hunter2", "unrecognised entry on line 1"),
            ("session_token = hunter2", "no access_key"),
            ("session_token = hunter2\nsession_token = b", "duplicate session_token"),
            ("hunter2", "unrecognised entry on line 1"),
            ("access_key = \nsecret_key = hunter2", "value on line 1"),
            ("access_key = a\nsecret_key = hunter2 hunter2", "value on line 2"),
        ] {
            let error = parse_credentials(text).unwrap_err();
            assert!(error.contains(problem) && !error.contains("hunter2"), "{text:?}: {error}");
        }
    }

    #[test]
    fn file_with_wrong_type_mode_or_size_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s3");
        let problem = |path: &Path| read_credentials(path).map(drop).unwrap_err();
        assert!(problem(&path).0.contains("cannot be read"));
        assert!(problem(dir.path()).0.contains("not a regular file"));
        std::fs::write(&path, "access_key = a\nsecret_key = b\n").unwrap();
        std::fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        let (text, remedy) = problem(&path);
        assert!(text.contains("mode 640") && remedy.contains("chmod 600"), "{text}; {remedy}");
        std::fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        assert!(read_credentials(&path).is_ok());
        std::fs::write(&path, "#".repeat(16 * 1024 + 1)).unwrap();
        assert!(problem(&path).0.contains("larger than 16384 bytes"));
    }

    #[test]
    #[ignore = "cargo xtask test"]
    fn file_of_another_user_is_rejected() {
        if !geteuid().is_root() {
            return lab::skip("file_of_another_user_is_rejected", "changing a file's owner requires root");
        }
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "access_key = a\nsecret_key = b\n").unwrap();
        assert!(read_credentials(file.path()).is_ok());
        std::os::unix::fs::chown(&file, Some(65534), None).unwrap();
        let (text, remedy) = read_credentials(file.path()).map(drop).unwrap_err();
        assert!(remedy.contains("chown 0"), "{text}; {remedy}");
    }
}
