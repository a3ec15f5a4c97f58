//! The access files that the server reads: the cluster's records, then the parameter `pg_hba`, then the administrator's.

use super::files::{read_config_file, setting_name};
use super::generated::{read_file, update_file};
use super::host::{Host, TOOL_TIMEOUT, run_tool};
use super::names::REPLICATION_ROLE;
use super::operation::{OperationResult, failed};
use super::spec::Spec;
use super::user_config::UserConfig;
use process::Job;
use std::io;
use std::path::{Path, PathBuf};

pub(super) const HBA_FILE: &str = "pg_hba.conf";
const IDENT_FILE: &str = "pg_ident.conf";

/// Finds the files that `hba_file` and `ident_file` name in the administrator's configuration, unless they are known.
pub(super) async fn locate_access_files(host: &mut Host) -> OperationResult<()> {
    if host.access_files.is_none() {
        let main = host.config_dir().join("postgresql.conf");
        let text = host.with_data_dir(move |_| read_config_file(&main)).await?;
        let (hba, ident) = tokio::join!(
            locate_file(host, &text, "hba_file", HBA_FILE),
            locate_file(host, &text, "ident_file", IDENT_FILE)
        );
        host.access_files = Some([hba?, ident?]);
    }
    Ok(())
}

/// A path that does not exist is ignored: the configuration of a clone may name the data directory of its origin.
async fn locate_file(
    host: &Host,
    main_text: &str,
    setting: &str,
    default_name: &str,
) -> OperationResult<PathBuf> {
    let default = host.config_dir().join(default_name);
    if !main_text.lines().map(setting_name).any(|name| name == setting || name.starts_with("include")) {
        return Ok(default);
    }
    let job = host.tool_job("postgres").arg("-D").arg(host.config_dir()).arg("-C").arg(setting);
    let job = job.arg("-c").arg(format!("data_directory={}", host.data_dir.display()));
    let job = Job { separate_stderr: true, working_dir: Some(host.data_dir.clone()), ..job };
    let path = match run_tool(&job, TOOL_TIMEOUT).await {
        Ok(output) => PathBuf::from(output.trim()),
        // The file has an invalid value, which `settings` may override.
        Err(error) if error.text.starts_with("postgres failed") => {
            let line = main_text.lines().rfind(|line| setting_name(line) == setting);
            line.and_then(|line| line.split('\'').nth(1))
                .map_or_else(|| default.clone(), |it| host.data_dir.join(it))
        }
        Err(error) => return Err(error),
    };
    host.with_data_dir(move |_| Ok(if optional_fs::may_exist(&path) { path } else { default })).await
}

/// Makes the relative paths in an access file absolute, because the server reads a copy in another directory. They
/// follow `include`, `include_if_exists`, `include_dir` or `@`.
fn resolve_includes(text: &str, dir: &Path) -> String {
    let resolve = |path: &str| format!("\"{}\"", dir.join(path.replace('"', "")).display());
    let resolve_line = |line: &str| {
        let (mut resolved, mut rest, mut is_include) = (String::new(), line, false);
        while !rest.is_empty() && !rest.starts_with('#') {
            let mut is_quoted = false;
            let is_separator = |c: char| {
                is_quoted ^= c == '"';
                !is_quoted && (c.is_ascii_whitespace() || c == ',' || c == '#')
            };
            let (token, after) =
                rest.split_at(rest.find(is_separator).unwrap_or(rest.len()).max(rest.ceil_char_boundary(1)));
            let is_first = resolved.trim().is_empty();
            match token.strip_prefix('@').filter(|path| !path.is_empty()) {
                _ if token.starts_with([' ', '\t', '\r', '\n', ',']) => resolved.push_str(token),
                _ if is_include => resolved.push_str(&resolve(token)),
                Some(path) => resolved.push_str(&format!("@{}", resolve(path))),
                None => resolved.push_str(token),
            }
            is_include |= is_first && matches!(token, "include" | "include_if_exists" | "include_dir");
            rest = after;
        }
        resolved + rest
    };
    text.split_inclusive('\n').map(resolve_line).collect()
}

/// Reads the administrator's `pg_hba.conf` and `pg_ident.conf` as the server's user. A missing file has no records.
pub(super) async fn read_access_files(host: &Host) -> OperationResult<[String; 2]> {
    let defaults = || [HBA_FILE, IDENT_FILE].map(|name| host.config_dir().join(name));
    let (paths, user) = (host.access_files.clone().unwrap_or_else(defaults), host.account.name.clone());
    let read = move |path: PathBuf| -> OperationResult<String> {
        let text = read_config_file(&path).map_err(|error| {
            let remedy = match error.kind() {
                io::ErrorKind::PermissionDenied => {
                    format!("; run `chown {user} {0}; chmod u+r {0}`", path.display())
                }
                _ => String::new(),
            };
            failed(format!("user `{user}` {error}{remedy}"))
        })?;
        Ok(resolve_includes(&text, path.parent().unwrap_or(&path)))
    };
    let [hba, ident] = host.with_data_dir(move |_| Ok(paths.map(read))).await?;
    Ok([hba?, ident?])
}

/// Writes `pg_hba.conf` and `pg_ident.conf`, and returns whether either has changed.
pub(super) async fn write_access_files(spec: &Spec, host: &Host, user: &UserConfig) -> OperationResult<bool> {
    let [base_hba, base_ident] = read_access_files(host).await?;
    let (name, records) = (&spec.user, user.access_rules().collect::<Vec<_>>().join("\n"));
    let hba = format!(
        "local postgres,replication \"{name}\" peer map=steadfast\n\
         local all {REPLICATION_ROLE} peer map=steadfast\n\
         host postgres,replication {REPLICATION_ROLE} all scram-sha-256\n{records}\n{base_hba}"
    );
    let ident = format!(
        "steadfast root \"{name}\"\nsteadfast \"{name}\" \"{name}\"\nsteadfast \"{name}\" {REPLICATION_ROLE}\n{base_ident}"
    );
    Ok(update_file(host, HBA_FILE, &hba)? | update_file(host, IDENT_FILE, &ident)?)
}

/// A digest of the generated `pg_hba.conf`. It does not cover included files.
pub(super) fn read_rules_digest(host: &Host) -> Option<String> {
    read_file(host, HBA_FILE).as_deref().map(digest_rules)
}

/// Ignores comments and spacing.
fn digest_rules(text: &str) -> String {
    let mut hasher = blake3::Hasher::new();
    for word in text.lines().filter_map(|line| line.split('#').next()).flat_map(str::split_whitespace) {
        hasher.update(word.as_bytes()).update(b" ");
    }
    hasher.finalize().to_hex()[..16].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_includes_of_access_files_are_resolved() {
        let resolve = |text| resolve_includes(text, Path::new("/etc/pg"));
        assert_eq!(
            resolve("include_dir hba.d # x\n include \"a b\"\n"),
            "include_dir \"/etc/pg/hba.d\" # x\n include \"/etc/pg/a b\"\n"
        );
        assert_eq!(
            resolve("host db,@dbs @/etc/users all md5"),
            "host db,@\"/etc/pg/dbs\" @\"/etc/users\" all md5"
        );
        let unchanged =
            "# @file\nhost include \"@x\" all ldap ldapsuffix=@example.net\r\nmäp /^(.*)@x$ \\1\n";
        assert_eq!(resolve(unchanged), unchanged);
    }

    #[test]
    fn digest_changes_only_with_the_rules() {
        let digest = digest_rules("host all all all md5\n");
        assert_eq!(digest_rules("# clients\n\nhost  all\tall all md5 # old"), digest);
        assert_ne!(digest_rules("host all all all reject\n"), digest);
    }
}
