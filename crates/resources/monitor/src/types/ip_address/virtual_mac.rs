//! The macvlan interface that gives a virtual IP a MAC address of its own.
//!
//! Switches learn the location of a MAC address from any frame that has it as its source, so a node without a lease
//! must send none. The interface is therefore set up to send only ARP packets for its virtual IPs: it has no routes and
//! no IPv6. Its traffic passes through the parent interface, where the lease gate filters those packets.

use super::rtnetlink::RouteSocket;
use model::desired::VirtualMac;
use neighbours::interfaces::VIRTUAL_MAC_PREFIX;
use netlink::route::{Link, RTM_DELLINK, RTM_NEWLINK};
use netlink::{AttributeList, Message, NLM_F_CREATE, NLM_F_EXCL};
use nonpoison::Mutex;
use rustix::io::Errno;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;
use std::{fs, io};

const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_LINK: u16 = 5;
const IFLA_LINKINFO: u16 = 18;
const IFLA_INFO_KIND: u16 = 1;
const IFLA_INFO_DATA: u16 = 2;
const IFLA_MACVLAN_MODE: u16 = 1;
/// In private mode, a former owner would discard the broadcasts of the new one as its own.
const MACVLAN_MODE_BRIDGE: u32 = 4;
const IFF_UP: u32 = 1;

/// The kernel parameters of the interface: protocol, name and value.
const SETTINGS: [(&str, &str, &str); 5] = [
    ("ipv6", "disable_ipv6", "1"),
    // Each interface responds to ARP requests only for its own addresses.
    ("ipv4", "arp_ignore", "1"),
    ("ipv4", "proxy_arp", "0"),
    // Replies leave through the parent, so a strict reverse path check would fail. So would `arp_filter`.
    ("ipv4", "rp_filter", "2"),
    ("ipv4", "arp_filter", "0"),
];

const SYSCTL_DIR: &str = "/run/sysctl.d";

/// Serializes the changes of these interfaces, which the addresses of a group can share.
pub(super) fn lock() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock()
}

/// The name of the interface for `mac` on `parent`. Both do not fit into 15 bytes, so they are hashed with FNV-1a.
pub(super) fn interface_name(mac: VirtualMac, parent: &Link) -> String {
    let bytes = mac.0.into_iter().chain(parent.index.to_be_bytes());
    let hash = bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    format!("{VIRTUAL_MAC_PREFIX}{hash:08x}")
}

/// Creates the interface unless it exists, and brings it up.
pub(super) fn create(socket: &mut RouteSocket, mac: VirtualMac, parent: &Link) -> io::Result<Link> {
    let name = interface_name(mac, parent);
    let mode = AttributeList::default().with_bytes(IFLA_MACVLAN_MODE, &MACVLAN_MODE_BRIDGE.to_ne_bytes());
    let info =
        AttributeList::default().with_string(IFLA_INFO_KIND, "macvlan").with_nested(IFLA_INFO_DATA, &mode);
    let request = Message::new(RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, &link_header(0, 0))
        .with_string(IFLA_IFNAME, &name)
        .with_bytes(IFLA_ADDRESS, &mac.0)
        .with_bytes(IFLA_LINK, &parent.index.to_ne_bytes())
        .with_nested(IFLA_LINKINFO, &info);
    if let Err(error) = write_sysctl_file(&name) {
        tracing::warn!(name, %error, "cannot write to {SYSCTL_DIR}; udev may reconfigure the interface");
    }
    socket.request(&request, &[Errno::EXIST])?;
    configure(&name, &parent.name)?;
    let link = socket.links()?.into_iter().find(|link| link.name == name).ok_or(Errno::NODEV)?;
    socket.request(&Message::new(RTM_NEWLINK, 0, &link_header(link.index, IFF_UP)), &[])?;
    Ok(link)
}

/// Restores the MAC address of the interface if another program has changed it.
pub(super) fn restore_mac(socket: &mut RouteSocket, link: &Link, mac: VirtualMac) -> io::Result<()> {
    if link.mac == Some(mac.0) {
        return Ok(());
    }
    socket.request(
        &Message::new(RTM_NEWLINK, 0, &link_header(link.index, 0)).with_bytes(IFLA_ADDRESS, &mac.0),
        &[],
    )
}

/// Removes the interface. Succeeds if it no longer exists.
pub(super) fn remove(socket: &mut RouteSocket, link: &Link) -> io::Result<()> {
    socket.request(&Message::new(RTM_DELLINK, 0, &link_header(link.index, 0)), &[Errno::NODEV])?;
    // The file may not exist, and has no effect without the interface.
    let _ = fs::remove_file(sysctl_file(&link.name));
    Ok(())
}

/// Encodes `struct ifinfomsg` for a request that sets `flags` and leaves the other flags unchanged.
fn link_header(index: u32, flags: u32) -> Vec<u8> {
    [0, index, flags, flags].map(u32::to_ne_bytes).concat()
}

fn sysctl_file(name: &str) -> PathBuf {
    Path::new(SYSCTL_DIR).join(format!("90-steadfast-{name}.conf"))
}

/// udev runs `systemd-sysctl` for each new interface, and RHEL sets `rp_filter` to 1 with a glob pattern. A key with the
/// exact name takes precedence over all patterns (sysctl.d(5)).
fn write_sysctl_file(name: &str) -> io::Result<()> {
    let lines =
        SETTINGS.map(|(protocol, key, value)| format!("net.{protocol}.conf.{name}.{key} = {value}\n"));
    fs::create_dir_all(SYSCTL_DIR)?;
    fs::write(
        sysctl_file(name),
        format!("# Written by Steadfast for a virtual MAC address.\n{}", lines.concat()),
    )
}

/// Sets the kernel parameters of the interface and of its parent, or restores those that another program has changed.
pub(super) fn configure(name: &str, parent: &str) -> io::Result<()> {
    for (protocol, key, value) in SETTINGS {
        let path = format!("/proc/sys/net/{protocol}/conf/{name}/{key}");
        match fs::read_to_string(&path) {
            Ok(current) if current.trim() == value => {}
            // The kernel has no IPv6.
            Err(error) if error.kind() == io::ErrorKind::NotFound && protocol == "ipv6" => {}
            _ => fs::write(path, value)?,
        }
    }
    raise_setting(parent, "arp_ignore", 1)?;
    // The parent's ARP requests must not name the virtual IP as their sender.
    raise_setting(parent, "arp_announce", 2)
}

fn raise_setting(interface: &str, setting: &str, minimum: u8) -> io::Result<()> {
    let path = format!("/proc/sys/net/ipv4/conf/{interface}/{setting}");
    let is_sufficient = fs::read_to_string(&path)?.trim().parse::<u8>().is_ok_and(|value| value >= minimum);
    if is_sufficient { Ok(()) } else { fs::write(path, minimum.to_string()) }
}
