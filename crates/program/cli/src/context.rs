//! The context of a command: its output writer, and an API client built from the settings.

use crate::failure::CliError;
use crate::files;
use crate::layout::{self, Layout};
use crate::out::Out;
use crate::settings::{self, Environment, Global};
use api::client::{Auth, Client};
use api::{GroupStatus, Phase, Status};
use model::{Endpoint, Secret};
use serde::Deserialize;
use std::path::{Path, PathBuf};

/// The maximum size of a PEM or token file. A certificate chain is only a few kilobytes.
const CREDENTIAL_BYTES_MAX: u64 = 1 << 20;

/// The maximum size of the node configuration.
const CONFIG_BYTES_MAX: u64 = 1 << 20;

/// The context of a command.
pub(crate) struct Context<'a> {
    /// The writer for standard output and standard error.
    pub(crate) out: &'a mut Out,
    global: &'a Global,
    /// The revision on which changes are conditional.
    if_revision: Option<u64>,
}

impl<'a> Context<'a> {
    /// Creates the context for a command with the given global options.
    pub(crate) fn new(out: &'a mut Out, global: &'a Global) -> Self {
        Self { out, global, if_revision: global.if_revision }
    }

    /// Returns the data directory of the local daemon.
    pub(crate) fn data_dir(&self) -> Result<PathBuf, CliError> {
        data_dir(self.global, &settings::process_env)
    }

    /// Fetches the cluster's groups. Fails on a witness, where an empty list would be misleading.
    pub(crate) async fn groups(&self) -> Result<Vec<GroupStatus>, CliError> {
        let status = require_cluster(self.client()?.status().await?)?;
        match status.membership.phase {
            Phase::Witness => Err(CliError::new(format!(
                "{} is a witness and has no information about groups",
                status.node
            ))
            .next("connect to a cluster node with --server ADDRESS")),
            _ => Ok(status.groups),
        }
    }

    /// Returns a client for the node that the settings select.
    pub(crate) fn client(&self) -> Result<Client, CliError> {
        Ok(resolve_target(self.global, &settings::process_env)?.client()?.if_revision(self.if_revision()))
    }

    /// Whether the settings select the daemon on this machine.
    pub(crate) fn is_local(&self) -> bool {
        matches!(resolve_target(self.global, &settings::process_env), Ok(Target::Socket(_)))
    }

    /// Makes the command's changes conditional on `revision`, unless `--if-revision` names another.
    pub(crate) fn require_revision(&mut self, revision: u64) {
        self.if_revision.get_or_insert(revision);
    }

    /// The value of `--if-revision`, or the revision that the command requires.
    pub(crate) fn if_revision(&self) -> Option<u64> {
        self.if_revision
    }
}

/// Checks a status before a command reads its nodes, groups or alarms. Fails for a member whose database is not open,
/// where these lists are empty although the cluster is not.
pub(crate) fn require_cluster(status: Status) -> Result<Status, CliError> {
    if status.knows_cluster() || status.membership.phase == Phase::Witness {
        return Ok(status);
    }
    let next = status.membership.next.unwrap_or_else(|| "steadfast status".to_owned());
    let what = format!("{} has no information about the cluster", status.node);
    Err(CliError::new(what).because(status.membership.text).next(next))
}

/// Returns the data directory of the local daemon, according to the node configuration.
pub(crate) fn data_dir(global: &Global, environment: Environment<'_>) -> Result<PathBuf, CliError> {
    let path = config_path(global, environment);
    let is_explicit = explicit_config(global, environment).is_some();
    if !is_explicit && matches!(path.try_exists(), Ok(false)) {
        return Ok(PathBuf::from(layout::NODE.data_dir));
    }
    let data_dir = read_node_config(&path)?.data_dir;
    Ok(data_dir.unwrap_or_else(|| PathBuf::from(layout::NODE.data_dir)))
}

/// The connection target.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Socket(PathBuf),
    Network { servers: Vec<Endpoint>, ca: PathBuf, proof: AuthFiles },
}

/// The files with which the client authenticates.
#[derive(Debug, PartialEq, Eq)]
enum AuthFiles {
    Token(PathBuf),
    Certificate { certificate: PathBuf, key: PathBuf },
}

/// Returns the path of the node configuration.
pub(crate) fn config_path(global: &Global, environment: Environment<'_>) -> PathBuf {
    explicit_config(global, environment).unwrap_or_else(|| PathBuf::from(layout::NODE.config))
}

/// Returns the configuration file that the command line or the environment specifies.
pub(crate) fn explicit_config(global: &Global, environment: Environment<'_>) -> Option<PathBuf> {
    option_or_env(global.config.as_ref(), settings::CONFIG.variable, environment)
}

fn option_or_env(option: Option<&PathBuf>, variable: &str, environment: Environment<'_>) -> Option<PathBuf> {
    option.cloned().or_else(|| environment(variable).map(PathBuf::from))
}

fn resolve_target(global: &Global, environment: Environment<'_>) -> Result<Target, CliError> {
    if let Some(socket) = &global.socket {
        return Ok(Target::Socket(socket.clone()));
    }
    let servers = if !global.servers.is_empty() {
        global.servers.clone()
    } else if global.config.is_some() {
        Vec::new()
    } else {
        servers_from_env(environment)?
    };
    if servers.is_empty() {
        socket_target(global, environment)
    } else {
        network_target(servers, global, environment)
    }
}

fn servers_from_env(environment: Environment<'_>) -> Result<Vec<Endpoint>, CliError> {
    let Some(list) = environment(settings::SERVER.variable) else { return Ok(Vec::new()) };
    let list = list.to_string_lossy();
    let servers = list.split(',').map(str::trim).filter(|server| !server.is_empty());
    servers
        .map(settings::parse_address)
        .collect::<Result<_, _>>()
        .map_err(|why| CliError::usage(format!("{} is invalid", settings::SERVER.variable)).because(why))
}

fn network_target(
    servers: Vec<Endpoint>,
    global: &Global,
    environment: Environment<'_>,
) -> Result<Target, CliError> {
    let missing = |what: &str| {
        CliError::usage(format!("connecting to a server requires {what}"))
            .next("run `steadfast credential create NAME --out DIR` on a node to create the required files")
    };
    let ca = option_or_env(global.ca.as_ref(), settings::CA.variable, environment)
        .ok_or_else(|| missing(&format!("the cluster CA certificate ({})", settings::CA.option)))?;
    let token = option_or_env(global.api_token_file.as_ref(), settings::API_TOKEN_FILE.variable, environment);
    let certificate = option_or_env(global.client_cert.as_ref(), settings::CLIENT_CERT.variable, environment);
    let key = option_or_env(global.client_key.as_ref(), settings::CLIENT_KEY.variable, environment);
    let proof = match (token, certificate, key) {
        (Some(token), None, None) => AuthFiles::Token(token),
        (None, Some(certificate), Some(key)) => AuthFiles::Certificate { certificate, key },
        (None, None, None) => {
            return Err(missing("a credential (--api-token-file, or --client-cert with --client-key)"));
        }
        (None, Some(_), None) => return Err(missing("the client certificate's key (--client-key)")),
        (None, None, Some(_)) => return Err(missing("the client key's certificate (--client-cert)")),
        (Some(_), ..) => {
            return Err(CliError::usage("both an API token and a client certificate are specified")
                .because("only one can be used; remove the options or environment variables of the other"));
        }
    };
    Ok(Target::Network { servers, ca, proof })
}

/// Returns the socket from the node configuration. Only the default file may be missing: if an explicitly
/// specified file were skipped, the command could connect to another node's socket.
fn socket_target(global: &Global, environment: Environment<'_>) -> Result<Target, CliError> {
    let explicit = explicit_config(global, environment);
    let is_explicit = explicit.is_some();
    let path = explicit.unwrap_or_else(|| layout::NODE.config_or(layout::WITNESS));
    if !is_explicit && matches!(path.try_exists(), Ok(false)) {
        return Ok(Target::Socket(PathBuf::from(layout::NODE.socket)));
    }
    socket_from_config(&path).map(Target::Socket)
}

fn socket_from_config(path: &Path) -> Result<PathBuf, CliError> {
    let hint = |failure: CliError| failure.next("use --socket PATH to connect without a node configuration");
    let file = read_node_config(path).map_err(hint)?;
    Ok(file.socket.unwrap_or_else(|| PathBuf::from(Layout::of(path).socket)))
}

/// The keys of the node configuration that the client needs. The daemon validates the rest.
#[derive(Deserialize)]
struct NodeConfig {
    socket: Option<PathBuf>,
    data_dir: Option<PathBuf>,
}

fn read_node_config(path: &Path) -> Result<NodeConfig, CliError> {
    let text = files::read_text(path, "the node configuration", CONFIG_BYTES_MAX)?;
    toml::from_str(&text).map_err(|error| {
        CliError::new(format!("the node configuration {} is not valid", path.display())).because(error)
    })
}

impl Target {
    fn client(self) -> Result<Client, CliError> {
        let (servers, ca, proof) = match self {
            Self::Socket(path) => return Ok(Client::unix(path)),
            Self::Network { servers, ca, proof } => (servers, ca, proof),
        };
        let read = |path: &Path, what| files::read_text(path, what, CREDENTIAL_BYTES_MAX);
        let auth = match &proof {
            AuthFiles::Token(file) => Auth::Token(Secret::new(read(file, "the API token")?.trim())),
            AuthFiles::Certificate { certificate, key } => Auth::Certificate {
                certificate_pem: read(certificate, "the client certificate")?,
                key_pem: Secret::new(read(key, "the client key")?),
            },
        };
        let ca_pem = read(&ca, "the cluster CA certificate")?;
        Client::tls(servers, &ca_pem, auth)
            .map_err(|error| CliError::new("cannot set up the connection to the server").because(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::Exit;

    fn fake_env<'a>(variables: &'a [(&'a str, &'a str)]) -> impl Fn(&str) -> Option<std::ffi::OsString> + 'a {
        |name| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| value.into())
    }

    fn socket_of(global: &Global, variables: &[(&str, &str)]) -> PathBuf {
        match resolve_target(global, &fake_env(variables)).unwrap() {
            Target::Socket(path) => path,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn socket_precedence_is_option_then_config_then_default() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("n1.toml");
        std::fs::write(&file, "node = 7\nsocket = \"/run/n1.sock\"\nunknown = true\n").unwrap();
        let file_name = file.to_str().unwrap();
        let from_variable = [("STEADFAST_CONFIG", file_name)];
        assert_eq!(socket_of(&Global::default(), &from_variable), Path::new("/run/n1.sock"));
        let named = Global { socket: Some("/s".into()), ..Global::default() };
        assert_eq!(socket_of(&named, &from_variable), Path::new("/s"));
        std::fs::write(&file, "").unwrap();
        assert_eq!(socket_of(&Global::default(), &from_variable), Path::new(layout::NODE.socket));
    }

    #[test]
    fn missing_or_invalid_explicit_config_is_error() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("n1.toml");
        let global = Global { config: Some(file.clone()), ..Global::default() };
        for contents in [None, Some("socket = "), Some("socket = 7"), Some("\u{1}")] {
            if let Some(contents) = contents {
                std::fs::write(&file, contents).unwrap();
            }
            let failure = resolve_target(&global, &fake_env(&[])).unwrap_err();
            assert_eq!(failure.exit(), Exit::Failed);
            assert!(failure.render().contains("n1.toml"), "{}", failure.render());
            assert!(failure.render().contains("--socket"), "{}", failure.render());
        }
    }

    #[test]
    fn socket_option_overrides_server_variable() {
        let variables = [("STEADFAST_SERVER", "10.0.0.1, 10.0.0.2:1"), ("STEADFAST_CA", "/ca")];
        let named = Global { socket: Some("/s".into()), ..Global::default() };
        assert_eq!(socket_of(&named, &variables), Path::new("/s"));
        let token = Global { api_token_file: Some("/t".into()), ..Global::default() };
        let servers = vec!["10.0.0.1:7400".parse().unwrap(), "10.0.0.2:1".parse().unwrap()];
        let expected = Target::Network { servers, ca: "/ca".into(), proof: AuthFiles::Token("/t".into()) };
        assert_eq!(resolve_target(&token, &fake_env(&variables)).unwrap(), expected);
    }

    #[test]
    fn server_requires_ca_and_exactly_one_credential() {
        let server = [("STEADFAST_SERVER", "10.0.0.1")];
        let ca = [server[0], ("STEADFAST_CA", "/ca")];
        let half = [ca[0], ca[1], ("STEADFAST_CLIENT_CERT", "/c")];
        let both = [ca[0], ca[1], ("STEADFAST_CLIENT_CERT", "/c"), ("STEADFAST_API_TOKEN_FILE", "/t")];
        let name = [("STEADFAST_SERVER", "n1")];
        let cases: [(&[(&str, &str)], &str); 5] = [
            (&server, "--ca"),
            (&ca, "a credential"),
            (&half, "--client-key"),
            (&both, "both"),
            (&name, "n1"),
        ];
        for (variables, word) in cases {
            let failure = resolve_target(&Global::default(), &fake_env(variables)).unwrap_err();
            assert_eq!(failure.exit(), Exit::Usage);
            assert!(failure.render().contains(word), "{}", failure.render());
        }
    }
}
