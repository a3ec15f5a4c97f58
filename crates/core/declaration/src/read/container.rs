//! The rules for the parameters of the type `container`.

use super::parameters::Parameters;
use crate::findings::Findings;
use crate::place::excerpt;
use model::desired::{ByteSize, Capability, CpuLimit, ImageName, PublishedPort, Ulimit, Value, Volume};

/// Checks the values that have their own syntax, and their combinations.
pub(super) fn check_parameters(label: &str, parameters: &Parameters, findings: &mut Findings<'_>) {
    let has_health_command = parameters.iter().any(|(name, _)| name == "health_command");
    for (name, located) in parameters {
        let items = items_of(&located.value);
        for (index, item) in items.iter().enumerate() {
            if let Some(problem) =
                item_problem(name, item, &items[..index]).or_else(|| contradiction(name, item, parameters))
            {
                findings
                    .error(&located.span, format!("`{}` in `{name}` of {label} {problem}", excerpt(item)));
                break;
            }
        }
        if name.starts_with("health_") && !has_health_command {
            findings.error(&located.span, format!("`{name}` of {label} requires `health_command`"));
        }
    }
}

fn items_of(value: &Value) -> &[String] {
    match value {
        Value::Text(text) => std::slice::from_ref(text),
        Value::List(items) => items,
        _ => &[],
    }
}

/// Describes how a valid item contradicts another parameter.
fn contradiction(parameter: &str, item: &str, parameters: &Parameters) -> Option<String> {
    let other = |wanted: &str| Some(items_of(&parameters.iter().find(|(name, _)| name == wanted)?.1.value));
    match parameter {
        "cap_add" => (other("cap_drop")?.iter().any(|dropped| dropped.parse() == item.parse::<Capability>()))
            .then(|| "is also in `cap_drop`".to_owned()),
        "shm_size" => {
            let limit = ByteSize::parse_memory_limit(other("memory_limit")?.first()?).ok()?;
            (item.parse::<ByteSize>().ok()?.0 > limit.0)
                .then(|| "exceeds `memory_limit`, which includes shared memory".to_owned())
        }
        _ => None,
    }
}

/// The kernel's limit.
const HOST_NAME_LEN_MAX: usize = 64;

/// The maximum number of items in a list, which bounds the time for comparing them with each other.
const ITEMS_MAX: usize = 256;

fn item_problem(parameter: &str, item: &str, earlier: &[String]) -> Option<String> {
    let conflict = match parameter {
        "image" => return item.parse::<ImageName>().err().map(|error| error.to_string()),
        "host_name" if item.len() > HOST_NAME_LEN_MAX => {
            return Some(format!("is longer than {HOST_NAME_LEN_MAX} characters"));
        }
        "shm_size" => return item.parse::<ByteSize>().err().map(|error| error.to_string()),
        "memory_limit" => return ByteSize::parse_memory_limit(item).err().map(|error| error.to_string()),
        "cpus" => return item.parse::<CpuLimit>().err().map(|error| error.to_string()),
        "ports" | "volumes" | "cap_add" | "cap_drop" if earlier.len() >= ITEMS_MAX => {
            return Some(format!("exceeds the maximum of {ITEMS_MAX} items"));
        }
        "cap_add" => return Capability::parse_added(item).err().map(|error| error.to_string()),
        "cap_drop" => return item.parse::<Capability>().err().map(|error| error.to_string()),
        "ulimits" => return ulimit_problem(item, earlier),
        "ports" => item.parse::<PublishedPort>().map(|port| {
            let is_same = |other: PublishedPort| (other.host, other.is_udp) == (port.host, port.is_udp);
            earlier.iter().find(|other| other.parse().is_ok_and(is_same)).map(|other| ("host port", other))
        }),
        "volumes" => item.parse::<Volume>().map(|volume| {
            let is_same = |other: Volume| other.target() == volume.target();
            earlier
                .iter()
                .find(|other| other.parse().is_ok_and(is_same))
                .map(|other| ("container path", other))
        }),
        _ => return None,
    };
    match conflict {
        Ok(conflict) => conflict.map(|(what, other)| format!("has the same {what} as `{}`", excerpt(other))),
        Err(error) => Some(error.to_string()),
    }
}

fn ulimit_problem(item: &str, earlier: &[String]) -> Option<String> {
    let name = match item.parse::<Ulimit>() {
        Ok(limit) => limit.name,
        Err(error) => return Some(error.to_string()),
    };
    let same = earlier.iter().find(|other| other.parse().is_ok_and(|other: Ulimit| other.name == name))?;
    Some(format!("sets the same limit as `{}`", excerpt(same)))
}
