//! The per-resource thread that calls the library's functions.
//!
//! A resource keeps the same thread for its whole lifecycle. A library may use thread-local state, and a child
//! process with a parent-death signal receives that signal when the thread that started it exits.
#![allow(unsafe_code, reason = "this module calls the library's functions")]

use crate::library::NativeType;
use crate::main_loop::Event;
use crate::text::TextBuffer;
use nonpoison::RwLock;
use resource_api::instance::as_text;
use resource_api::{Failure, Instance, Outcome, ResourceId, Verb, abi};
use std::ffi::{CString, c_char, c_void};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

/// A command for the worker thread.
pub(crate) enum Work {
    Call { instance: Arc<Instance>, kind: Arc<NativeType>, verb: Verb, request: String },
    Close,
}

/// The result of a call that has returned.
pub(crate) struct Completion {
    pub(crate) id: ResourceId,
    pub(crate) source: CompletionSource,
    pub(crate) outcome: Outcome,
}

/// The thread on which a call completed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CompletionSource {
    /// The worker thread, after a regular call.
    Worker,
    /// The worker thread, after closing the handle. The thread has exited.
    Closed,
    /// The separate thread for a concurrent `terminate`.
    Terminator,
}

/// The handle returned by `open`, or `None` while the resource is closed. A concurrent `terminate` holds the read
/// lock during its call, and the worker opens and closes under the write lock, so a handle is never closed while
/// it is in use.
type HandleSlot = RwLock<Option<AtomicPtr<c_void>>>;

/// The main loop's handle to a worker thread.
pub(crate) struct Worker {
    commands: Sender<Work>,
    slot: Arc<HandleSlot>,
    events: Sender<Event>,
    id: ResourceId,
}

/// The usual stack size of a main thread, which plug-in authors expect. Only the pages in use consume memory.
const STACK_BYTES: usize = 8 << 20;

impl Worker {
    pub(crate) fn start(id: &ResourceId, node: &str, events: &Sender<Event>) -> io::Result<Self> {
        let (commands, receiver) = mpsc::channel();
        let slot = Arc::new(HandleSlot::default());
        let thread = WorkerThread {
            slot: slot.clone(),
            node: CString::new(node)?,
            open: None,
            events: events.clone(),
            id: id.clone(),
        };
        thread_builder(id).spawn(move || thread.run(&receiver))?;
        Ok(Self { commands, slot, events: events.clone(), id: id.clone() })
    }

    /// Queues a command for the thread.
    pub(crate) fn submit(&self, work: Work) {
        // The thread keeps receiving until it gets `Work::Close`.
        let _ = self.commands.send(work);
    }

    /// Calls `terminate` on a separate thread, because the worker thread is blocked in another call.
    pub(crate) fn terminate(&self, kind: Arc<NativeType>) -> io::Result<()> {
        let (slot, events, id) = (self.slot.clone(), self.events.clone(), self.id.clone());
        thread_builder(&id).spawn(move || {
            let open = slot.read();
            let outcome = match (&*open, kind.entry_point(Verb::Terminate)) {
                (Some(handle), Some(call)) => {
                    invoke_entry_point(Verb::Terminate, call, handle.load(Ordering::Acquire))
                }
                (None, _) => Outcome::failed(Failure::Generic, "the resource could not be opened"),
                (_, None) => unimplemented_outcome(Verb::Terminate),
            };
            drop(open);
            let _ =
                events.send(Event::Done(Completion { id, source: CompletionSource::Terminator, outcome }));
        })?;
        Ok(())
    }
}

fn thread_builder(id: &ResourceId) -> thread::Builder {
    thread::Builder::new().name(id.resource.to_string()).stack_size(STACK_BYTES)
}

struct WorkerThread {
    slot: Arc<HandleSlot>,
    node: CString,
    /// The definition and type for which the handle was opened.
    open: Option<(Arc<Instance>, Arc<NativeType>)>,
    events: Sender<Event>,
    id: ResourceId,
}

impl WorkerThread {
    fn run(mut self, commands: &Receiver<Work>) {
        while let Ok(work) = commands.recv() {
            let (by, outcome) = match work {
                Work::Call { instance, kind, verb, request } => {
                    (CompletionSource::Worker, self.call(&instance, &kind, verb, request))
                }
                Work::Close => {
                    self.close();
                    (CompletionSource::Closed, Outcome::done())
                }
            };
            let _ = self.events.send(Event::Done(Completion { id: self.id.clone(), source: by, outcome }));
            if by == CompletionSource::Closed {
                return;
            }
        }
    }

    fn call(
        &mut self,
        instance: &Arc<Instance>,
        kind: &Arc<NativeType>,
        verb: Verb,
        request: String,
    ) -> Outcome {
        if !self.open.as_ref().is_some_and(|(open, _)| Arc::ptr_eq(open, instance)) {
            self.close();
            if let Err(outcome) = self.open(instance, kind) {
                return outcome;
            }
        }
        let Some(handle) = self.handle() else {
            return Outcome::failed(Failure::Undefined, "the resource is not open");
        };
        match (verb, kind.entry_point(verb), kind.control) {
            (Verb::Control, _, Some(control)) => {
                let Ok(request) = CString::new(request) else {
                    return Outcome::failed(Failure::Arguments, "the request contains a null byte");
                };
                let mut buffer = TextBuffer::new();
                let (text, size) = buffer.as_raw_parts();
                // SAFETY: the type's function is called with an open handle of that type, a null-terminated
                // request and a buffer of `size` bytes.
                let status = unsafe { control(handle, request.as_ptr(), text, size) };
                outcome_from_status(verb, status, buffer.text())
            }
            (verb, Some(call), _) => invoke_entry_point(verb, call, handle),
            (verb, None, _) => unimplemented_outcome(verb),
        }
    }

    /// The open handle. It stays valid after the lock is released, because only this thread opens and closes.
    fn handle(&self) -> Option<abi::Handle> {
        let slot = self.slot.read();
        slot.as_ref().map(|handle| handle.load(Ordering::Acquire))
    }

    fn open(&mut self, instance: &Arc<Instance>, kind: &Arc<NativeType>) -> Result<(), Outcome> {
        let null_byte_error = |subject: &str| {
            Outcome::failed(Failure::NotConfigured, format!("{subject} contains a null byte"))
        };
        let to_c_string =
            |subject: &str, text: String| CString::new(text).map_err(|_| null_byte_error(subject));
        let group = to_c_string("the group name", instance.id.group.to_string())?;
        let name = to_c_string("the resource name", instance.id.resource.to_string())?;
        let mut values = Vec::new();
        for (name, value) in &instance.parameters {
            values.push((to_c_string("a parameter name", name.clone())?, to_c_string(name, as_text(value))?));
        }
        let values: Vec<_> = values
            .iter()
            .map(|(name, value)| abi::ParameterValue { name: name.as_ptr(), value: value.as_ptr() })
            .collect();
        let resource = abi::Resource {
            size: u32::try_from(size_of::<abi::Resource>()).unwrap_or(u32::MAX),
            group: group.as_ptr(),
            name: name.as_ptr(),
            node: self.node.as_ptr(),
            parameters: values.as_ptr(),
            parameters_count: values.len(),
        };
        let mut handle = std::ptr::null_mut();
        let mut buffer = TextBuffer::new();
        let (text, size) = buffer.as_raw_parts();
        let mut slot = self.slot.write();
        // SAFETY: this is the type's `open`. The structure and all strings that it points to outlive the call,
        // and the buffer has `size` bytes.
        let status = unsafe { (kind.open)(&raw const resource, &raw mut handle, text, size) };
        if status != abi::OK {
            let failed = outcome_from_status(Verb::Validate, status, buffer.text());
            return Err(Outcome { text: format!("could not open the resource: {}", failed.text), ..failed });
        }
        *slot = Some(AtomicPtr::new(handle));
        self.open = Some((instance.clone(), kind.clone()));
        Ok(())
    }

    fn close(&mut self) {
        let mut slot = self.slot.write();
        if let (Some((_, kind)), Some(handle)) = (self.open.take(), slot.take()) {
            // SAFETY: the handle is closed exactly once, by the type that returned it. No other call can use it,
            // because the write lock is held and the slot is now empty.
            unsafe { (kind.close)(handle.into_inner()) };
        }
    }
}

fn invoke_entry_point(verb: Verb, call: abi::Call, handle: abi::Handle) -> Outcome {
    let mut buffer = TextBuffer::new();
    let (text, size): (*mut c_char, usize) = buffer.as_raw_parts();
    // SAFETY: the type's function is called with an open handle of that type and a buffer of `size` bytes.
    let status = unsafe { call(handle, text, size) };
    outcome_from_status(verb, status, buffer.text())
}

fn unimplemented_outcome(verb: Verb) -> Outcome {
    Outcome::failed(Failure::Unimplemented, format!("the plug-in does not implement `{verb}`"))
}

/// Converts the status code that a call returned into an outcome. Its meaning depends on the verb.
fn outcome_from_status(verb: Verb, status: abi::Status, text: String) -> Outcome {
    let is_health_check = matches!(verb, Verb::Probe | Verb::LooksAlive | Verb::IsAlive);
    let failure = match status {
        abi::OK if is_health_check => return Outcome { text, ..Outcome::running() },
        abi::OK => return Outcome { text, ..Outcome::done() },
        abi::NOT_RUNNING if is_health_check => return Outcome { text, ..Outcome::not_running() },
        abi::NOT_RUNNING if matches!(verb, Verb::Offline | Verb::Terminate) => {
            return Outcome { text, ..Outcome::done() };
        }
        abi::FAILED => Failure::Generic,
        abi::ARGUMENTS => Failure::Arguments,
        abi::UNIMPLEMENTED => Failure::Unimplemented,
        abi::PERMISSION => Failure::Permission,
        abi::NOT_INSTALLED => Failure::NotInstalled,
        abi::NOT_CONFIGURED => Failure::NotConfigured,
        other => {
            let reason =
                format!("`{verb}` returned status {other}, which is undefined for it (message {text:?})");
            return Outcome::failed(Failure::Undefined, reason);
        }
    };
    Outcome::failed(failure, text)
}
