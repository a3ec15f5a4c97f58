//! A small D-Bus client for systemd.
//!
//! * [`handshake`] connects and authenticates.
//! * [`message`] encodes and decodes messages.
//! * [`wire`] encodes values and validates untrusted input.
//!
//! Like `systemctl` when run as root, the client uses systemd's private peer-to-peer socket. That works on a host
//! without a message bus, before the bus is up, and while it restarts. General-purpose clients reject the messages on
//! this socket, because they carry a sender that only a bus could vouch for, and a monitor needs only a few calls
//! and signals.
//!
//! One connection serves all units of a monitor. One task reads from it and routes each response to its caller and each
//! signal to the listeners of that unit, so that a thousand units do not wake each other. When systemd is re-executed,
//! the connection closes, pending calls fail, and the next caller reconnects.

mod handshake;
mod message;
mod wire;

use super::unit::UnitState;
use message::{FIXED_HEADER_BYTES, Kind, Message};
use nonpoison::Mutex;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, MutexGuard};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};
pub(super) use wire::Arg;
use wire::Value;

pub(super) const UNIT: &str = "org.freedesktop.systemd1.Unit";
pub(super) const SERVICE: &str = "org.freedesktop.systemd1.Service";
const MANAGER: &str = "/org/freedesktop/systemd1";
const INTERFACE: &str = "org.freedesktop.systemd1.Manager";
const PROPERTIES: &str = "org.freedesktop.DBus.Properties";

/// Number of calls that are queued while systemd is not reading. Further callers wait for space in the queue.
const CALL_QUEUE_MAX: usize = 64;

/// The reason why a D-Bus call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum BusError {
    /// systemd returned an error, with this name and message.
    #[error("{1}")]
    Refused(String, String),
    /// The response to this method or property has an unexpected type.
    #[error("unexpected response from systemd for `{0}`")]
    UnexpectedResponse(String),
    /// The connection was closed or could not be established.
    #[error("{0}")]
    Disconnected(String),
}

/// A systemd signal about a unit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Signal {
    /// The properties of the unit may have changed.
    Changed,
    /// The job with this path has finished with this result.
    JobFinished(String, String),
}

/// A Unix signal for the processes of a unit.
#[derive(Debug, Clone, Copy)]
pub(super) enum Signum {
    Kill = 9,
    Terminate = 15,
}

/// Connects to systemd on demand.
pub(super) struct Bus {
    socket: PathBuf,
    connection: tokio::sync::Mutex<Option<Connection>>,
}

/// An open connection. It is closed when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Connection {
    out: mpsc::Sender<Vec<u8>>,
    pending: Arc<Mutex<PendingCalls>>,
    /// When the latest reload that has succeeded began. It is locked during a reload.
    last_reload: Arc<tokio::sync::Mutex<Option<std::time::Instant>>>,
}

/// The pending calls and signal listeners of a connection.
#[derive(Default)]
struct PendingCalls {
    /// The serial of the last call.
    last_serial: u32,
    callers: HashMap<u32, oneshot::Sender<Message>>,
    /// Listeners by the unit's object path (for property changes) or name (for finished jobs).
    signals: HashMap<String, Vec<mpsc::UnboundedSender<Signal>>>,
    /// The reason why the connection was closed.
    close_reason: Option<String>,
}

fn lock_pending(pending: &Mutex<PendingCalls>) -> MutexGuard<'_, PendingCalls> {
    pending.lock()
}

impl Bus {
    pub(super) fn new(socket: PathBuf) -> Self {
        Self { socket, connection: tokio::sync::Mutex::default() }
    }

    /// Returns the current connection, and reconnects if it has been closed.
    pub(super) async fn connect(&self) -> Result<Connection, BusError> {
        let mut current = self.connection.lock().await;
        if let Some(connection) = &*current
            && lock_pending(&connection.pending).close_reason.is_none()
        {
            return Ok(connection.clone());
        }
        *current = None;
        let stream = handshake::connect(&self.socket).await;
        let stream =
            stream.map_err(|error| BusError::Disconnected(format!("{}: {error}", self.socket.display())))?;
        let (out, calls) = mpsc::channel(CALL_QUEUE_MAX);
        let pending = Arc::<Mutex<PendingCalls>>::default();
        scheduling::spawn(run_connection(stream, calls, pending.clone()));
        let connection = Connection { out, pending, last_reload: Arc::default() };
        *current = Some(connection.clone());
        Ok(connection)
    }
}

/// Reads and writes until either fails, then fails all pending calls and closes all listeners.
async fn run_connection(
    stream: UnixStream,
    calls: mpsc::Receiver<Vec<u8>>,
    pending: Arc<Mutex<PendingCalls>>,
) {
    let (from, to) = stream.into_split();
    let why = tokio::select! {
        why = read_messages(from, &pending) => why,
        why = write_calls(to, calls) => why,
    };
    *lock_pending(&pending) = PendingCalls {
        close_reason: Some(format!("the connection to systemd was closed: {why}")),
        ..PendingCalls::default()
    };
}

async fn write_calls(mut to: OwnedWriteHalf, mut calls: mpsc::Receiver<Vec<u8>>) -> String {
    while let Some(call) = calls.recv().await {
        if let Err(error) = to.write_all(&call).await {
            return error.to_string();
        }
    }
    "no longer in use".to_owned()
}

async fn read_messages(mut from: OwnedReadHalf, pending: &Mutex<PendingCalls>) -> String {
    loop {
        match read_message(&mut from).await {
            Ok(message) => lock_pending(pending).dispatch(message),
            Err(error) => return error.to_string(),
        }
    }
}

async fn read_message(from: &mut OwnedReadHalf) -> std::io::Result<Message> {
    let mut first = [0; FIXED_HEADER_BYTES];
    from.read_exact(&mut first).await?;
    let length = message::message_length(&first).map_err(std::io::Error::other)?;
    let mut bytes = first.to_vec();
    // The announced length is untrusted, so allocate only as data arrives.
    from.take((length - FIXED_HEADER_BYTES) as u64).read_to_end(&mut bytes).await?;
    Message::decode(&bytes).map_err(std::io::Error::other)
}

impl PendingCalls {
    fn dispatch(&mut self, message: Message) {
        match (message.kind, message.member.as_str(), message.body.as_slice()) {
            (Kind::Return | Kind::Error, ..) => {
                if let Some(caller) = self.callers.remove(&message.reply_serial) {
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
                self.notify_listeners(unit, &Signal::JobFinished(job.clone(), result.clone()));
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
    fn register_call(&mut self) -> Result<(u32, oneshot::Receiver<Message>), BusError> {
        if let Some(why) = &self.close_reason {
            return Err(BusError::Disconnected(why.clone()));
        }
        // Remove the entries of cancelled callers.
        self.callers.retain(|_, caller| !caller.is_closed());
        self.last_serial = self.last_serial.checked_add(1).unwrap_or(1);
        let (caller, response) = oneshot::channel();
        self.callers.insert(self.last_serial, caller);
        Ok((self.last_serial, response))
    }
}

impl Connection {
    /// Calls a method and waits for the response.
    async fn call(
        &self,
        path: &str,
        interface: &str,
        method: &str,
        args: &[Arg<'_>],
    ) -> Result<Vec<Value>, BusError> {
        let (serial, response) = lock_pending(&self.pending).register_call()?;
        let sent = self.out.send(message::encode_call(serial, path, interface, method, args)).await;
        let broken = || {
            let why = lock_pending(&self.pending).close_reason.clone();
            BusError::Disconnected(why.unwrap_or_else(|| "the connection to systemd was closed".to_owned()))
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
        Err(BusError::Refused(response.error, error_text))
    }

    /// Calls a method of the manager and discards the result.
    pub(super) async fn call_manager(&self, method: &str, args: &[Arg<'_>]) -> Result<(), BusError> {
        self.call(MANAGER, INTERFACE, method, args).await.map(drop)
    }

    /// Makes systemd read the unit files. Callers that wait at the same time share one reload, because each takes up to
    /// seconds, and the probes of many new units would otherwise time out.
    pub(super) async fn reload_units(&self) -> Result<(), BusError> {
        let requested = Some(std::time::Instant::now());
        let mut last_reload = self.last_reload.lock().await;
        if *last_reload <= requested {
            let began = std::time::Instant::now();
            self.call_manager("Reload", &[]).await?;
            *last_reload = Some(began);
        }
        Ok(())
    }

    /// Calls a method of the manager that returns an object path.
    pub(super) async fn call_manager_for_path(
        &self,
        method: &str,
        args: &[Arg<'_>],
    ) -> Result<String, BusError> {
        match self.call(MANAGER, INTERFACE, method, args).await?.pop() {
            Some(Value::Text(b'o', path)) => Ok(path),
            _ => Err(BusError::UnexpectedResponse(method.to_owned())),
        }
    }

    /// Reads a property.
    pub(super) async fn get_property<T: Property>(
        &self,
        path: &str,
        interface: &str,
        property: &str,
    ) -> Result<T, BusError> {
        let args = [Arg::Text(interface), Arg::Text(property)];
        let value = self.call(path, PROPERTIES, "Get", &args).await?.pop();
        value.and_then(T::from).ok_or_else(|| BusError::UnexpectedResponse(property.to_owned()))
    }

    /// Reads a property that only some unit types have. Returns the default value if systemd rejects the request.
    pub(super) async fn optional_property<T: Property + Default>(
        &self,
        path: &str,
        interface: &str,
        property: &str,
    ) -> Result<T, BusError> {
        match self.get_property(path, interface, property).await {
            Err(BusError::Refused(..)) => Ok(T::default()),
            result => result,
        }
    }

    /// Adds the result of its last run to the state of the unit at `path`, unless it runs.
    pub(super) async fn read_result(&self, path: &str, state: &mut UnitState) -> Result<(), BusError> {
        if !state.is_running() {
            // Target units have neither property.
            let interface = super::unit::type_interface(&state.unit);
            state.result = self.optional_property(path, &interface, "Result").await?;
            state.status = self.optional_property(path, &interface, "ExecMainStatus").await?;
        }
        Ok(())
    }

    /// Reads the state of a unit and its pending job. Separate reads could straddle the end of the job.
    pub(super) async fn unit_state(&self, unit: &str) -> Result<UnitState, BusError> {
        const METHOD: &str = "ListUnitsByNames";
        let unexpected = || BusError::UnexpectedResponse(METHOD.to_owned());
        let response = self.call(MANAGER, INTERFACE, METHOD, &[Arg::List(unit)]).await?;
        let [Value::Array(units)] = response.as_slice() else { return Err(unexpected()) };
        let [Value::Struct(fields)] = units.as_slice() else { return Err(unexpected()) };
        // Name, description, load state, active state, substate, followed unit, path, job ID, job type, job path.
        let text = |index: usize| match fields.get(index) {
            Some(Value::Text(_, text)) => Ok(text.clone()),
            _ => Err(unexpected()),
        };
        let (load, active, sub, job) = (text(2)?, text(3)?, text(4)?, text(8)?);
        Ok(UnitState { unit: unit.to_owned(), load, active, sub, job, ..UnitState::default() })
    }

    /// Whether the cgroup of a unit has processes.
    pub(super) async fn has_processes(&self, unit: &str) -> Result<bool, BusError> {
        const METHOD: &str = "GetUnitProcesses";
        match self.call(MANAGER, INTERFACE, METHOD, &[Arg::Text(unit)]).await.as_deref() {
            Ok([Value::Array(processes)]) => Ok(!processes.is_empty()),
            Ok(_) => Err(BusError::UnexpectedResponse(METHOD.to_owned())),
            // systemd unloads a unit only if its cgroup is empty.
            Err(BusError::Refused(name, _)) if name.ends_with(".NoSuchUnit") => Ok(false),
            Err(error) => Err(error.clone()),
        }
    }

    /// Sends a signal to all processes of a unit. Errors are ignored, because systemd reports one if there are none.
    pub(super) async fn signal_unit(&self, unit: &str, signal: Signum) {
        let _ = self
            .call_manager("KillUnit", &[Arg::Text(unit), Arg::Text("all"), Arg::Number(signal as i32)])
            .await;
    }

    /// Returns systemd's unit search path, in order of precedence.
    pub(super) async fn unit_dirs(&self) -> Result<Vec<String>, BusError> {
        self.get_property(MANAGER, INTERFACE, "UnitPath").await
    }

    /// Subscribes to the signals for these object paths or unit names. The channel closes with the connection.
    pub(super) fn subscribe(&self, to: [&str; 2]) -> mpsc::UnboundedReceiver<Signal> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let mut pending = lock_pending(&self.pending);
        if pending.close_reason.is_none() {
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

impl Property for u64 {
    fn from(value: Value) -> Option<Self> {
        if let Value::Unsigned64(number) = value { Some(number) } else { None }
    }
}

impl Property for bool {
    fn from(value: Value) -> Option<Self> {
        if let Value::Flag(flag) = value { Some(flag) } else { None }
    }
}

impl Property for Vec<String> {
    fn from(value: Value) -> Option<Self> {
        if let Value::Array(all) = value { all.into_iter().map(Property::from).collect() } else { None }
    }
}
