//! `steadfast-plugin-host LIBRARY`: loads one native plug-in and serves its resource types.
//!
//! The daemon is statically linked, so it starts even if shared libraries are broken, but it cannot load any.
//! This program loads one on its behalf. The library is its only argument, and its standard input is a socket
//! to the daemon, on which it speaks the resource monitor protocol (crate `resource-api`).
//!
//! * [`main_loop`] is a single thread that owns all state and receives all input as events. It never calls the
//!   library, so it keeps responding even if the library blocks.
//! * [`hosted_resource`] tracks one resource: queued calls, the running call's deadline and the next health check.
//! * [`worker`] is the per-resource thread that calls the library's functions.
//! * [`library`] loads the library, calls its startup function and validates its tables.
//! * [`callbacks`] contains the functions that the library may call.
//!
//! The library shares this address space and can corrupt any of it. Therefore no state here outlives the
//! process, the daemon treats every frame from it as untrusted, and the process exits if a call misses its
//! deadline (`steadfast_plugin.h` explains why). Before starting this program, the daemon checks the library's
//! files without executing any of their code (crate `elf`).
//!
//! There is deliberately no asynchronous runtime: foreign code blocks, so it needs threads anyway.

mod callbacks;
mod hosted_resource;
mod library;
mod main_loop;
mod stdio;
mod text;
mod wire;
mod worker;

use main_loop::{Event, MainLoop};
use resource_api::abi::exit;
use resource_api::message::Hello;
use resource_api::{FromMonitor, ToMonitor};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;
use wire::{Reader, Writer};

fn main() {
    let code = match serve() {
        Ok(code) => code,
        Err(SetupError { code, reason: why }) => {
            let _ = writeln!(std::io::stderr(), "steadfast-plugin-host: {why}");
            code
        }
    };
    // Skip the library's exit handlers, which may hang while its threads are running.
    stdio::exit_immediately(code);
}

/// An error that prevents the main loop from starting, with the exit code for it.
struct SetupError {
    code: u8,
    reason: String,
}

/// Forwards the daemon's messages to the main loop until the connection closes or fails.
fn forward_messages(reader: &mut Reader, events: &mpsc::Sender<Event>) {
    loop {
        let event = match reader.read_message() {
            Ok(Some(message)) => Event::Message(message),
            Ok(None) => Event::Disconnected(None),
            Err(why) => Event::Disconnected(Some(why)),
        };
        let is_last = matches!(event, Event::Disconnected(_));
        if events.send(event).is_err() || is_last {
            return;
        }
    }
}

fn serve() -> Result<u8, SetupError> {
    let protocol_error = |why: String| SetupError { code: exit::PROTOCOL, reason: why };
    let mut arguments = std::env::args_os().skip(1);
    let (Some(library), None) = (arguments.next().map(PathBuf::from), arguments.next()) else {
        let why = "expected the path of a plug-in library as the only argument, and a socket to the Steadfast \
                   daemon as standard input; this program is started by `steadfast run`";
        return Err(SetupError { code: exit::USAGE, reason: why.to_owned() });
    };
    let library = std::path::absolute(&library).unwrap_or(library);
    let socket = stdio::take_socket().map_err(|error| SetupError {
        code: exit::USAGE,
        reason: format!("standard input is not a socket: {error}"),
    })?;
    let clone = socket.try_clone().map_err(|error| protocol_error(error.to_string()))?;
    let (mut reader, mut writer) = (Reader::new(clone), Writer::new(socket));
    let ours = Hello::current(concat!("steadfast-plugin-host ", env!("CARGO_PKG_VERSION")));
    writer.send(&FromMonitor::Hello { hello: ours.clone() });
    let environment = match reader.read_message().map_err(&protocol_error)? {
        None => return Ok(exit::DONE),
        Some(ToMonitor::Hello { hello, place: environment }) if ours.newest_common(&hello).is_some() => {
            environment
        }
        Some(ToMonitor::Hello { hello, .. }) => {
            return Err(protocol_error(format!(
                "the daemon ({}) supports monitor protocol versions {} to {}, but this program supports {} to {}",
                hello.software, hello.oldest, hello.newest, ours.oldest, ours.newest
            )));
        }
        Some(_) => return Err(protocol_error("the daemon's first message was not `hello`".to_owned())),
    };
    let (events, receiver) = mpsc::channel();
    callbacks::set_event_sender(events.clone());
    let reader_events = events.clone();
    let reading = thread::Builder::new()
        .name("reader".to_owned())
        .spawn(move || forward_messages(&mut reader, &reader_events));
    let (loader_events, path) = (events.clone(), library.clone());
    let loading = thread::Builder::new().name("startup".to_owned()).spawn(move || {
        let _ = loader_events.send(Event::Loaded(library::load(&path)));
    });
    reading.and(loading).map_err(|error| protocol_error(format!("could not start a thread: {error}")))?;
    Ok(MainLoop::new(library, environment, writer, events, main_loop::LOAD_TIMEOUT).run(&receiver))
}
