//! Resolves host names with `getent` in a child process.
//!
//! `getaddrinfo` cannot be cancelled, and in a statically linked program it loads the system's NSS modules, which can
//! crash the process. Therefore, never pass a host name to a function that takes `ToSocketAddrs`.

use crate::{Job, Termination, run};
use std::io;
use std::net::IpAddr;
use std::time::Duration;

/// Long enough for the resolver to give up on two name servers, at 5 s each, and query the third.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the addresses of a host, in the resolver's order of preference. There is at least one.
pub async fn lookup_host(host: &str) -> io::Result<Vec<IpAddr>> {
    let job = Job::new("/usr/bin/getent").arg("ahosts").arg("--").arg(host);
    let ended = run(&job, LOOKUP_TIMEOUT).await.map_err(io::Error::other)?;
    let addresses = parse_addresses(&ended.output);
    if ended.termination != Termination::Exited(0) || addresses.is_empty() {
        return Err(io::Error::other(format!("`getent ahosts {host}` returned no address")));
    }
    Ok(addresses)
}

/// The distinct addresses in the output of `getent ahosts`.
fn parse_addresses(output: &str) -> Vec<IpAddr> {
    let mut addresses = Vec::new();
    for address in output.lines().filter_map(|line| line.split_whitespace().next()?.parse().ok()) {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_is_listed_once_in_order() {
        let output = "fd00::7   STREAM s3\nfd00::7   DGRAM\n10.0.0.7  STREAM\n10.0.0.7  RAW\n\nwarning: x\n";
        let addresses: Vec<String> = parse_addresses(output).iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["fd00::7", "10.0.0.7"]);
    }
}
