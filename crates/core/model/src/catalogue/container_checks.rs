//! The rules for the parameters of the type `container`.

use super::parameter_check::{GivenParameters, ParameterError, excerpt, find_value};
use crate::desired::{ByteSize, Capability, CpuLimit, ImageName, PublishedPort, Ulimit, Value, Volume};

/// Reports the first invalid item of each parameter, and health check settings without a command.
pub(super) fn check_parameters(label: &str, parameters: &GivenParameters<'_>) -> Vec<ParameterError> {
    let has_health_command = find_value(parameters, "health_command").is_some();
    let mut errors = Vec::new();
    for &(name, value) in parameters {
        let items = items_of(value);
        errors.extend(items.iter().enumerate().find_map(|(index, item)| {
            let problem = item_problem(name, item, &items[..index])
                .or_else(|| contradiction(name, item, parameters))?;
            Some(ParameterError::in_item(label, name, item, &problem))
        }));
        if name.starts_with("health_") && !has_health_command {
            let message = format!("`{name}` of {label} requires `health_command`");
            errors.push(ParameterError { parameter: name.to_owned(), message });
        }
    }
    errors
}

fn items_of(value: &Value) -> &[String] {
    match value {
        Value::Text(text) => std::slice::from_ref(text),
        Value::List(items) => items,
        _ => &[],
    }
}

/// Describes how a valid item contradicts another parameter.
fn contradiction(parameter: &str, item: &str, parameters: &GivenParameters<'_>) -> Option<String> {
    let other = |wanted: &str| find_value(parameters, wanted).map(items_of);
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
