//! SMB shares, each served by a dedicated smbd.
//!
//! * **Each share has its own user database**: `passdb.tdb`, stored with the data. Users are added with
//!   `smbpasswd -c STATE/smb.conf -a USER` on the node that owns the share. Other users and guests have no access.
//!   The users must have the same IDs on every node.
//! * **SMB 3 with mandatory signing**: earlier dialects support neither encryption nor protection against downgrade
//!   attacks. Windows has supported SMB 3 since 2012.
//! * Persistent state (passwords, the server's SID) is on the share's disk. Locks and caches belong to the running
//!   process and are in the monitor's runtime directory. The server name is the same on every node, because the SID
//!   and the users depend on it.

use super::share::Share;
use super::wire::send_request;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;

pub(super) const PROGRAMS: [&str; 2] = ["/usr/sbin/smbd", "/usr/local/samba/sbin/smbd"];

/// Samba's configuration checker.
pub(super) const TESTPARM: &str = "/usr/bin/testparm";

/// Subdirectories of the state directory, for data that must survive a failover.
pub(super) const STATE_DIRS: [&str; 2] = ["private", "state"];

/// Subdirectories of the runtime directory, for data that must not survive a failover.
pub(super) const RUN_DIRS: [&str; 4] = ["lock", "cache", "pid", "rpc"];

/// The longest socket path below the state directory. smbd creates one socket per process, named after its PID.
pub(super) const LONGEST_SOCKET: &str = "private/msg.sock/4194304";

/// Generates `smb.conf`. The values have been validated and need no quoting.
pub(super) fn render_config(share: &Share, state: &Path, run: &Path) -> String {
    let mut text = String::from("# Made anew at each start.\n[global]\n");
    // Writing to a `String` cannot fail.
    let mut set = |name: &str, value: &str| {
        let _ = writeln!(text, "  {name} = {value}");
    };
    let subpath = |dir: &Path, name: &str| dir.join(name).display().to_string();
    let own = share.listen.ip().to_string();
    set("server role", "standalone server");
    set("netbios name", "STEADFAST");
    set("disable netbios", "yes");
    set("smb ports", &share.listen.port().to_string());
    if !share.listen.ip().is_unspecified() {
        set("interfaces", &own);
        set("bind interfaces only", "yes");
    }
    set("private dir", &subpath(state, "private"));
    set("state directory", &subpath(state, "state"));
    set("passdb backend", &format!("tdbsam:{}", subpath(state, "passdb.tdb")));
    set("lock directory", &subpath(run, "lock"));
    set("cache directory", &subpath(run, "cache"));
    set("pid directory", &subpath(run, "pid"));
    set("ncalrpc dir", &subpath(run, "rpc"));
    // Plain "SMB3" would mean the newest dialect, 3.1.1.
    set("server min protocol", "SMB3_00");
    set("server signing", "mandatory");
    set("map to guest", "never");
    // Disable printing and user-defined shares.
    set("load printers", "no");
    set("printing", "bsd");
    set("printcap name", "/dev/null");
    set("disable spoolss", "yes");
    set("usershare path", "");
    set("rpc start on demand helpers", "no");
    let clients: Vec<String> = share.clients.iter().map(ToString::to_string).collect();
    // Health checks connect from the node's own address.
    let check_source = super::super::server::connect_address(share.listen).ip();
    set("hosts allow", &format!("{} {check_source}", clients.join(" ")));
    set("hosts deny", "ALL");
    let _ = writeln!(text, "[{}]\n  path = {}", share.name, share.path.display());
    let _ = writeln!(text, "  read only = {}", if share.read_only { "yes" } else { "no" });
    text
}

/// Checks the server with a NEGOTIATE request ([MS-SMB2] 2.2.3), which needs no authentication.
pub(super) async fn check_health(server: SocketAddr) -> Result<(), String> {
    // Header: ProtocolId, StructureSize and CreditRequest. The NEGOTIATE command code is 0.
    let mut message = vec![0_u8; 64 + 36];
    message[..4].copy_from_slice(b"\xfeSMB");
    message[4..6].copy_from_slice(&64_u16.to_le_bytes());
    message[14..16].copy_from_slice(&1_u16.to_le_bytes());
    // NEGOTIATE: StructureSize, DialectCount = 1, SecurityMode = SIGNING_ENABLED.
    message[64..66].copy_from_slice(&36_u16.to_le_bytes());
    message[66..68].copy_from_slice(&1_u16.to_le_bytes());
    message[68..70].copy_from_slice(&1_u16.to_le_bytes());
    // SMB 3.0, a dialect that needs no negotiate contexts.
    message.extend(0x0300_u16.to_le_bytes());
    let length = u32::try_from(message.len()).unwrap_or(0).to_be_bytes();
    let response = send_request(server, &[&length[..], &message].concat(), 4 + 64).await?;
    match (&response[4..8], &response[12..16]) {
        (b"\xfeSMB", [0, 0, 0, 0]) => Ok(()),
        (b"\xfeSMB", status) => {
            let status = u32::from_le_bytes([status[0], status[1], status[2], status[3]]);
            Err(format!("{server} rejected the SMB 3 negotiation (status {status:#010x})"))
        }
        _ => Err(format!("the response from {server} is not valid SMB")),
    }
}
