//! Collects what the services of a drill send to the journal and to syslog, neither of which runs in the copy.

use nonpoison::Mutex;
use std::collections::VecDeque;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::{UnixDatagram, UnixListener, UnixStream};

const STREAM_SOCKET: &str = "/run/systemd/journal/stdout";
const NATIVE_SOCKET: &str = "/run/systemd/journal/socket";
const SYSLOG_SOCKET: &str = "/run/systemd/journal/dev-log";

/// systemd begins each stream with this many lines of settings.
const STREAM_HEADER_LINES: usize = 7;

const LINES_MAX: usize = 40;
const LINE_BYTES_MAX: usize = 2 << 10;

/// The latest lines.
#[derive(Clone, Default)]
pub(super) struct Journal(Arc<Mutex<VecDeque<String>>>);

impl Journal {
    pub(super) fn listen() -> io::Result<Self> {
        let journal = Self::default();
        fs::create_dir_all("/run/systemd/journal")?;
        std::os::unix::fs::symlink(SYSLOG_SOCKET, "/dev/log")?;
        let paths = [STREAM_SOCKET, NATIVE_SOCKET, SYSLOG_SOCKET];
        let (streams, native, syslog) = crate::selinux::bind_as_journal(&paths, || {
            (
                UnixListener::bind(STREAM_SOCKET),
                UnixDatagram::bind(NATIVE_SOCKET),
                UnixDatagram::bind(SYSLOG_SOCKET),
            )
        });
        let (streams, collector) = (streams?, journal.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = streams.accept().await {
                tokio::spawn(collector.clone().read_stream(stream));
            }
        });
        tokio::spawn(journal.clone().read_datagrams(native?, native_message));
        tokio::spawn(journal.clone().read_datagrams(syslog?, syslog_message));
        for path in paths {
            fs::set_permissions(path, fs::Permissions::from_mode(0o666))?;
        }
        Ok(journal)
    }

    pub(super) fn text(&self) -> String {
        self.0.lock().iter().flat_map(|line| [line, "\n"]).collect()
    }

    fn push(&self, line: &str) {
        let mut lines = self.0.lock();
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line.trim_end_matches(['\n', '\0']).to_owned());
    }

    async fn read_stream(self, stream: UnixStream) {
        let mut reader = BufReader::new(stream);
        for number in 0.. {
            let mut line = Vec::new();
            match (&mut reader).take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line).await {
                Ok(0) | Err(_) => return,
                Ok(_) if number < STREAM_HEADER_LINES => {}
                Ok(_) => self.push(&String::from_utf8_lossy(&line)),
            }
        }
    }

    async fn read_datagrams(self, socket: UnixDatagram, extract: fn(&str) -> Option<&str>) {
        let mut buffer = [0; LINE_BYTES_MAX];
        while let Ok(length) = socket.recv(&mut buffer).await {
            extract(&String::from_utf8_lossy(&buffer[..length])).inspect(|message| self.push(message));
        }
    }
}

fn native_message(fields: &str) -> Option<&str> {
    fields.lines().find_map(|field| field.strip_prefix("MESSAGE="))
}

/// Removes the priority, the time and the tag from `<30>Jan  1 00:00:00 named[7]: text`.
fn syslog_message(record: &str) -> Option<&str> {
    Some(record.split_once(": ").map_or(record, |(_, text)| text))
}
