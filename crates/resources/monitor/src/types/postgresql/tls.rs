//! The encryption of replication.
//!
//! A server without a certificate of its own gets a self-signed one. A replica does not verify the certificate: SCRAM with
//! channel binding proves that the other end of the TLS session knows the replication password, whichever certificate
//! the administrator has installed.

use super::config::{self, quote_option, quote_path};
use super::host::{Host, TOOL_TIMEOUT, run_tool};
use super::instance::Supervised;
use super::{Attempt, failed};
use process::Job;
use resource_api::replication::Peer;
use std::path::Path;

/// The node attribute with the server's value of `ssl`.
const ATTRIBUTE: &str = "tls";
/// The file with the certificate and its key.
const PEM_FILE: &str = "server.pem";
/// The beginning of the TLS options in a connection string. They come last.
const OPTIONS_START: &str = " sslmode=";

/// The settings that turn TLS on, unless the server lacks it or has a certificate in its default location.
pub(super) async fn default_settings(host: &Host) -> Attempt<String> {
    if host.with_data_dir(|dir| dir.join("server.crt").try_exists()).await? {
        return Ok(String::new());
    }
    if config::read_file(host, PEM_FILE).is_none() {
        if !supports_tls(host).await {
            return Ok(String::new());
        }
        // The key is ECDSA with SHA-256. Channel binding does not work with Ed25519.
        let made = rcgen::generate_simple_self_signed(["steadfast".to_owned()])
            .map_err(|error| failed(format!("cannot create a TLS certificate: {error}")))?;
        config::write_file(host, PEM_FILE, &(made.cert.pem() + &made.signing_key.serialize_pem()))?;
    }
    let path = quote_path(&host.files_dir.join(PEM_FILE));
    Ok(format!("ssl = on\nssl_cert_file = {path}\nssl_key_file = {path}\n"))
}

async fn supports_tls(host: &Host) -> bool {
    let job = host.tool_job("postgres").arg("-C").arg("ssl_library").arg("-D").arg(&host.data_dir);
    let job = Job { separate_stderr: true, ..job.arg("-c").arg("config_file=/dev/null") };
    run_tool(&job, TOOL_TIMEOUT).await.is_ok_and(|library| !library.trim().is_empty())
}

/// A connection string without the options of [`Supervised::tls_options`].
pub(super) fn without_options(connection: &str) -> &str {
    connection.split_once(OPTIONS_START).map_or(connection, |(rest, _)| rest)
}

impl Supervised {
    /// Tells the other instances whether they can insist on TLS if this one becomes their primary.
    pub(super) async fn announce_tls(&mut self) -> Attempt<()> {
        let setting = self.query_row("SHOW ssl").await?;
        self.set_attribute(ATTRIBUTE, setting.text_at(0).to_owned());
        Ok(())
    }

    /// Fails if the server could not read a TLS file that `config_file` names. A reload would only log that.
    pub(super) async fn check_tls_files(&self, config_file: &Path) -> Attempt<()> {
        if self.read_setting(config_file, "ssl").await? != "on" {
            return Ok(());
        }
        for name in ["ssl_cert_file", "ssl_key_file", "ssl_ca_file"] {
            let path = self.read_setting(config_file, name).await?;
            let check = move |dir: &Path| {
                let error = std::fs::File::open(dir.join(&path)).err();
                Ok(error.map(|error| format!("cannot read {path}, the `{name}`: {error}")))
            };
            self.host.with_data_dir(check).await?.map_or(Ok(()), |problem| Err(failed(problem)))?;
        }
        Ok(())
    }

    /// The end of the connection string for `primary`.
    pub(super) fn tls_options(&self, primary: &Peer) -> String {
        if self.read_attribute(&primary.name, ATTRIBUTE).as_deref() != Some("on") {
            return String::new();
        }
        // libpq would verify the certificate against a `root.crt` in the user's home directory.
        let no_authority = quote_option(&self.host.files_dir.join("absent.crt").to_string_lossy());
        format!("{OPTIONS_START}require channel_binding=require sslrootcert={no_authority}")
    }
}
