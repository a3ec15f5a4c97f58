//! Translates the virtual IPs of an instance, with their virtual MAC address and routes.

use super::syntax::Statement;
use crate::report::{Origin, Report};
use model::Network;
use model::desired::Route;

/// An `ip-address` resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) network: String,
    pub(super) interface: Option<String>,
    pub(super) mac: Option<String>,
}

/// The keywords of the lists of addresses.
pub(super) const BLOCKS: [&str; 2] = ["virtual_ipaddress", "virtual_ipaddress_excluded"];

/// Whether the word is an IP address, with or without a prefix length.
pub(super) fn is_address(word: &str) -> bool {
    word.split('/').next().is_some_and(|address| address.parse::<std::net::IpAddr>().is_ok())
}

/// The name of the macvlan interface that keepalived creates for an instance.
pub(super) fn vmac_name(instance: &Statement) -> Option<String> {
    let given = instance.peek_setting("use_vmac")?;
    let default = || format!("vrrp.{}", instance.peek_setting("virtual_router_id").unwrap_or_default());
    Some(if given.is_empty() || given.contains(':') { default() } else { given.to_owned() })
}

/// The interface that `name` stands for. The instance's macvlan interface is replaced with its parent.
pub(super) fn resolve_interface<'s>(instance: &'s Statement, name: &'s str) -> &'s str {
    let is_vmac = vmac_name(instance).is_some_and(|vmac| vmac == name);
    instance.peek_setting("interface").filter(|_| is_vmac).unwrap_or(name)
}

/// Reads `use_vmac`, and reports the new name of its interface.
fn read_vmac_settings(instance: &Statement, report: &mut Report) {
    instance.read_last("use_vmac_addr");
    let Some((setting, name)) = instance.read_last("use_vmac").zip(vmac_name(instance)) else { return };
    setting.mark_read(if setting.word(2).contains(':') { 3 } else { 2 });
    let text = format!(
        "the interface `{name}` is replaced by one named `sfmac` and eight hexadecimal digits, which differ between \
         nodes; change firewall rules and scripts to match `sfmac*`"
    );
    report.differs(&setting.origin(), text);
}

/// The configured MAC address, or the one that RFC 5798 derives from the virtual router ID.
fn virtual_mac(instance: &Statement) -> Option<String> {
    let given = instance.all("use_vmac").flat_map(|setting| &setting.words).find(|word| word.contains(':'));
    let prefix = given.map_or("00:00:5e:00:01", |mac| mac.trim_end_matches(':'));
    if prefix.split(':').count() == 6 {
        return Some(prefix.to_owned());
    }
    Some(format!("{prefix}:{:02x}", instance.peek_setting("virtual_router_id")?.parse::<u8>().ok()?))
}

pub(super) fn read_addresses(instance: &Statement, report: &mut Report) -> Vec<(Address, Origin)> {
    read_vmac_settings(instance, report);
    let lines = BLOCKS.into_iter().flat_map(|keyword| instance.read_entries(keyword));
    lines.filter_map(|line| Some((read_address(instance, line, report)?, line.origin()))).collect()
}

fn read_address(instance: &Statement, line: &Statement, report: &mut Report) -> Option<Address> {
    let (origin, given) = (line.origin(), line.word(0));
    let mut options = line.read_words_from(1).iter().map(String::as_str);
    let is_ipv6 = given.contains(':');
    let network = if given.contains('/') {
        given.to_owned()
    } else {
        format!("{given}/{}", if is_ipv6 { 128 } else { 32 })
    };
    if network.parse::<Network>().is_err() {
        report.lost(&origin, "this is not a valid address for an interface");
        return None;
    }
    report.same(&origin);
    let own = instance.peek_setting("interface");
    let (mut device, mut has_vmac, mut ignored) = (None, false, Vec::new());
    while let Some(option) = options.next() {
        match option {
            "dev" if device.is_none() => device = options.next(),
            "use_vmac" => has_vmac = true,
            "brd" | "broadcast" | "peer" => ignored.extend([option].into_iter().chain(options.next())),
            other if is_address(other) => report.lost(
                &line.position.origin(other),
                "keepalived ignores a second address on a line; put it on a line of its own",
            ),
            other => ignored.push(other),
        }
    }
    if !ignored.is_empty() {
        report.differs(&origin, format!("these address options are not imported: `{}`", ignored.join(" ")));
    }
    let interface = device.map(|name| resolve_interface(instance, name)).or(own);
    let inherited = if interface == own { "use_vmac" } else { "use_vmac_addr" };
    let wants_mac = has_vmac || instance.peek_setting(inherited).is_some();
    let mac = virtual_mac(instance).filter(|_| wants_mac && !is_ipv6);
    if wants_mac && mac.is_none() {
        report.differs(
            &origin,
            "the address moves without a virtual MAC address, which requires IPv4 and a `virtual_router_id`",
        );
    }
    Some(Address { network, interface: interface.map(str::to_owned), mac })
}

/// The routes of an instance, in the syntax of the key `routes`.
pub(super) fn read_routes(instance: &Statement, report: &mut Report) -> Vec<(String, Origin)> {
    let mut routes = Vec::new();
    for line in instance.read_entries("virtual_routes") {
        let (text, origin) = (reorder_route(instance, line, report), line.origin());
        match text.parse::<Route>() {
            Ok(_) => {
                report.same(&origin);
                routes.push((text, origin));
            }
            Err(error) => report
                .lost(&origin, format!("cannot import the route: {error}; add it with a [[group.hook]]")),
        }
    }
    routes
}

/// Puts the destination first and replaces keepalived's synonyms. Unknown options are kept, and fail the validation.
fn reorder_route(instance: &Statement, line: &Statement, report: &mut Report) -> String {
    let (mut head, mut options) = (Vec::new(), Vec::new());
    let mut words = line
        .read_words_from(0)
        .iter()
        .map(String::as_str)
        .filter(|word| !["to", "unicast", "inet", "inet6"].contains(word));
    let mut has_destination = false;
    while let Some(word) = words.next() {
        match word {
            "via" | "gw" => options.extend(["via", words.next().unwrap_or_default()]),
            "dev" | "oif" => {
                options.extend(["dev", resolve_interface(instance, words.next().unwrap_or_default())]);
            }
            "metric" | "priority" | "preference" => {
                options.extend(["metric", words.next().unwrap_or_default()]);
            }
            "src" | "table" => match words.next().unwrap_or_default() {
                "main" => {}
                value => options.extend([word, value]),
            },
            // The scope follows from the next hop, and the protocol number identifies the owner of the route.
            "scope" | "protocol" | "proto" => {
                let value = words.next().unwrap_or_default();
                report.differs(&line.origin(), format!("`{word} {value}` is not imported"));
            }
            "no_track" => report.differs(&line.origin(), "`no_track` is not imported"),
            "blackhole" | "unreachable" | "prohibit" => head.insert(0, word),
            _ if has_destination || word == "onlink" => options.push(word),
            _ => {
                has_destination = true;
                head.push(if word == "default6" { "::/0" } else { word });
            }
        }
    }
    [head, options].concat().join(" ")
}
