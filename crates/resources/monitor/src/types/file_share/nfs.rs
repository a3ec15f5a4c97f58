//! NFS shares, each served by a dedicated NFS-Ganesha process.
//!
//! * **NFSv4 only**: it needs one port and no portmapper, and its locks survive a failover. Client state is kept in
//!   the recovery directory, on the same disk as the data. During its grace period, the next owner lets clients
//!   reclaim their state and grants it to no other client.
//! * **The server has the same identity on every node.** By default its scope and owner are derived from the host
//!   name, and an NFS 4.1 client does not reclaim its locks from a server with another scope (RFC 8881, 8.4.2.1).
//! * **Root is always squashed to `nobody`.** Any other user ID that a client sends is trusted (`sec=sys`), so only
//!   the listed clients are admitted.

use super::share::{Clients, Share};
use super::wire::send_request;
use process::Job;
use resource_api::{Failure, Outcome};
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

pub(super) const PROGRAMS: [&str; 2] = ["/usr/bin/ganesha.nfsd", "/usr/sbin/ganesha.nfsd"];

/// The first major version with a configurable recovery directory (`RecoveryRoot`). Older versions keep client state
/// on the node's local disk, where the next owner cannot find it, so clients would lose their locks in a failover.
const MAJOR_VERSION_MIN: u32 = 4;

/// Timeout for `ganesha.nfsd -v`, which takes a few milliseconds.
const VERSION_QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Time in seconds for which an idle client keeps its state. After a failover with clients, no file can be opened or
/// locked during the grace period, so Ganesha's defaults (60 s and 90 s) are too long.
pub(super) const LEASE_S: u64 = 20;

/// The user and group ID of `nobody` on every distribution. Ganesha's default is 4294967294.
const NOBODY: u32 = 65_534;

/// Checks that this version of Ganesha can store its state next to the data.
pub(super) async fn check_version(program: &Path) -> Result<(), Outcome> {
    let ended = process::run(&Job::new(program).arg("-v"), VERSION_QUERY_TIMEOUT).await;
    let version_output = ended.map_err(|error| Outcome::failed(Failure::Generic, error.to_string()))?.output;
    refuse_old_version(&version_output)
}

/// Checks version output such as `NFS-Ganesha Release = V4.3`. An unparsable version is assumed to be recent.
fn refuse_old_version(version_output: &str) -> Result<(), Outcome> {
    let version = version_output.split_once("Release = V").map_or("", |(_, version)| version.trim());
    let major =
        version.split(|c: char| !c.is_ascii_digit()).next().and_then(|major| major.parse::<u32>().ok());
    if major.is_none_or(|major| major >= MAJOR_VERSION_MIN) {
        return Ok(());
    }
    let text = format!(
        "this node has NFS-Ganesha {}, which cannot store client locks next to the data; install version 4 or \
         newer (available in Debian 12 and later)",
        version.lines().next().unwrap_or_default()
    );
    Err(Outcome::failed(Failure::NotInstalled, text))
}

/// Generates the Ganesha configuration. The values have been validated, so quoting them is sufficient.
pub(super) fn render_config(share: &Share, state: &Path, run: &Path, grace_s: u64) -> String {
    let clients: Vec<String> = share.clients.iter().map(format_clients).collect();
    let access = if share.read_only { "RO" } else { "RW" };
    // Clients treat servers with the same owner as one, so two shares on a node must differ in it.
    let identity = format!("steadfast/{}/{}", share.listen, share.name);
    let mut text = String::from("# Made anew at each start.\n");
    // Writing to a `String` cannot fail.
    let _ = write!(
        text,
        "NFS_CORE_PARAM {{\n  Protocols = 4;\n  Bind_addr = {};\n  NFS_Port = {};\n  Enable_NLM = false;\n  \
         Enable_RQUOTA = false;\n  Enable_UDP = false;\n}}\n",
        share.listen.ip(),
        share.listen.port()
    );
    let _ = write!(
        text,
        "NFSv4 {{\n  RecoveryBackend = fs;\n  RecoveryRoot = \"{}\";\n  Lease_Lifetime = {LEASE_S};\n  \
         Grace_Period = {grace_s};\n  Only_Numeric_Owners = true;\n  Server_Scope = \"{identity}\";\n  \
         Server_Owner = \"{identity}\";\n}}\n",
        state.display()
    );
    let _ = write!(text, "NFS_KRB5 {{\n  Active_krb5 = false;\n  CCacheDir = \"{}\";\n}}\n", run.display());
    let _ = write!(
        text,
        "EXPORT {{\n  Export_Id = 1;\n  Path = \"{}\";\n  Pseudo = \"/{}\";\n  Protocols = 4;\n  \
         Transports = TCP;\n  SecType = sys;\n  Squash = root;\n  Anonymous_uid = {NOBODY};\n  \
         Anonymous_gid = {NOBODY};\n  Access_Type = None;\n  \
         FSAL {{ Name = VFS; }}\n  CLIENT {{ Clients = {}; Protocols = 4; Access_Type = {access}; }}\n}}\n",
        share.path.display(),
        share.name,
        clients.join(", ")
    );
    text
}

/// Formats a client entry for Ganesha, which rejects a full-length prefix on a single address. It also rejects `::/0`,
/// which is replaced with the global, unique local and link-local unicast ranges.
fn format_clients(clients: &Clients) -> String {
    match (clients.address, clients.prefix_bits) {
        (IpAddr::V4(address), 32) => address.to_string(),
        (IpAddr::V6(address), 128) => address.to_string(),
        (IpAddr::V6(_), 0) => "2000::/3, fc00::/7, fe80::/10".to_owned(),
        _ => clients.to_string(),
    }
}

/// Whether Ganesha can parse the entry. It cannot parse networks with a three-digit prefix length.
pub(super) fn supports_clients(clients: &Clients) -> bool {
    clients.address.is_ipv4() || clients.prefix_bits == 128 || clients.prefix_bits < 100
}

/// Checks the server by calling the NULL procedure (RFC 5531) of the NFS program, version 4.
pub(super) async fn check_health(server: SocketAddr) -> Result<(), String> {
    const XID: u32 = 0x5f5a_4653;
    let (call, rpc_version, nfs, version, null) = (0, 2, 100_003, 4, 0);
    // Empty credentials and verifier: a flavour and a length each.
    let words: [u32; 10] = [XID, call, rpc_version, nfs, version, null, 0, 0, 0, 0];
    let body: Vec<u8> = words.into_iter().flat_map(u32::to_be_bytes).collect();
    // Record mark of the only fragment: its length, with the last-fragment bit set.
    let mark = 0x8000_0000 | u32::try_from(body.len()).unwrap_or(0);
    let response = send_request(server, &[&mark.to_be_bytes()[..], &body].concat(), 28).await?;
    let word =
        |at: usize| response[4 * at..].first_chunk().map_or(u32::MAX, |word| u32::from_be_bytes(*word));
    // After the record mark: XID, REPLY, MSG_ACCEPTED, the verifier (two words), SUCCESS.
    match (word(1), word(2), word(3), word(6)) {
        (XID, 1, 0, 0) => Ok(()),
        (XID, 1, ..) => Err(format!("{server} responds but does not serve NFSv4")),
        _ => Err(format!("the response from {server} is not valid NFS")),
    }
}

#[cfg(test)]
mod tests {
    use super::refuse_old_version;

    #[test]
    fn old_ganesha_is_rejected_with_its_version() {
        for version in ["V4.3", "V5.5.1", "V10", "unknown"] {
            refuse_old_version(&format!("NFS-Ganesha Release = {version}\n")).unwrap();
        }
        let refused = refuse_old_version("NFS-Ganesha Release = V3.4\nbuilt on x\n").unwrap_err().text;
        assert!(
            refused.contains("NFS-Ganesha 3.4, which") && refused.contains("version 4 or newer"),
            "{refused}"
        );
    }
}
