//! Finds the static addresses in the files of ifupdown, systemd-networkd, NetworkManager and wicked. Netplan and
//! cloud-init generate files for one of these.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// A larger file is not a network configuration.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The place where an address is configured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Source {
    pub(super) file: PathBuf,
    /// The address is configured for the loopback interface.
    pub(super) is_loopback: bool,
}

pub(super) type StaticAddresses = BTreeMap<IpAddr, Source>;

/// Returns the addresses in the text of a file, each with whether it is on the loopback interface.
type Parser = fn(&str) -> Vec<(IpAddr, bool)>;

/// Selects files by name.
type NameFilter = fn(&str) -> bool;

/// The directories below the root, the names of the files that are in effect there, and their format.
const LOCATIONS: [(&str, NameFilter, Parser); 8] = [
    ("etc/network", |name| name == "interfaces", parse_ifupdown),
    ("etc/network/interfaces.d", |name| !is_backup(name), parse_ifupdown),
    ("etc/systemd/network", is_networkd_file, parse_networkd),
    ("run/systemd/network", is_networkd_file, parse_networkd),
    ("etc/NetworkManager/system-connections", |name| !is_backup(name), parse_keyfile),
    ("run/NetworkManager/system-connections", |name| !is_backup(name), parse_keyfile),
    ("etc/sysconfig/network-scripts", is_ifcfg_file, parse_ifcfg),
    ("etc/sysconfig/network", is_ifcfg_file, parse_ifcfg),
];

fn is_backup(name: &str) -> bool {
    let suffixes = ["~", ".bak", ".old", ".orig", ".save", ".rpmnew", ".rpmsave", ".dpkg-old", ".dpkg-dist"];
    name.starts_with('.') || suffixes.iter().any(|suffix| name.ends_with(suffix))
}

fn is_networkd_file(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|extension| extension == "network")
}

fn is_ifcfg_file(name: &str) -> bool {
    name.starts_with("ifcfg-") && !is_backup(name)
}

/// Reads the network configuration below `root`. A file that is unreadable keeps its addresses from `known`.
pub(super) fn read(root: &Path, known: &StaticAddresses) -> StaticAddresses {
    let mut found = StaticAddresses::new();
    let known_below = |path: &Path| {
        known.clone().into_iter().filter(|(_, source)| source.file.starts_with(path)).collect::<Vec<_>>()
    };
    for (dir, is_in_effect, parse) in LOCATIONS {
        let Ok(files) = list_files(&root.join(dir), is_in_effect) else {
            found.extend(known_below(&root.join(dir)));
            continue;
        };
        for file in files {
            let Ok(text) = read_with_drop_ins(&file) else {
                found.extend(known_below(&file));
                continue;
            };
            for (address, is_loopback) in parse(&text) {
                // An address on another interface is protected in more cases, so that entry takes precedence.
                if found.get(&address).is_none_or(|known| known.is_loopback) {
                    found.insert(address, Source { file: file.clone(), is_loopback });
                }
            }
        }
    }
    found
}

/// A drop-in of systemd-networkd continues the file that it belongs to.
fn read_with_drop_ins(file: &Path) -> io::Result<String> {
    let mut files = vec![file.to_owned()];
    if file.to_str().is_some_and(is_networkd_file) {
        let is_drop_in = |name: &str| name.rsplit_once('.').is_some_and(|(_, suffix)| suffix == "conf");
        files.extend(list_files(&file.with_added_extension("d"), is_drop_in)?);
    }
    let texts = files.iter().filter_map(|path| read_text(path).transpose());
    Ok(texts.collect::<io::Result<Vec<_>>>()?.join("\n"))
}

fn list_files(dir: &Path, is_selected: NameFilter) -> io::Result<Vec<PathBuf>> {
    let mut files = optional_fs::list_dir(dir)?;
    files.retain(|file| file.file_name().and_then(|name| name.to_str()).is_some_and(is_selected));
    files.sort();
    Ok(files)
}

fn read_text(file: &Path) -> io::Result<Option<String>> {
    let metadata = optional_fs::read_metadata(file)?;
    let is_configuration =
        metadata.is_some_and(|metadata| metadata.is_file() && metadata.len() <= FILE_BYTES_MAX);
    if is_configuration { optional_fs::read_text(file) } else { Ok(None) }
}

/// Parses an address that may be followed by a prefix length, a gateway or a comment.
fn parse_address(text: &str) -> Option<IpAddr> {
    text.split(['/', ',', ';', ' ', '"', '\'']).next()?.parse().ok()
}

fn is_loopback(interface: &str) -> bool {
    interface.split(':').next() == Some("lo")
}

/// The section, key and value of each assignment in an INI file or a shell script.
fn parse_assignments(text: &str) -> impl Iterator<Item = (&str, &str, &str)> + Clone {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';']));
    let with_sections = lines.scan("", |section, line| {
        *section = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(section);
        Some((*section, line))
    });
    with_sections.filter_map(|(section, line)| {
        let (key, value) = line.split_once('=')?;
        Some((section, key.trim(), value.trim().trim_matches(['"', '\''])))
    })
}

/// Reads `address` options, and `ip address add` in the commands that run when an interface comes up.
fn parse_ifupdown(text: &str) -> Vec<(IpAddr, bool)> {
    let (mut found, mut interface) = (Vec::new(), "");
    for line in text.lines() {
        let address = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["iface", name, ..] => {
                interface = name;
                None
            }
            ["address", address, ..] => Some(address),
            ["up" | "post-up", ref command @ ..] => command.windows(3).find_map(|words| match words {
                ["a" | "addr" | "address", "add" | "replace", address] => Some(*address),
                _ => None,
            }),
            _ => None,
        };
        found.extend(address.and_then(parse_address).map(|address| (address, is_loopback(interface))));
    }
    found
}

fn parse_networkd(text: &str) -> Vec<(IpAddr, bool)> {
    let mut all = parse_assignments(text);
    let addresses = all
        .clone()
        .filter(|(section, key, _)| matches!((*section, *key), ("Network" | "Address", "Address")));
    let on_loopback = all.any(|assignment| assignment == ("Match", "Name", "lo"));
    addresses.filter_map(|(.., value)| Some((parse_address(value)?, on_loopback))).collect()
}

/// NetworkManager also writes a profile for each interface that other programs have configured, including its virtual
/// IPs. Such a profile has `autoconnect=false`.
fn parse_keyfile(text: &str) -> Vec<(IpAddr, bool)> {
    let has = |wanted: (&str, &str, &str)| parse_assignments(text).any(|assignment| assignment == wanted);
    if has(("connection", "autoconnect", "false")) || has((".nmmeta", "external", "true")) {
        return Vec::new();
    }
    let on_loopback = has(("connection", "interface-name", "lo"));
    let addresses = parse_assignments(text)
        .filter(|(section, key, _)| matches!(*section, "ipv4" | "ipv6") && key.starts_with("address"));
    addresses.filter_map(|(.., value)| Some((parse_address(value)?, on_loopback))).collect()
}

fn parse_ifcfg(text: &str) -> Vec<(IpAddr, bool)> {
    let mut all = parse_assignments(text).map(|(_, key, value)| (key, value));
    if all
        .clone()
        .any(|setting| matches!(setting, ("ONBOOT" | "ONPARENT", "no") | ("STARTMODE", "off" | "manual")))
    {
        return Vec::new();
    }
    let values = all.clone().filter(|(key, _)| key.starts_with("IPADDR") || key.starts_with("IPV6ADDR"));
    let on_loopback = all.any(|(key, value)| key == "DEVICE" && is_loopback(value));
    let addresses = values.flat_map(|(_, value)| value.split_whitespace()).filter_map(parse_address);
    addresses.map(|address| (address, on_loopback)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// The addresses in these files, with `@lo` after those on the loopback interface.
    fn find(files: &[(&str, &str)]) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let describe =
            |(ip, source): (IpAddr, Source)| format!("{ip}{}", if source.is_loopback { "@lo" } else { "" });
        read(root.path(), &StaticAddresses::new()).into_iter().map(describe).collect()
    }

    #[test]
    fn ifupdown_addresses_are_found() {
        let main = "iface eth0 inet static\n\taddress 10.0.0.1/24\n gateway 10.0.0.254\n# address 10.0.0.7\n\
                    post-up /sbin/ip addr add 10.0.0.2/24 dev eth0\n up ip route add 10.9.0.0/16 dev eth0\n\
                    iface lo:0 inet static\n address 10.0.0.3\n";
        let files = [
            ("etc/network/interfaces", main),
            ("etc/network/interfaces.d/eth1", "iface eth1 inet6 static\naddress fd00::1"),
            ("etc/network/interfaces.d/eth1.bak", "iface eth1 inet static\naddress 10.0.0.8"),
        ];
        assert_eq!(find(&files), ["10.0.0.1", "10.0.0.2", "10.0.0.3@lo", "fd00::1"]);
    }

    #[test]
    fn networkd_addresses_are_found() {
        let main = "[Match]\nName=eth0\n[Network]\nAddress = 10.0.0.1/24\nGateway=10.0.0.254\n;Address=10.0.0.7/24\n\
                    [Neighbor]\nAddress=10.0.0.8\n";
        let files = [
            ("run/systemd/network/10-netplan.network", main),
            ("etc/systemd/network/lo.network", "[Match]\nName=lo"),
            ("etc/systemd/network/lo.network.d/id.conf", "[Address]\nAddress=10.0.0.3/32"),
        ];
        assert_eq!(find(&files), ["10.0.0.1", "10.0.0.3@lo"]);
    }

    #[test]
    fn only_profiles_that_start_at_boot_count() {
        let files = [
            (
                "etc/NetworkManager/system-connections/a.nmconnection",
                "[ipv4]\naddress1=10.0.0.1/24,10.0.0.254\ndns=10.0.0.7;",
            ),
            (
                "run/NetworkManager/system-connections/b.nmconnection",
                "[connection]\nautoconnect=false\n[ipv4]\naddress1=10.0.0.8/24",
            ),
            (
                "etc/sysconfig/network-scripts/ifcfg-eth1",
                "IPADDR0=\"10.0.0.2\" # rack 1\nIPV6ADDR_SECONDARIES='fd00::1/64 fd00::2/64'",
            ),
            ("etc/sysconfig/network-scripts/ifcfg-eth2", "ONBOOT=no\nIPADDR=10.0.0.9"),
            ("etc/sysconfig/network/ifcfg-eth3", "STARTMODE='auto'\nIPADDR_1='10.0.0.3/24'"),
        ];
        assert_eq!(find(&files), ["10.0.0.1", "10.0.0.2", "10.0.0.3", "fd00::1", "fd00::2"]);
    }

    #[test]
    fn unreadable_file_keeps_its_addresses_and_removed_one_does_not() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("etc/network/interfaces");
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "iface eth0 inet static\n  address 192.0.2.1/24\n").unwrap();
        let known = read(root.path(), &StaticAddresses::new());
        assert_eq!(known.len(), 1);
        fs::remove_file(&file).unwrap();
        assert!(read(root.path(), &known).is_empty());
        std::os::unix::fs::symlink(&file, &file).unwrap();
        assert_eq!(read(root.path(), &known), known);
    }
}
