//! `steadfast credential`: credentials for requests that do not use a node's local socket.

use super::{Format, duration};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files::NewFiles;
use crate::paint::sanitize;
use crate::table::table;
use api::client::{Client, ClientError};
use api::{CredentialForm, CredentialInfo, CredentialRequest, CredentialResponse, CredentialRole};
use model::CredentialName;
use std::path::PathBuf;
use std::time::Duration;

/// The `credential` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    Create(Create),
    /// List the credentials, without their secrets
    List(Format),
    /// Revoke a credential, so that requests that use it are rejected
    Revoke {
        /// Credential name
        #[arg(value_name = "NAME")]
        name: CredentialName,
        #[command(flatten)]
        format: Format,
    },
}

/// Create a credential: an API token or a client certificate
///
/// A viewer can read everything except the cluster configuration and the credentials. An operator can also move,
/// start and stop groups, and drain and repair nodes. An administrator has full access. The secret is shown only
/// once: a token is printed on standard output, and --out writes files that only their owner can read.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Credential name
    #[arg(value_name = "NAME")]
    name: CredentialName,
    /// Role granted to the credential [default: administrator]
    #[arg(long, value_name = "ROLE", value_parser = ["viewer", "operator", "administrator"])]
    role: Option<String>,
    /// Create an API token (the default)
    #[arg(long, conflicts_with = "certificate")]
    token: bool,
    /// Create a client certificate and its private key; requires --out
    #[arg(long, requires = "out")]
    certificate: bool,
    /// Write ca.pem, and either NAME.token or NAME.crt and NAME.key, to this directory
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Validity period, such as 90d [default: until revoked]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    ttl: Option<Duration>,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    match command {
        Command::Create(args) => return create(args, context).await,
        Command::List(Format { json: true }) => {
            let credentials = context.client()?.credential_list().await?;
            context.out.json(&credentials)?;
        }
        Command::List(_) => {
            let credentials = context.client()?.credential_list().await?;
            let width = context.out.width();
            context.out.data(&render_credentials(&credentials, width))?;
        }
        Command::Revoke { name, format } => {
            let done = context.client()?.credential_revoke(&name).await?;
            format.print_change(&done, context.out)?;
        }
    }
    Ok(Exit::Done)
}

async fn create(args: Create, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let client = context.client()?;
    let form = if args.certificate { CredentialForm::Certificate } else { CredentialForm::Token };
    let names = file_names(&args.name, form);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let files = args.out.as_ref().map(|dir| NewFiles::create(dir, &names)).transpose()?;
    let ttl_s = args.ttl.map(|ttl| ttl.as_secs());
    let name = args.name.to_string();
    let role = args.role.as_deref().map(CredentialRole::from);
    if role.is_some_and(|role| role != CredentialRole::Administrator) {
        require_roles(&client).await?;
    }
    let created = client.credential_create(&CredentialRequest { role, name, form, ttl_s }).await?;
    let contents = file_contents(&created, form)?;
    let out = &mut *context.out;
    match files {
        Some(files) => {
            let paths: Vec<_> =
                files.fill(&contents)?.iter().map(|path| path.display().to_string()).collect();
            for path in &paths {
                out.message(&format!("wrote {path}"));
            }
            // The secret stays in the files.
            let result =
                serde_json::json!({ "name": created.name, "expires": created.expires, "files": paths });
            args.format.print_if_json(&result, out)?;
        }
        None if args.format.json => out.json(&created)?,
        None => {
            out.data(&format!("{}\n", contents[1]))?;
            out.message(
                "this token is shown only once; clients also need the cluster CA certificate (--ca):",
            );
            out.message(contents[0].trim_end());
        }
    }
    let expires =
        created.expires.map_or_else(|| "until it is revoked".to_owned(), |at| format!("until {at}"));
    out.message(&format!("{} is valid {expires}", args.name));
    Ok(Exit::Done)
}

/// Fails if the node runs version 0.1.0, which would ignore the role and create an administrator.
/// That release is detected by its lack of the sessions endpoint.
async fn require_roles(client: &Client) -> Result<(), CliError> {
    match client.sessions().await {
        Err(ClientError::Problem(problem)) if problem.kind == api::ProblemKind::NotFound => {
            Err(CliError::new("the node's version does not support roles").next("steadfast cluster upgrade"))
        }
        response => Ok(response.map(drop)?),
    }
}

fn file_names(name: &CredentialName, form: CredentialForm) -> Vec<String> {
    let ca = "ca.pem".to_owned();
    match form {
        CredentialForm::Token => vec![ca, format!("{name}.token")],
        CredentialForm::Certificate => vec![ca, format!("{name}.crt"), format!("{name}.key")],
    }
}

/// Returns the file contents in the same order as `file_names`.
fn file_contents(created: &CredentialResponse, form: CredentialForm) -> Result<Vec<&str>, CliError> {
    let ca = created.ca_certificate.as_str();
    let contents = match (form, &created.token, &created.certificate, &created.key) {
        (CredentialForm::Token, Some(token), ..) => vec![ca, token],
        (CredentialForm::Certificate, _, Some(certificate), Some(key)) => vec![ca, certificate, key],
        _ => {
            return Err(CliError::new(format!(
                "the node created `{}` but did not return its secret",
                created.name
            ))
            .next(format!("steadfast credential revoke {}", created.name)));
        }
    };
    Ok(contents)
}

fn render_credentials(credentials: &[CredentialInfo], width: Option<u16>) -> String {
    if credentials.is_empty() {
        return "no credentials\n".to_owned();
    }
    let row = |credential: &CredentialInfo| {
        let form = match credential.form {
            CredentialForm::Token => "token",
            CredentialForm::Certificate => "certificate",
        };
        let expires = credential.expires.as_deref().unwrap_or("never");
        [credential.name.as_str(), form, credential.role.as_str(), expires, &credential.by]
            .map(sanitize)
            .to_vec()
    };
    table(&["NAME", "KIND", "ROLE", "EXPIRES", "CREATED BY"], credentials.iter().map(row).collect(), width)
}
