//! A minimal S3 store that can stop honouring `If-Match`, which no real store does on request.

use crate::e2e::cluster::Node;
use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};

pub(super) const PORT: u16 = 9000;

#[derive(Default)]
struct State {
    /// The `ETag` and the content of each object.
    objects: BTreeMap<String, (String, Vec<u8>)>,
    writes: u128,
    ignores_conditions: bool,
}

/// The store stops accepting connections when it is dropped.
#[derive(Default)]
pub(super) struct ObjectStore {
    state: Arc<Mutex<State>>,
    listeners: Vec<TcpStream>,
}

impl ObjectStore {
    /// Serves the objects on all addresses of a lab host.
    pub(super) fn listen_on(&mut self, node: Node<'_>) {
        let listener = node.within(|| TcpListener::bind(("0.0.0.0", PORT))).unwrap();
        self.listeners.push(OwnedFd::from(listener.try_clone().unwrap()).into());
        let state = self.state.clone();
        std::thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                let state = state.clone();
                std::thread::spawn(move || serve(&stream, &state));
            }
        });
    }

    pub(super) fn ignore_conditions(&self, ignores: bool) {
        self.state.lock().unwrap().ignores_conditions = ignores;
    }

    /// The keys of the objects, except the one that the periodic probes write.
    pub(super) fn keys(&self) -> Vec<String> {
        self.state.lock().unwrap().objects.keys().filter(|key| !key.ends_with("-probe")).cloned().collect()
    }
}

impl Drop for ObjectStore {
    fn drop(&mut self) {
        self.listeners.iter().for_each(|listener| drop(listener.shutdown(Shutdown::Both)));
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let head: Vec<String> =
            (&mut reader).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        let Some((method, target)) = head.first().and_then(|line| line.split_once(' ')) else {
            return Ok(());
        };
        let key = target.split(['?', ' ']).next().unwrap().to_owned();
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let mut body = vec![0; header("content-length").map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body)?;
        let mut state = state.lock().unwrap();
        let current = state.objects.get(&key).cloned();
        let holds = header("if-match") == current.as_ref().map(|(etag, _)| etag.as_str());
        let (status, etag, body) = match (method, current) {
            ("GET", Some((etag, content))) => (200, etag, content),
            ("GET", None) => (404, String::new(), b"<Error><Code>NoSuchKey</Code></Error>".to_vec()),
            ("PUT", _) if holds || state.ignores_conditions => {
                state.writes += 1;
                let etag = format!("\"{:032x}\"", state.writes);
                state.objects.insert(key, (etag.clone(), body));
                (200, etag, Vec::new())
            }
            ("PUT", _) => (412, String::new(), Vec::new()),
            _ => {
                state.objects.remove(&key);
                (200, String::new(), Vec::new())
            }
        };
        drop(state);
        let head = format!("HTTP/1.1 {status} -\r\netag: {etag}\r\ncontent-length: {}\r\n\r\n", body.len());
        stream.write_all(&[head.into_bytes(), body].concat())?;
    }
}
