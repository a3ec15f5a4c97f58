//! The encryption of replication.
//!
//! A replica does not verify the primary's certificate: SCRAM with channel binding proves that the other end of the TLS
//! session knows the replication password, whichever certificate the administrator has installed.

use super::generated::quote_option;
use super::operation::{OperationResult, failed};
use super::server::Server;
use resource_api::replication::Peer;
use std::path::Path;

/// The node attribute with the server's value of `ssl`.
const ATTRIBUTE: &str = "tls";
/// The beginning of the TLS options in a connection string. They come last.
const OPTIONS_START: &str = " sslmode=";

/// A connection string without the options of [`tls_options`].
pub(super) fn without_options(connection: &str) -> &str {
    connection.split_once(OPTIONS_START).map_or(connection, |(rest, _)| rest)
}

/// Tells the other instances whether they can insist on TLS if this one becomes their primary.
pub(super) async fn announce_tls(server: &mut Server) -> OperationResult<()> {
    let setting = server.query_row("SHOW ssl").await?;
    server.attributes.announce_value(ATTRIBUTE, setting.text_at(0).to_owned());
    Ok(())
}

/// Fails if the server could not read a TLS file that `config_file` names. A reload would only log that.
pub(super) async fn check_tls_files(server: &Server, config_file: &Path) -> OperationResult<()> {
    if server.read_setting(config_file, "ssl").await? != "on" {
        return Ok(());
    }
    for name in ["ssl_cert_file", "ssl_key_file", "ssl_ca_file"] {
        let path = server.read_setting(config_file, name).await?;
        let check = move |dir: &Path| {
            let error = std::fs::File::open(dir.join(&path)).err();
            Ok(error.map(|error| format!("cannot read {path}, the `{name}`: {error}")))
        };
        server.host.with_data_dir(check).await?.map_or(Ok(()), |problem| Err(failed(problem)))?;
    }
    Ok(())
}

/// The end of the connection string for `primary`.
pub(super) fn tls_options(server: &Server, primary: &Peer) -> String {
    if server.attributes.read_value(&primary.name, ATTRIBUTE).as_deref() != Some("on") {
        return String::new();
    }
    // libpq would verify the certificate against a `root.crt` in the user's home directory.
    let no_authority = quote_option(&server.host.files_dir.join("absent.crt").to_string_lossy());
    format!("{OPTIONS_START}require channel_binding=require sslrootcert={no_authority}")
}
