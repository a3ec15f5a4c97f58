//! The rules for the parameters of the type `container`.

use super::parameters::Parameters;
use crate::findings::Findings;
use crate::place::excerpt;
use model::desired::{ImageName, PublishedPort, Value, Volume};

/// Checks the image, the ports, the volumes and the health check of a container.
pub(super) fn check_parameters(label: &str, parameters: &Parameters, findings: &mut Findings<'_>) {
    let has_health_command = parameters.iter().any(|(name, _)| name == "health_command");
    for (name, located) in parameters {
        let items = match &located.value {
            Value::Text(text) => std::slice::from_ref(text),
            Value::List(items) => items.as_slice(),
            _ => &[],
        };
        for (index, item) in items.iter().enumerate() {
            if let Some(problem) = item_problem(name, item, &items[..index]) {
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

/// The maximum number of ports or volumes, which bounds the time for comparing them with each other.
const ITEMS_MAX: usize = 256;

fn item_problem(parameter: &str, item: &str, earlier: &[String]) -> Option<String> {
    let conflict = match parameter {
        "image" => return item.parse::<ImageName>().err().map(|error| error.to_string()),
        "ports" | "volumes" if earlier.len() >= ITEMS_MAX => {
            return Some(format!("exceeds the maximum of {ITEMS_MAX} items"));
        }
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
