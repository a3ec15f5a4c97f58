//! A small D-Bus client for systemd.
//!
//! * [`handshake`] connects and authenticates.
//! * [`message`] encodes and decodes messages.
//! * [`wire`] encodes values and validates untrusted input.
//!
//! Like `systemctl` when run as root, the client uses systemd's private peer-to-peer socket. That works on a host
//! without a message bus, before the bus is up, and while it restarts. General-purpose clients reject the messages on
//! this socket, because they carry a sender that only a bus could vouch for, and a monitor needs only six calls and
//! four signals.
//!
//! One connection serves all units of a monitor. One task reads from it and routes each response to its caller and each
//! signal to the listeners of that unit, so that a thousand units do not wake each other. When systemd is re-executed,
//! the connection closes, pending calls fail, and the next caller reconnects.

mod hail;
mod message;
mod wire;

use message::{FIRST, Kind, Message};
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};
pub(super) use wire::Arg;
use wire::Value;

const MANAGER: &str = "/org/freedesktop/systemd1";
const INTERFACE: &str = "org.freedesktop.systemd1.Manager";
const PROPERTIES: &str = "org.freedesktop.DBus.Properties";

/// Number of calls that are queued while systemd is not reading. Further callers wait for space in the queue.
const QUEUE: usize = 64;

/// The reason why a D-Bus call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Trouble {
    /// systemd returned an error, with this name and message.
    #[error("{1}")]
    Refused(String, String),
    /// The response to this method or property has an unexpected type.
    #[error("unexpected response from systemd for `{0}`")]
    Odd(String),
    /// The connection was closed or could not be established.
    #[error("{0}")]
    Broken(String),
}

/// A systemd signal about a unit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Signal {
    /// The properties of the unit may have changed.
    Changed,
    /// The job with this path has finished with this result.
    JobOver(String, String),
}

/// Connects to systemd on demand.
pub(super) struct Bus {
    socket: PathBuf,
    held: tokio::sync::Mutex<Option<Line>>,
}

/// An open connection. It is closed when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Line {
    out: mpsc::Sender<Vec<u8>>,
    desk: Arc<Mutex<Desk>>,
}

/// The pending calls and signal listeners of a connection.
#[derive(Default)]
struct Desk {
    /// The serial of the last call.
    last: u32,
    answers: HashMap<u32, oneshot::Sender<Message>>,
    /// Listeners by the unit's object path (for property changes) or name (for finished jobs).
    signals: HashMap<String, Vec<mpsc::UnboundedSender<Signal>>>,
    /// The reason why the connection was closed.
    over: Option<String>,
}

fn open(pending: &Mutex<Desk>) -> MutexGuard<'_, Desk> {
    pending.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Bus {
    pub(super) fn at(socket: PathBuf) -> Self {
        Self { socket, held: tokio::sync::Mutex::default() }
    }

    /// Returns the current connection, and reconnects if it has been closed.
    ///
    /// # Errors
    /// Fails if no connection can be established.
    pub(super) async fn line(&self) -> Result<Line, Trouble> {
        let mut current = self.held.lock().await;
        if let Some(connection) = &*current
            && open(&connection.desk).over.is_none()
        {
            return Ok(connection.clone());
        }
        *current = None;
        let stream = hail::connect(&self.socket).await;
        let stream =
            stream.map_err(|error| Trouble::Broken(format!("{}: {error}", self.socket.display())))?;
        let (out, calls) = mpsc::channel(QUEUE);
        let pending = Arc::<Mutex<Desk>>::default();
        tokio::spawn(serve(stream, calls, pending.clone()));
        let connection = Line { out, desk: pending };
        *current = Some(connection.clone());
        Ok(connection)
    }
}

/// Reads and writes until either fails, then fails all pending calls and closes all listeners.
async fn serve(stream: UnixStream, calls: mpsc::Receiver<Vec<u8>>, pending: Arc<Mutex<Desk>>) {
    let (from, to) = stream.into_split();
    let why = tokio::select! {
        why = hear(from, &pending) => why,
        why = speak(to, calls) => why,
    };
    *open(&pending) =
        Desk { over: Some(format!("the connection to systemd was closed: {why}")), ..Desk::default() };
}

async fn speak(mut to: OwnedWriteHalf, mut calls: mpsc::Receiver<Vec<u8>>) -> String {
    while let Some(call) = calls.recv().await {
        if let Err(error) = to.write_all(&call).await {
            return error.to_string();
        }
    }
    "no longer in use".to_owned()
}

async fn hear(mut from: OwnedReadHalf, pending: &Mutex<Desk>) -> String {
    loop {
        match next(&mut from).await {
            Ok(message) => open(pending).give(message),
            Err(error) => return error.to_string(),
        }
    }
}

async fn next(from: &mut OwnedReadHalf) -> std::io::Result<Message> {
    let mut first = [0; FIRST];
    from.read_exact(&mut first).await?;
    let length = message::whole(&first).map_err(std::io::Error::other)?;
    let mut bytes = first.to_vec();
    // The announced length is untrusted, so allocate only as data arrives.
    from.take((length - FIRST) as u64).read_to_end(&mut bytes).await?;
    Message::read(&bytes).map_err(std::io::Error::other)
}

impl Desk {
    fn give(&mut self, message: Message) {
        match (message.kind, message.member.as_str(), message.body.as_slice()) {
            (Kind::Return | Kind::Error, ..) => {
                if let Some(caller) = self.answers.remove(&message.answers) {
                    // The caller may have been cancelled.
                    let _ = caller.send(message);
                }
            }
            (Kind::Signal, "PropertiesChanged", _) => self.notify_listeners(&message.path, &Signal::Changed),
            (Kind::Signal, "UnitRemoved", [_, Value::Text(_, path)]) => {
                self.notify_listeners(path, &Signal::Changed);
            }
            (
                Kind::Signal,
                "JobRemoved",
                [_, Value::Text(_, job), Value::Text(_, unit), Value::Text(_, result)],
            ) => {
                self.notify_listeners(unit, &Signal::JobOver(job.clone(), result.clone()));
            }
            (Kind::Signal, "Reloading", [Value::Flag(false)]) => {
                // After a reload, any unit may have changed.
                let all: Vec<String> = self.signals.keys().cloned().collect();
                all.iter().for_each(|key| self.notify_listeners(key, &Signal::Changed));
            }
            _ => {}
        }
    }

    fn notify_listeners(&mut self, key: &str, signal: &Signal) {
        if let Some(all) = self.signals.get_mut(key) {
            all.retain(|listener| listener.send(signal.clone()).is_ok());
            if all.is_empty() {
                self.signals.remove(key);
            }
        }
    }

    /// Allocates a serial number, and returns it with the receiver for the response.
    fn expect(&mut self) -> Result<(u32, oneshot::Receiver<Message>), Trouble> {
        if let Some(why) = &self.over {
            return Err(Trouble::Broken(why.clone()));
        }
        // Remove the entries of cancelled callers.
        self.answers.retain(|_, caller| !caller.is_closed());
        self.last = self.last.checked_add(1).unwrap_or(1);
        let (caller, response) = oneshot::channel();
        self.answers.insert(self.last, caller);
        Ok((self.last, response))
    }
}

impl Line {
    /// Calls a method and waits for the response.
    async fn call(
        &self,
        path: &str,
        interface: &str,
        method: &str,
        args: &[Arg<'_>],
    ) -> Result<Vec<Value>, Trouble> {
        let (serial, response) = open(&self.desk).expect()?;
        let sent = self.out.send(message::call(serial, path, interface, method, args)).await;
        let broken = || {
            let why = open(&self.desk).over.clone();
            Trouble::Broken(why.unwrap_or_else(|| "the connection to systemd was closed".to_owned()))
        };
        sent.map_err(|_| broken())?;
        let response = response.await.map_err(|_| broken())?;
        if response.kind == Kind::Return {
            return Ok(response.body);
        }
        let error_text = match response.body.into_iter().next() {
            Some(Value::Text(_, text)) => text,
            _ => response.error.clone(),
        };
        Err(Trouble::Refused(response.error, error_text))
    }

    /// Calls a method of the manager and discards the result.
    pub(super) async fn manager(&self, method: &str, args: &[Arg<'_>]) -> Result<(), Trouble> {
        self.call(MANAGER, INTERFACE, method, args).await.map(drop)
    }

    /// Calls a method of the manager that returns an object path.
    pub(super) async fn path(&self, method: &str, args: &[Arg<'_>]) -> Result<String, Trouble> {
        match self.call(MANAGER, INTERFACE, method, args).await?.pop() {
            Some(Value::Text(b'o', path)) => Ok(path),
            _ => Err(Trouble::Odd(method.to_owned())),
        }
    }

    /// Reads a property.
    pub(super) async fn get<T: Property>(&self, path: &str, interface: &str, property: &str) -> Result<T, Trouble> {
        let args = [Arg::Text(interface), Arg::Text(property)];
        let value = self.call(path, PROPERTIES, "Get", &args).await?.pop();
        value.and_then(T::from).ok_or_else(|| Trouble::Odd(property.to_owned()))
    }

    /// Returns systemd's unit search path, in order of precedence.
    pub(super) async fn unit_folders(&self) -> Result<Vec<String>, Trouble> {
        self.get(MANAGER, INTERFACE, "UnitPath").await
    }

    /// Subscribes to the signals for these object paths or unit names. The channel closes with the connection.
    pub(super) fn listen(&self, to: [&str; 2]) -> mpsc::UnboundedReceiver<Signal> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let mut pending = open(&self.desk);
        if pending.over.is_none() {
            for key in to {
                pending.signals.entry(key.to_owned()).or_default().push(sender.clone());
            }
        }
        receiver
    }
}

/// A type that a property value can be converted to.
pub(super) trait Property: Sized {
    /// Converts the value. Returns `None` if it has another type.
    fn from(value: Value) -> Option<Self>;
}

impl Property for String {
    fn from(value: Value) -> Option<Self> {
        if let Value::Text(_, text) = value { Some(text) } else { None }
    }
}

impl Property for i32 {
    fn from(value: Value) -> Option<Self> {
        if let Value::Number(number) = value { number.try_into().ok() } else { None }
    }
}

impl Property for bool {
    fn from(value: Value) -> Option<Self> {
        if let Value::Flag(flag) = value { Some(flag) } else { None }
    }
}

impl Property for Vec<String> {
    fn from(value: Value) -> Option<Self> {
        if let Value::All(all) = value { all.into_iter().map(Property::from).collect() } else { None }
    }
}
