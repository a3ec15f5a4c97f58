//! Writes the commented group for inspected services.

use super::inspection::Service;
use super::{VirtualIp, VolumeRequest};

use model::GroupName;
use model::catalogue::ProgramName;
use resource_api::listener::{Listener, Transport};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

const COMMENT_WIDTH: usize = 98;

/// Leaves room for a suffix within the length limit of a name.
const NAME_CHARS_MAX: usize = 40;

pub(super) fn render_group(
    name: Option<&GroupName>,
    address: VirtualIp,
    services: &[Service],
    volume: Option<&VolumeRequest>,
) -> String {
    let names = select_resource_names(services);
    let group = name.map(ToString::to_string).or_else(|| names.last().cloned()).unwrap_or_default();
    let mut text = format!("\n[[group]]\nname = {}\n", quote_text(&group));
    text += &render_files(&group, services);
    text.extend(volume.is_none().then(|| render_state(services)));
    text += &render_clone_advice(services);
    let VirtualIp { ip, prefix_len } = address;
    text += &format!(
        "\n[[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"{ip}/{prefix_len}\"\n"
    );
    let mut previous = "ip";
    for (service, name) in services.iter().zip(&names) {
        text += &format!("\n{}[[group.resource]]\nname = \"{name}\"\n", render_service_notes(service, ip));
        text += &format!(
            "type = {}\ndepends_on = [\"{previous}\"]\n",
            quote_text(&format!("systemd:{}", service.unit))
        );
        text += &render_health_check(service, name, ip);
        previous = name;
    }
    text + &volume.map(|volume| render_volume(volume, services)).unwrap_or_default()
}

/// The last section of the group, so that further keys can be appended to it.
fn render_volume(volume: &VolumeRequest, services: &[Service]) -> String {
    let all = || services.iter().flat_map(|service| &service.state_dirs);
    let mut dirs: BTreeSet<&PathBuf> =
        all().filter(|dir| !all().any(|outer| outer != *dir && dir.starts_with(outer))).collect();
    let Some(first) = dirs.pop_first() else { return String::new() };
    let mut text = format!(
        "\n{}[[group.resource]]\nname = \"volume\"\ntype = \"replicated-volume\"\nmount_point = {}\nsize = \"{}MiB\"\n",
        to_comment(
            "`apply` stops the service, and copies its state into this volume. Both nodes need drbd-utils."
        ),
        quote_text(&first.to_string_lossy()),
        volume.size.0.div_ceil(1 << 20)
    );
    text.extend((!dirs.is_empty()).then(|| format!("other_directories = {}\n", quote_paths(dirs))));
    text.extend(volume.source.as_ref().map(|source| format!("source = \"{source}\"\n")));
    text
}

/// Distinct names that are derived from those of the units.
fn select_resource_names(services: &[Service]) -> Vec<String> {
    let mut taken = BTreeSet::from(["ip", "volume"].map(str::to_owned));
    let select = |service: &Service| {
        let stem = service.unit.trim_end_matches(".service").to_ascii_lowercase();
        let words: Vec<&str> =
            stem.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty()).collect();
        let mut name: String = words.join("-").chars().take(NAME_CHARS_MAX).collect();
        if !name.starts_with(|c: char| c.is_ascii_lowercase()) {
            name.insert_str(0, "service");
        }
        let (base, mut number) = (name.trim_end_matches('-').to_owned(), 1);
        name.clone_from(&base);
        while taken.contains(&name) || taken.contains(&format!("{name}-check")) {
            number += 1;
            name = format!("{base}-{number}");
        }
        taken.extend([name.clone(), format!("{name}-check")]);
        name
    };
    services.iter().map(select).collect()
}

fn render_files(group: &str, services: &[Service]) -> String {
    let paths: BTreeSet<&PathBuf> = services.iter().flat_map(|service| &service.config_paths).collect();
    if paths.is_empty() {
        return to_comment(
            "No configuration was found in /etc. List it in `files` to keep it the same on all nodes.",
        );
    }
    let advice = format!(
        "After `apply`, and after each edit, copy these to all nodes: steadfast files publish {group}"
    );
    format!("{}files = {}\n", to_comment(&advice), quote_paths(paths))
}

fn render_state(services: &[Service]) -> String {
    let dirs: BTreeSet<&PathBuf> = services.iter().flat_map(|service| &service.state_dirs).collect();
    if dirs.is_empty() {
        return String::new();
    }
    let list = dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(", ");
    if services.iter().any(|service| ProgramName(&service.unit).is_database()) {
        return to_comment(&format!(
            "There is state in {list}. A database stays on the node with its data. For a failover, replicate the data: \
             repeat `steadfast adopt` with `--volume SIZE`, which adds a `replicated-volume`."
        ));
    }
    to_comment(&format!("There is state in {list}. A move or a takeover leaves it behind. Choose one:"))
        + "#  * Replicate it: repeat `steadfast adopt` with `--volume SIZE`, which adds a `replicated-volume`.\n\
           #  * Keep the group on this node: possible_owners = [\"NODE\"]\n"
        + &format!("#  * Accept its loss: disposable = {}\n", escape_invisible(&quote_paths(dirs)))
}

fn render_clone_advice(services: &[Service]) -> String {
    let can_run_everywhere = |service: &Service| {
        let has_wildcard = service.listeners.iter().any(|listener| listener.address.ip().is_unspecified());
        has_wildcard && service.state_dirs.is_empty() && !service.has_packet_socket
    };
    match services.iter().all(can_run_everywhere) {
        true => to_comment(
            "No state was found. If the service can run on all nodes at once, a takeover need not start it: give it \
             a group of its own with `[group.clones]`, and let this group follow that one with `runs_with`.",
        ),
        false => String::new(),
    }
}

fn render_service_notes(service: &Service, virtual_ip: IpAddr) -> String {
    let mut notes = Vec::new();
    if let Some(wrapper) = &service.wrapper {
        notes.push(format!("{wrapper} is only a wrapper. The server runs in this unit."));
    }
    if !service.socket_units.is_empty() {
        let sockets = service.socket_units.join(" ");
        notes.push(format!(
            "The lease gate cannot cover a socket unit. On each node: systemctl disable --now {sockets}"
        ));
    }
    if service.has_packet_socket {
        notes.push(
            "It has a packet socket, which the lease gate does not filter. A takeover needs a watchdog or a fence device."
                .to_owned(),
        );
    }
    if !service.listeners.is_empty() && !service.listeners.iter().any(|it| it.serves_address(virtual_ip)) {
        let addresses: BTreeSet<SocketAddr> =
            service.listeners.iter().map(|listener| listener.address).collect();
        let list = addresses.iter().take(4).map(ToString::to_string).collect::<Vec<_>>().join(", ");
        notes.push(format!(
            "It listens on {list}. If clients use it, make sure that it listens on {virtual_ip} too."
        ));
    }
    notes.iter().map(|note| to_comment(note)).collect()
}

fn render_health_check(service: &Service, name: &str, virtual_ip: IpAddr) -> String {
    // A node's own address would be wrong on the other nodes.
    let to_target = |listener: &Listener| {
        let ip = match listener.address.ip() {
            ip if ip.is_loopback() || ip == virtual_ip => ip,
            ip if ip == Ipv4Addr::UNSPECIFIED || listener.is_dual_stack => Ipv4Addr::LOCALHOST.into(),
            ip if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
            _ => return None,
        };
        Some((!listener.serves_address(virtual_ip), listener.address.port(), ip))
    };
    let tcp = service.listeners.iter().filter(|listener| listener.transport == Transport::Tcp);
    let Some((_, port, ip)) = tcp.filter_map(to_target).min() else {
        return to_comment(
            "It has no TCP port on an address that every owner has. Add a `health-check` with a `command` that uses the service.",
        );
    };
    let advice = "The kernel accepts connections for a hung program too. To restart one, check a `url` or a `command`.";
    format!(
        "\n{}[[group.resource]]\nname = \"{name}-check\"\ntype = \"health-check\"\ndepends_on = [\"{name}\"]\ntcp = \"{}\"\n",
        to_comment(advice),
        SocketAddr::new(ip, port)
    )
}

/// Comment lines. The text may contain names that a service has chosen, and stays a comment whatever they are.
fn to_comment(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in escape_invisible(text).split(' ') {
        match lines.last_mut().filter(|line| line.len() + 1 + word.len() <= COMMENT_WIDTH) {
            Some(line) => *line += &format!(" {word}"),
            None => lines.push(word.to_owned()),
        }
    }
    lines.iter().map(|line| format!("# {line}\n")).collect()
}

/// Escapes line breaks, and the characters that would change how a terminal shows the text.
fn escape_invisible(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_ascii_graphic() { c.to_string() } else { c.escape_debug().to_string() })
        .collect()
}

fn quote_text(text: &str) -> String {
    toml::Value::from(text).to_string()
}

fn quote_paths(paths: BTreeSet<&PathBuf>) -> String {
    format!(
        "[{}]",
        paths.into_iter().map(|path| quote_text(&path.to_string_lossy())).collect::<Vec<_>>().join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: VirtualIp = VirtualIp { ip: IpAddr::V4(Ipv4Addr::new(10, 0, 0, 100)), prefix_len: 24 };

    fn service(unit: &str, listeners: &[&str]) -> Service {
        let listeners = listeners.iter().map(|it| Listener::from_tcp_address(it.parse().unwrap())).collect();
        Service { unit: unit.to_owned(), listeners, ..Service::default() }
    }

    /// The values of a key in the proposed resources.
    fn list_values(services: &[Service], key: &str) -> Vec<String> {
        let file: toml::Table = render_group(None, ADDRESS, services, None).parse().unwrap();
        assert_eq!(file.keys().collect::<Vec<_>>(), ["group"]);
        let resources = file["group"][0]["resource"].as_array().unwrap().iter();
        resources.filter_map(|resource| Some(resource.get(key)?.as_str()?.to_owned())).collect()
    }

    #[test]
    fn health_check_uses_an_address_that_every_owner_has() {
        let target = |listeners| list_values(&[service("a.service", listeners)], "tcp");
        assert_eq!(target(&["127.0.0.1:25", "0.0.0.0:8080"]), ["127.0.0.1:8080"]);
        assert_eq!(target(&["10.0.0.1:53", "10.0.0.100:80"]), ["10.0.0.100:80"]);
        assert_eq!(target(&["[::]:80"]), ["[::1]:80"]);
        assert_eq!(target(&["10.0.0.1:53"]), [""; 0]);
    }

    #[test]
    fn resources_get_distinct_valid_names() {
        let services =
            ["postfix@-.service", "Postfix.service", "ip.service", "389.service"].map(|it| service(it, &[]));
        assert_eq!(list_values(&services, "name"), ["ip", "postfix", "postfix-2", "ip-2", "service389"]);
    }

    #[test]
    fn disposable_is_not_offered_for_a_database_which_stays_with_its_data_anyway() {
        let offers_key = |unit| {
            let service = Service { state_dirs: ["/var/lib/a".into()].into(), ..service(unit, &[]) };
            render_group(None, ADDRESS, &[service], None).contains("disposable")
        };
        assert!(offers_key("mosquitto.service") && !offers_key("redis-server.service"));
    }

    #[test]
    fn volume_has_the_outermost_state_directories() {
        let state_dirs = ["/var/lib/a", "/var/lib/a/b", "/var/spool/a"].map(PathBuf::from).into();
        let volume = VolumeRequest { size: "1G".parse().unwrap(), source: "n1".parse().ok() };
        let text = render_group(
            None,
            ADDRESS,
            &[Service { state_dirs, ..service("a.service", &[]) }],
            Some(&volume),
        );
        let keys = "mount_point = '/var/lib/a'\nsize = '1024MiB'\nother_directories = ['/var/spool/a']\nsource = 'n1'\n";
        assert!(text.replace('"', "'").ends_with(keys) && !text.contains("leaves it behind"), "{text}");
    }

    #[test]
    fn path_that_a_service_has_chosen_stays_text() {
        let paths =
            BTreeSet::from([PathBuf::from("/var/lib/a\"]\n[[group.resource]]\nname = \"injected\"\r\u{1b}")]);
        let service = Service { config_paths: paths.clone(), state_dirs: paths, ..service("a.service", &[]) };
        assert_eq!(list_values(&[service], "name"), ["ip", "a"]);
    }
}
