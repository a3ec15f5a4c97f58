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

/// The interface that `name` stands for. The instance's macvlan interface is replaced with its parent.
fn resolve_interface<'s>(instance: &'s Statement, name: &'s str) -> &'s str {
    let Some(vmac) = instance.all("use_vmac").last() else { return name };
    let default = format!("vrrp.{}", instance.setting("virtual_router_id").unwrap_or_default());
    instance.setting("interface").filter(|_| name == vmac.word(1) || name == default).unwrap_or(name)
}

/// The configured MAC address, or the one that RFC 5798 derives from the virtual router ID.
fn virtual_mac(instance: &Statement) -> Option<String> {
    let given = instance.all("use_vmac").flat_map(|setting| &setting.words).find(|word| word.contains(':'));
    let prefix = given.map_or("00:00:5e:00:01", |mac| mac.trim_end_matches(':'));
    if prefix.split(':').count() == 6 {
        return Some(prefix.to_owned());
    }
    Some(format!("{prefix}:{:02x}", instance.setting("virtual_router_id")?.parse::<u8>().ok()?))
}

pub(super) fn read_addresses(instance: &Statement, report: &mut Report) -> Vec<(Address, Origin)> {
    let blocks = instance.all("virtual_ipaddress").chain(instance.all("virtual_ipaddress_excluded"));
    let lines = blocks.flat_map(|block| &block.block);
    lines.filter_map(|line| Some((read_address(instance, line, report)?, line.origin()))).collect()
}

fn read_address(instance: &Statement, line: &Statement, report: &mut Report) -> Option<Address> {
    let (origin, given) = (line.origin(), line.word(0));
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
    let own = instance.setting("interface");
    let interface = line.option("dev").map(|name| resolve_interface(instance, name)).or(own);
    let has_option = |name: &str| line.option(name).is_some();
    if line.words.len() > 1 + 2 * usize::from(has_option("dev")) + usize::from(has_option("use_vmac")) {
        report.differs(&origin, "address options other than `dev` and `use_vmac` are not imported");
    }
    let inherited = if interface == own { "use_vmac" } else { "use_vmac_addr" };
    let wants_mac = has_option("use_vmac") || instance.setting(inherited).is_some();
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
    for line in instance.all("virtual_routes").flat_map(|block| &block.block) {
        let (text, origin) = (reorder_route(instance, line), line.origin());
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
fn reorder_route(instance: &Statement, line: &Statement) -> String {
    let (mut head, mut options) = (Vec::new(), Vec::new());
    let mut words = line
        .words
        .iter()
        .map(String::as_str)
        .filter(|word| !["to", "unicast", "inet", "inet6", "no_track"].contains(word));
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
            "scope" | "protocol" | "proto" => _ = words.next(),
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
