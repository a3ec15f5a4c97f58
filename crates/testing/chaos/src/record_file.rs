//! A service that keeps its records in a file on the group's disk: the server, and the client's side.
//!
//! The protocol is that of `examples/container/records`. `GET /cgi-bin/records?put=ID` appends a line and responds
//! after fsync, `GET /cgi-bin/records` returns all lines, and the header `X-Instance` names one start of the server.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::client::Instance;
use crate::workload::Service;

const PORT: u16 = 8080;
const PATH: &str = "/cgi-bin/records";
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The file's name in the root directory of the disk.
pub(crate) const FILE_NAME: &str = "records";

/// Serves the records in `dir`. It exits on an I/O error, as a database would.
pub(crate) fn serve(dir: &Path) -> io::Result<Infallible> {
    let path = dir.join(FILE_NAME);
    let mut file = File::options().create(true).append(true).open(&path)?;
    File::open(dir)?.sync_all()?;
    let instance = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))?;
    loop {
        let (mut stream, _) = listener.accept()?;
        let Ok(target) = read_target(&stream) else { continue };
        let body = match target.split_once("?put=") {
            Some((_, id)) => {
                file.write_all(format!("{id}\n").as_bytes())?;
                file.sync_all()?;
                String::new()
            }
            None => fs::read_to_string(&path)?,
        };
        // If this fails, the client gets no acknowledgement, which is allowed.
        let _ =
            stream.write_all(format!("HTTP/1.0 200 OK\r\nX-Instance: {instance}\r\n\r\n{body}").as_bytes());
    }
}

/// Reads the head of a request, and returns its path and query.
fn read_target(stream: &TcpStream) -> io::Result<String> {
    stream.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    let lines = BufReader::new(stream).lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head: Vec<_> = lines.collect::<Result<_, _>>()?;
    let target = head.first().and_then(|line| line.split(' ').nth(1));
    target.map(str::to_owned).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// The ids in the contents of the file. A damaged line is left out, and so counts as a lost record.
pub(crate) fn parse_records(text: &str) -> BTreeSet<u64> {
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

#[derive(Debug)]
pub(crate) struct RecordFile {
    /// Whether the example has no server of its own, so that the test adds this program as one.
    pub(crate) adds_server: bool,
}

impl Service for RecordFile {
    fn write(&self, address: Ipv4Addr, id: u64) -> io::Result<Instance> {
        let (instance, _) = request(address, &format!("{PATH}?put={id}"))?;
        // A container does not know its node. The neighbour cache of the client's host has the one that replied.
        let node = replying_host(&fs::read_to_string("/proc/1/net/arp")?, address);
        let instance = node.and_then(|node| Instance::parse(&format!("n{node}/{instance}")));
        instance.ok_or_else(|| io::Error::other(format!("no member has {address}")))
    }

    fn read_all(&self, address: Ipv4Addr) -> io::Result<BTreeSet<u64>> {
        request(address, PATH).map(|(_, body)| parse_records(&body))
    }

    fn adapt_configuration(&self, text: String) -> String {
        if !self.adds_server {
            // `podman exec` takes longer than the default timeout on user-mode Linux.
            return text.replace(
                "health_command",
                "health_interval = '60s'\nhealth_timeout = '18s'\nhealth_command",
            );
        }
        let program = std::env::current_exe().unwrap_or_default();
        text + &format!(
            "\n[[group.resource]]\nname = 'records'\ntype = 'process'\n\
             command = [{program:?}, '--serve-records', '/srv/data']\n"
        )
    }
}

/// Returns the instance and the body of a response with status 200.
fn request(address: Ipv4Addr, target: &str) -> io::Result<(String, String)> {
    let mut stream = TcpStream::connect_timeout(&SocketAddr::from((address, PORT)), CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(format!("GET {target} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    parse_response(&response).ok_or_else(|| io::Error::other(response.clone()))
}

fn parse_response(response: &str) -> Option<(String, String)> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let instance = head.lines().find_map(|line| line.strip_prefix("X-Instance: "))?;
    (head.split(' ').nth(1) == Some("200")).then(|| (instance.to_owned(), body.to_owned()))
}

/// The number of the lab host whose MAC address `arp_table` lists for `address`.
fn replying_host(arp_table: &str, address: Ipv4Addr) -> Option<u8> {
    let row = arp_table.lines().find(|row| row.starts_with(&format!("{address} ")))?;
    u8::from_str_radix(row.split_whitespace().nth(3)?.rsplit(':').next()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_status_200_is_an_acknowledgement() {
        let parsed = parse_response("HTTP/1.0 200 OK\r\nX-Instance: a\r\n\r\n7\n");
        assert_eq!(parsed, Some(("a".to_owned(), "7\n".to_owned())));
        assert_eq!(parse_response("HTTP/1.0 500 Error\r\nX-Instance: a\r\n\r\n"), None);
        assert_eq!(parse_response(""), None);
    }

    #[test]
    fn damaged_line_counts_as_lost() {
        assert_eq!(parse_records("1\n\0\x002\n3\n"), [1, 3].into());
    }

    #[test]
    fn host_is_found_by_its_mac_address() {
        let table =
            "10.99.0.10 0x1 0x2 02:99:00:00:00:01 * eth0\n10.99.0.1 0x1 0x2 02:99:00:00:00:02 * eth0\n";
        assert_eq!(replying_host(table, Ipv4Addr::new(10, 99, 0, 1)), Some(2));
        assert_eq!(replying_host(table, Ipv4Addr::new(10, 99, 0, 2)), None);
    }
}
