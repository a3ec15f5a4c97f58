//! Locates and queries the server in the same way as the agent: through its Unix socket, with `requirepass`.

use resource_api::Instance;
use resource_api::instance::as_text;
use rustix::process::Pid;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;

/// `INFO replication` needs about 70 bytes for each replica.
const RESPONSE_MAX_BYTES: usize = 1 << 20;
/// The packaged configuration has about 100 KiB.
const CONFIG_MAX_BYTES: usize = 4 << 20;
/// The kernel truncates the name of a process to this length.
const PROCESS_NAME_MAX_BYTES: usize = 15;

/// The agent's parameters, with its defaults.
pub(super) struct Server {
    program: PathBuf,
    config: PathBuf,
    socket: PathBuf,
    pub(super) port: u16,
    /// The port of each node's server, if replication is tunnelled.
    pub(super) tunnel_ports: BTreeMap<String, u16>,
}

impl Server {
    pub(super) fn from_instance(instance: &Instance) -> Self {
        let get =
            |name: &str, default: &str| instance.parameters.get(name).map_or_else(|| default.into(), as_text);
        let config =
            if Path::new("/etc/redis.conf").is_file() { "/etc/redis.conf" } else { "/etc/redis/redis.conf" };
        let tunnel_port = |item: &str| {
            let (node, port) = item.split_once(':')?;
            Some((node.to_owned(), port.parse().ok()?))
        };
        Self {
            program: get("bin", "redis-server").into(),
            config: get("config", config).into(),
            socket: format!("{}/{}", get("rundir", "/var/run/redis"), get("socket_name", "redis.sock"))
                .into(),
            port: get("port", "").parse().unwrap_or(6379),
            tunnel_ports: get("tunnel_port_map", "")
                .replace(' ', "")
                .split(';')
                .filter_map(tunnel_port)
                .collect(),
        }
    }

    /// The process that listens on the socket, even if it is stopped. Redis overwrites its environment, so the marker
    /// of the resource cannot identify it.
    pub(super) async fn find_process(&self) -> Option<Pid> {
        let pid = UnixStream::connect(&self.socket).await.ok()?.peer_cred().ok()?.pid()?;
        // The server's user controls the socket's directory, and must not be able to name another program.
        let name = std::fs::read(format!("/proc/{pid}/comm")).ok()?;
        let expected = self.program.file_name()?.as_encoded_bytes().iter().take(PROCESS_NAME_MAX_BYTES);
        Pid::from_raw(pid).filter(|_| name.trim_ascii_end().iter().eq(expected))
    }

    pub(super) async fn connect(&self) -> io::Result<Connection> {
        let mut connection = Connection(BufReader::new(UnixStream::connect(&self.socket).await?));
        // The file and its directory usually belong to the server's user.
        let path = self.config.clone();
        let read = scheduling::spawn_blocking(move || {
            confined::if_found(confined::read_file(&path, CONFIG_MAX_BYTES))
        });
        let config = match read.await.map_err(io::Error::other)? {
            Ok(config) => config.unwrap_or_default(),
            // Only a server that requires a password needs the file.
            Err(error) => {
                return connection.run_command(&["SELECT", "0"]).await.map(|_| connection).map_err(|_| error);
            }
        };
        if let Some(password) = find_password(&String::from_utf8_lossy(&config)) {
            // As for the agent, a rejected password matters only if the server requires one.
            let _ = connection.run_command(&["AUTH", password]).await;
        }
        Ok(connection)
    }

    /// Describes an exit of the server during the agent's `action`, as a clause.
    pub(super) fn describe_exit(&self, action: &str) -> String {
        let config = self.config.display();
        format!(
            "the Redis server exited during `{action}`; see its log file, which `grep ^logfile {config}` names"
        )
    }

    /// Describes a failed query, as a clause.
    pub(super) fn describe_failure(&self, error: &io::Error) -> String {
        let (socket, config) = (self.socket.display(), self.config.display());
        format!(
            "the replication state cannot be read from {socket} ({error}); check `requirepass` in {config}"
        )
    }
}

/// The value of the last `requirepass` directive. Like the agent, this does not remove quotes or follow includes.
fn find_password(config: &str) -> Option<&str> {
    config.lines().rev().find_map(|line| line.trim().strip_prefix("requirepass")).map(str::trim)
}

/// A connection in the Redis protocol, version 2.
pub(super) struct Connection(BufReader<UnixStream>);

impl Connection {
    /// Runs a command whose response is a status, an integer or a string.
    pub(super) async fn run_command(&mut self, words: &[&str]) -> io::Result<String> {
        let items: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
        self.0.write_all(format!("*{}\r\n{items}", words.len()).as_bytes()).await?;
        let mut line = String::new();
        (&mut self.0).take(RESPONSE_MAX_BYTES as u64).read_line(&mut line).await?;
        let invalid = || io::Error::other("the response is not valid");
        match line.trim_end().split_at_checked(1).ok_or(io::ErrorKind::UnexpectedEof)? {
            ("+" | ":", text) => Ok(text.to_owned()),
            ("-", message) => Err(io::Error::other(message.chars().take(100).collect::<String>())),
            ("$", length) => {
                let length =
                    length.parse().ok().filter(|length| *length <= RESPONSE_MAX_BYTES).ok_or_else(invalid)?;
                let mut data = vec![0; length + "\r\n".len()];
                self.0.read_exact(&mut data).await?;
                Ok(String::from_utf8_lossy(&data[..length]).into_owned())
            }
            _ => Err(invalid()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run_with_response(response: &str) -> Result<String, String> {
        let (near, mut far) = UnixStream::pair().unwrap();
        far.write_all(response.as_bytes()).await.unwrap();
        far.shutdown().await.unwrap();
        Connection(BufReader::new(near)).run_command(&["INFO"]).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn configuration_that_is_not_a_regular_file_matters_only_if_a_password_is_required() {
        let dir = tempfile::tempdir().unwrap();
        let (socket, config) = (dir.path().join("socket"), PathBuf::from("/dev/null"));
        let listener = tokio::net::UnixListener::bind(&socket).unwrap();
        let server =
            Server { program: PathBuf::new(), config, socket, port: 0, tunnel_ports: BTreeMap::new() };
        for (response, expected) in
            [("+OK\r\n", None), ("-NOAUTH\r\n", Some("/dev/null is not a regular file"))]
        {
            let respond = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.write_all(response.as_bytes()).await.map(|()| stream).unwrap()
            };
            let (connection, _stream) = tokio::join!(server.connect(), respond);
            assert_eq!(connection.err().map(|error| error.to_string()).as_deref(), expected);
        }
    }

    #[tokio::test]
    async fn redis_responses_are_decoded_and_invalid_ones_rejected() {
        assert_eq!(run_with_response("+OK\r\n").await.as_deref(), Ok("OK"));
        assert_eq!(run_with_response("$4\r\na\r\nb\r\n").await.as_deref(), Ok("a\r\nb"));
        assert_eq!(run_with_response("-NOAUTH required\r\n").await, Err("NOAUTH required".to_owned()));
        for response in ["", "$-1\r\n", "$9\r\nshort", "$99999999999\r\n", "*1\r\n", "ä\r\n"] {
            assert!(run_with_response(response).await.is_err(), "{response:?}");
        }
    }

    #[test]
    fn redis_password_is_the_last_one_that_is_not_a_comment() {
        assert_eq!(find_password("requirepass old\n  requirepass new \n# requirepass x\n"), Some("new"));
        assert_eq!(find_password("# requirepass foobared\n"), None);
    }
}
