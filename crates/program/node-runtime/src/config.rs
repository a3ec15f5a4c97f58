//! The node configuration (`steadfast.toml`): the settings that are needed before the node has joined a cluster.
//!
//! All other settings are in the cluster database, so they are identical on every node and cannot be missed on one.
//! [`declaration::parse_node_config`] parses the text; this module reads the file and supplies the defaults.

use crate::platform::Platform;
use declaration::{Diagnostic, NodeConfig, NodeEnvironment, WatchdogChoice};
use model::{Endpoint, NodeName};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The node configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// This node's name.
    pub node: NodeName,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The path of the local API socket.
    pub socket: PathBuf,
    /// The listen endpoints: one per network, all on the same port, with `listen` first.
    pub endpoints: Vec<Endpoint>,
    /// The watchdog settings, if a watchdog is to be used.
    pub watchdog: Option<Watchdog>,
    /// The DNS names under which browsers reach the console.
    pub console_names: Vec<String>,
    /// A PEM file with a certificate chain and key for the console, provided by the administrator.
    pub console_certificate: Option<PathBuf>,
    /// The environment in which the node runs. The file cannot set it.
    pub platform: Platform,
}

/// The watchdog settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Watchdog {
    /// The device path; `None` selects the first usable device.
    pub device: Option<PathBuf>,
    /// The timeout; `None` derives it from the timers of the profile.
    pub timeout: Option<Duration>,
    /// The watchdog was not configured explicitly, so a missing device raises no alarm.
    pub is_default: bool,
}

impl Watchdog {
    /// The device as it appears in messages.
    pub fn device_label(&self) -> &Path {
        self.device.as_deref().unwrap_or(Path::new("(auto-detected)"))
    }
}

/// The environment variable with which the packaged unit enables a watchdog if the node configuration sets none.
const DEFAULT_WATCHDOG_ENV: &str = "STEADFAST_WATCHDOG";

/// Files whose existence indicates a container.
const CONTAINER_MARKER_FILES: [&str; 3] = ["/run/systemd/container", "/run/.containerenv", "/.dockerenv"];

/// The watchdog to use if the node configuration has no `watchdog` key.
fn default_watchdog() -> Option<Watchdog> {
    let is_enabled = std::env::var(DEFAULT_WATCHDOG_ENV).is_ok_and(|value| value == "auto");
    let is_container = || CONTAINER_MARKER_FILES.iter().any(|path| Path::new(path).exists());
    (is_enabled && !is_container()).then(|| Watchdog { is_default: true, ..Watchdog::default() })
}

/// An error in loading the node configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error(
        "cannot read {path}: {source}; create the file (see the README), or specify another with --config FILE"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The file has another encoding than TOML requires.
    #[error("{path}: the file is not valid UTF-8; save it with that encoding")]
    Encoding {
        /// The file.
        path: PathBuf,
    },
    /// The file is invalid. The message has one line for each error, with its position and what was expected.
    #[error("{}", format_errors(path, errors))]
    Invalid {
        /// The file.
        path: PathBuf,
        /// The errors in file order; never empty.
        errors: Vec<Diagnostic>,
    },
}

fn format_errors(path: &Path, errors: &[Diagnostic]) -> String {
    let file_name = path.to_string_lossy();
    errors.iter().map(|error| error.render_line(&file_name)).collect::<Vec<_>>().join("\n")
}

fn resolve_watchdog(
    choice: Option<WatchdogChoice>,
    timeout: Option<Duration>,
    default_config: Option<Watchdog>,
) -> Option<Watchdog> {
    match choice {
        None => default_config.map(|default_config| Watchdog { timeout, ..default_config }),
        Some(WatchdogChoice::Off) => None,
        Some(WatchdogChoice::Auto) => Some(Watchdog { timeout, ..Watchdog::default() }),
        Some(WatchdogChoice::Device(path)) => {
            Some(Watchdog { device: Some(path.to_path_buf()), timeout, is_default: false })
        }
    }
}

/// The paths that apply if the file does not set them.
#[derive(Debug, Clone, Copy)]
pub struct DefaultPaths {
    /// The default of `data_dir`.
    pub data_dir: &'static str,
    /// The default of `socket`.
    pub socket: &'static str,
}

const NODE_PATHS: DefaultPaths =
    DefaultPaths { data_dir: "/var/lib/steadfast", socket: "/run/steadfast/steadfast.sock" };

impl Config {
    /// Reads and parses the node configuration.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        Self::load_with_defaults(path, NODE_PATHS)
    }

    /// Like [`Self::load`], with other default paths than those of a node.
    pub fn load_with_defaults(path: &Path, defaults: DefaultPaths) -> Result<Self, ConfigError> {
        let bytes = std::fs::read(path)
            .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
        let text = String::from_utf8(bytes).map_err(|_| ConfigError::Encoding { path: path.to_owned() })?;
        Self::parse_with(&text, path, default_watchdog(), defaults)
    }

    /// Parses a node configuration, without a default watchdog. `path` is used only in error messages.
    pub fn parse(text: &str, path: &Path) -> Result<Self, ConfigError> {
        Self::parse_with(text, path, None, NODE_PATHS)
    }

    fn parse_with(
        text: &str,
        path: &Path,
        default_config: Option<Watchdog>,
        defaults: DefaultPaths,
    ) -> Result<Self, ConfigError> {
        let environment = NodeEnvironment {
            has_default_watchdog: default_config.is_some(),
            is_dns_name: |name| rustls::pki_types::DnsName::try_from(name).is_ok(),
        };
        let NodeConfig { node, endpoints, options } = declaration::parse_node_config(text, environment)
            .map_err(|errors| ConfigError::Invalid { path: path.to_owned(), errors })?;
        Ok(Self {
            node,
            data_dir: options.data_dir.map_or(defaults.data_dir.into(), |path| path.to_path_buf()),
            socket: options.socket.map_or(defaults.socket.into(), |path| path.to_path_buf()),
            endpoints,
            watchdog: resolve_watchdog(options.watchdog, options.watchdog_timeout, default_config),
            console_names: options.console_names,
            platform: Platform::Machine,
            console_certificate: options.console_certificate.map(|path| path.to_path_buf()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Config, ConfigError> {
        Config::parse(text, Path::new("steadfast.toml"))
    }

    #[test]
    fn documented_example_parses() {
        let config = parse(
            "node = \"n1\"\ndata_dir = \"/var/lib/steadfast\"\nsocket = \"/run/steadfast/steadfast.sock\"\n\
             listen = \"10.99.0.1:7400\"\nnetworks = [\"10.99.0.1\", \"10.99.1.1\"]\n",
        )
        .unwrap();
        let endpoints: Vec<String> = config.endpoints.iter().map(ToString::to_string).collect();
        assert_eq!(endpoints, ["10.99.0.1:7400", "10.99.1.1:7400"]);
    }

    #[test]
    fn console_names_follow_the_rules_for_certificates() {
        let with =
            |name: &str| parse(&format!("node = 'n1'\nlisten = '10.0.0.1:1'\nconsole_names = ['{name}']"));
        assert_eq!(with("N_1.example.org.").unwrap().console_names, ["n_1.example.org."]);
        assert!(with("10.0.0.1").unwrap_err().to_string().contains("is not a DNS name"));
    }

    #[test]
    fn utf16_is_reported_as_the_wrong_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"\xff\xfen\0").unwrap();
        assert!(matches!(Config::load(file.path()), Err(ConfigError::Encoding { .. })));
    }

    #[test]
    fn defaults_are_valid() {
        let config = parse("node = \"n1\"\nlisten = \"127.0.0.1:7400\"\n").unwrap();
        assert_eq!(config.data_dir, Path::new("/var/lib/steadfast"));
        assert_eq!(config.socket, Path::new("/run/steadfast/steadfast.sock"));
    }

    #[test]
    fn watchdog_requires_absolute_path_and_whole_second_timeout() {
        let with = |lines: &str| parse(&format!("node = \"n1\"\nlisten = \"127.0.0.1:7400\"\n{lines}"));
        assert_eq!(with("").unwrap().watchdog, None);
        let given = with("watchdog = \"/dev/watchdog\"\nwatchdog_timeout = \"5s\"\n").unwrap().watchdog;
        let (device, timeout) = (Some(PathBuf::from("/dev/watchdog")), Some(Duration::from_secs(5)));
        assert_eq!(given, Some(Watchdog { device, timeout, is_default: false }));
        assert_eq!(with("watchdog = \"auto\"").unwrap().watchdog, Some(Watchdog::default()));
        for bad in ["1500ms", "0s", "soon", "11m"] {
            let error = with(&format!("watchdog = \"/dev/watchdog\"\nwatchdog_timeout = \"{bad}\"\n"));
            let error = error.unwrap_err().to_string();
            assert!(error.starts_with("steadfast.toml:4:20:") && error.contains("whole seconds"), "{error}");
        }
        let error = with("watchdog_timeout = \"5s\"\n").unwrap_err().to_string();
        assert!(error.starts_with("steadfast.toml:3:1:"), "{error}");
        let error = with("watchdog = \"dev/watchdog\"\n").unwrap_err().to_string();
        assert!(error.contains("absolute path") && error.contains("`auto`"), "{error}");
    }

    #[test]
    fn default_watchdog_can_be_disabled_and_uses_configured_timeout() {
        let default_config = || Some(Watchdog { is_default: true, ..Watchdog::default() });
        let with = |lines: &str| {
            let text = format!("node = \"n1\"\nlisten = \"127.0.0.1:7400\"\n{lines}");
            Config::parse_with(&text, Path::new("steadfast.toml"), default_config(), NODE_PATHS)
                .unwrap()
                .watchdog
        };
        assert_eq!(with(""), default_config());
        assert_eq!(with("watchdog = \"off\""), None);
        assert_eq!(with("watchdog_timeout = \"7s\"").unwrap().timeout, Some(Duration::from_secs(7)));
    }

    #[test]
    fn errors_give_position_and_expected_value() {
        let error = parse("node = \"Bad_Name\"\nlisten = \"127.0.0.1:7400\"\n").unwrap_err().to_string();
        assert!(error.starts_with("steadfast.toml:1:8: `Bad_Name` is not a node name"), "{error}");
        let error = parse("node = \"n1\"\nlisten = \"n1:7400\"\n").unwrap_err().to_string();
        assert!(error.starts_with("steadfast.toml:2:10: `n1:7400` is not an address"), "{error}");
        let error = parse("node = \"n1\"\nlissten = \"x\"\n").unwrap_err().to_string();
        assert!(error.contains("lissten"), "{error}");
        let error = parse("node = \"n1\"\nlisten = \"10.0.0.1:1\"\nnetworks = [\"10.0.1.1\"]\n")
            .unwrap_err()
            .to_string();
        assert!(error.starts_with("steadfast.toml:3:1: `networks` must include"), "{error}");
    }
}
