//! `steadfast console`: prints a sign-in link for the web console.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;

/// Prints the link and the certificate fingerprint.
pub(crate) async fn run(format: Format, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let link = context.client()?.console_link().await?;
    if format.json {
        return context.out.json(&link).map(|()| Exit::Done);
    }
    context.out.data(&format!("{}\n", link.links.join("\n")))?;
    context.out.message("the link is valid once, for two minutes; the certificate's SHA-256 fingerprint is");
    context.out.message(&format!("  {}", format_fingerprint(&link.fingerprint)));
    Ok(Exit::Done)
}

/// Formats a hex fingerprint as browsers display it: `AB:CD:…`.
fn format_fingerprint(hex: &str) -> String {
    let pairs = hex.as_bytes().chunks(2).map(|pair| String::from_utf8_lossy(pair).to_uppercase());
    pairs.collect::<Vec<_>>().join(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_uses_browser_format() {
        assert_eq!(format_fingerprint("0aff10"), "0A:FF:10");
    }
}
