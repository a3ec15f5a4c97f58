//! Callbacks that the plug-in may invoke from any of its threads at any time.
#![allow(unsafe_code, reason = "foreign code calls these functions with raw pointers")]

use crate::main_loop::Event;
use crate::text;
use nonpoison::Mutex;
use resource_api::abi::{ABI_NEWEST, ABI_OLDEST, Host};
use std::ffi::c_char;
use std::io::Write as _;
use std::sync::OnceLock;
use std::sync::mpsc::Sender;

/// The callback table passed to the plug-in's startup function.
pub(crate) static HOST: Host = Host {
    size: size_of::<Host>() as u32,
    abi_oldest: ABI_OLDEST,
    abi_newest: ABI_NEWEST,
    log: Some(log),
    failed: Some(failed),
};

/// The channel to the main loop. It is global because the callbacks receive no context pointer.
static EVENTS: OnceLock<Mutex<Sender<Event>>> = OnceLock::new();

/// Sets the channel on which the `failed` callback notifies the main loop.
pub(crate) fn set_event_sender(events: Sender<Event>) {
    // There is only one main loop. A second call has no effect.
    let _ = EVENTS.set(Mutex::new(events));
}

unsafe extern "C" fn log(resource: *const c_char, line: *const c_char) {
    // SAFETY: the header requires null-terminated strings; `read_lossy` accepts a null pointer.
    let line = unsafe { text::read_lossy(line) };
    let line = if resource.is_null() {
        format!("{line}\n")
    } else {
        // SAFETY: as above.
        format!("{}: {line}\n", unsafe { text::read_lossy(resource) })
    };
    let _ = std::io::stderr().write_all(line.as_bytes());
}

unsafe extern "C" fn failed(group: *const c_char, name: *const c_char, why: *const c_char) {
    // SAFETY: the header requires null-terminated strings; `read_lossy` accepts a null pointer.
    let (group, name) = unsafe { (text::read_lossy(group), text::read_lossy(name)) };
    let why = if why.is_null() {
        String::new()
    } else {
        // SAFETY: as above.
        unsafe { text::read_lossy(why) }
    };
    if let Some(events) = EVENTS.get() {
        let events = events.lock();
        // The main loop lives as long as the process.
        let _ = events.send(Event::Failed { group, name, why });
    }
}
