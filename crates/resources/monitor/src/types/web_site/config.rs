//! Generates the nginx configuration of a site.
//!
//! Every value from the cluster configuration is put in double quotes, with quotes and backslashes escaped. Characters
//! that nginx cannot quote are rejected: `$`, which starts a variable even in quotes, and control characters.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;

/// The inputs of the configuration.
pub(super) struct Site<'a> {
    pub(super) root: &'a str,
    pub(super) listen: SocketAddr,
    pub(super) server_name: Option<&'a str>,
    /// The site's runtime directory.
    pub(super) run_dir: &'a Path,
    /// User and group of the workers; `None` runs them as the user of the master process.
    pub(super) user: Option<(&'a str, &'a str)>,
    /// The path of the MIME types file.
    pub(super) mime_types: Option<&'a str>,
    /// The modules in [`TEMP_FILE_MODULES`] that this nginx has.
    pub(super) temp_file_modules: &'a [&'a str],
}

/// The optional nginx modules that use temporary files.
pub(super) const TEMP_FILE_MODULES: [&str; 4] = ["proxy", "fastcgi", "uwsgi", "scgi"];

/// A character that nginx cannot quote, and the string that contains it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("nginx does not allow `{0}` in `{1}`; use a name without that character, such as a symbolic link")]
pub(super) struct QuoteError(pub(super) String, pub(super) String);

/// Quotes a string for the nginx configuration.
pub(super) fn quote_value(text: &str) -> Result<String, QuoteError> {
    let mut quoted = String::from("\"");
    for c in text.chars() {
        if c == '$' || c.is_control() {
            return Err(QuoteError(c.escape_debug().to_string(), text.escape_debug().to_string()));
        }
        if matches!(c, '"' | '\\') {
            quoted.push('\\');
        }
        quoted.push(c);
    }
    quoted.push('"');
    Ok(quoted)
}

impl Site<'_> {
    /// Generates the content of the configuration file.
    pub(super) fn render_config(&self) -> Result<String, QuoteError> {
        let in_run_dir = |name: &str| quote_value(&self.run_dir.join(name).to_string_lossy());
        let mut text = String::from("# Made anew at each start.\ndaemon off;\nworker_processes 1;\n");
        // Writing to a `String` cannot fail.
        if let Some((user, group)) = self.user {
            let _ = writeln!(text, "user {} {};", quote_value(user)?, quote_value(group)?);
        }
        let _ = writeln!(text, "pid {};", in_run_dir("nginx.pid")?);
        text += "error_log stderr warn;\nevents { worker_connections 1024; }\nhttp {\n";
        if let Some(types) = self.mime_types {
            let _ = writeln!(text, "  include {};", quote_value(types)?);
        }
        text += "  default_type application/octet-stream;\n  access_log off;\n  server_tokens off;\n";
        text += "  sendfile on;\n";
        let _ = writeln!(text, "  client_body_temp_path {};", in_run_dir("client_body")?);
        for module in self.temp_file_modules {
            let _ = writeln!(text, "  {module}_temp_path {};", in_run_dir(module)?);
        }
        if self.server_name.is_some() {
            // Without an explicit default server, the first server on an address responds to every host name.
            let _ = writeln!(text, "  server {{ listen {} default_server; return 444; }}", self.listen);
        }
        let name = self.server_name.map_or_else(|| Ok("_".to_owned()), quote_value)?;
        let _ = writeln!(text, "  server {{\n    listen {};\n    server_name {name};", self.listen);
        let _ = writeln!(
            text,
            "    root {};\n    index index.html index.htm;\n  }}\n}}",
            quote_value(self.root)?
        );
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_quoted_or_rejected() {
        assert_eq!(quote_value(r#"/a b;{}#'"\"#).unwrap(), r#""/a b;{}#'\"\\""#);
        for bad in ["/srv/$host", "/a\nb", "/a\u{7f}"] {
            assert!(quote_value(bad).unwrap_err().to_string().starts_with("nginx does not allow"), "{bad:?}");
        }
    }

    #[test]
    fn site_renders_complete_configuration() {
        let site = Site {
            root: "/srv/my site",
            listen: "[fd00::1]:80".parse().unwrap(),
            server_name: Some("shop.example.org"),
            run_dir: Path::new("/run/x"),
            user: Some(("www-data", "www-data")),
            mime_types: None,
            temp_file_modules: &["proxy"],
        };
        let text = site.render_config().unwrap();
        for line in [
            "user \"www-data\" \"www-data\";",
            "  proxy_temp_path \"/run/x/proxy\";",
            "    listen [fd00::1]:80;",
            "    server_name \"shop.example.org\";",
            "    root \"/srv/my site\";",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert!(Site { root: "/$x", ..site }.render_config().is_err());
    }
}
