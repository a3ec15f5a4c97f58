//! An example of a native plug-in in Rust, with two resource types in one library. Use it as a template.
//!
//! `flag-file` is a file, and `flag-folder` a directory, that exists while the resource is online. Both are
//! minimal, but meet all requirements for a type: any later process can find the resource from its parameters
//! alone, `offline` succeeds if the resource is already stopped, and health checks have no side effects.
//!
//! The entry points are thin wrappers: `call_method` converts the handle into a reference and writes the error
//! message to the host's buffer. The types themselves are safe code that returns a `Result`.
#![allow(unsafe_code, reason = "the C interface passes raw pointers and needs unmangled symbols")]

use resource_api::abi;
use std::ffi::{CStr, c_char};
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::ptr;

/// A resource: its path, and whether it is a directory or a file.
struct Flag {
    path: PathBuf,
    is_dir: bool,
}

/// The result of an operation. An error consists of a status code and a message.
type CallResult = Result<(), (abi::Status, String)>;

impl Flag {
    fn online(&self) -> CallResult {
        let created = if self.is_dir { fs::create_dir_all(&self.path) } else { fs::write(&self.path, "") };
        self.convert_result("create", created)
    }

    fn offline(&self) -> CallResult {
        let removed = if self.is_dir { fs::remove_dir(&self.path) } else { fs::remove_file(&self.path) };
        match removed {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => self.convert_result("remove", other),
        }
    }

    fn check(&self) -> CallResult {
        match fs::metadata(&self.path) {
            Ok(metadata) if metadata.is_dir() == self.is_dir => Ok(()),
            Ok(_) => Err((abi::FAILED, format!("{} has the wrong file type", self.path.display()))),
            Err(error) if error.kind() == ErrorKind::NotFound => Err((abi::NOT_RUNNING, String::new())),
            Err(error) => self.convert_result("check", Err(error)),
        }
    }

    fn validate(&self) -> CallResult {
        match self.path.parent() {
            Some(dir) if self.path.is_absolute() && dir.is_dir() => Ok(()),
            _ => Err((
                abi::ARGUMENTS,
                format!("{} is not an absolute path in an existing directory", self.path.display()),
            )),
        }
    }

    fn convert_result(&self, action: &str, result: std::io::Result<()>) -> CallResult {
        let status = |kind| if kind == ErrorKind::PermissionDenied { abi::PERMISSION } else { abi::FAILED };
        let message = |error| format!("could not {action} {}: {error}", self.path.display());
        result.map_err(|error| (status(error.kind()), message(error)))
    }
}

/// Writes a null-terminated message to the host's buffer, truncating it if necessary.
///
/// # Safety
/// `text` must be writable for `size` bytes.
unsafe fn write_reason(text: *mut c_char, size: usize, reason: &str) {
    if let Some(capacity) = size.checked_sub(1) {
        let length = reason.len().min(capacity);
        // SAFETY: `length + 1` does not exceed `size`.
        unsafe {
            ptr::copy_nonoverlapping(reason.as_ptr(), text.cast(), length);
            text.add(length).write(0);
        }
    }
}

/// Calls a method of [`Flag`] for a handle, and converts the result into a status code and a message.
///
/// # Safety
/// `handle` must come from `open` and not be closed yet. `text` must be writable for `size` bytes.
unsafe fn call_method(
    method: fn(&Flag) -> CallResult,
    handle: abi::Handle,
    text: *mut c_char,
    size: usize,
) -> abi::Status {
    // SAFETY: `open` created the handle from a `Box<Flag>`, and the host closes it only after all calls return.
    let flag = unsafe { &*handle.cast::<Flag>() };
    match method(flag) {
        Ok(()) => abi::OK,
        Err((status, reason)) => {
            // SAFETY: guaranteed by the caller.
            unsafe { write_reason(text, size, &reason) };
            status
        }
    }
}

/// Defines a C entry point for each named method of [`Flag`].
macro_rules! calls {
    ($($name:ident)*) => {$(
        unsafe extern "C" fn $name(handle: abi::Handle, text: *mut c_char, size: usize) -> abi::Status {
            // SAFETY: the host passes an open handle and a buffer of `size` bytes, as the header specifies.
            unsafe { call_method(Flag::$name, handle, text, size) }
        }
    )*};
}
calls!(online offline check validate);

unsafe extern "C" fn open<const IS_DIR: bool>(
    resource: *const abi::Resource,
    handle: *mut abi::Handle,
    text: *mut c_char,
    size: usize,
) -> abi::Status {
    // SAFETY: the host passes a structure as the header describes it, valid until this function returns.
    let resource = unsafe { &*resource };
    for index in 0..resource.parameters_count {
        // SAFETY: the array has `parameters_count` entries, whose strings are null-terminated.
        let (name, value) = unsafe {
            let parameter = *resource.parameters.add(index);
            (CStr::from_ptr(parameter.name), CStr::from_ptr(parameter.value))
        };
        if name == c"path" {
            let path = PathBuf::from(value.to_string_lossy().into_owned());
            let flag = Box::new(Flag { path, is_dir: IS_DIR });
            // SAFETY: the host passes a writable location for the handle.
            unsafe { *handle = Box::into_raw(flag).cast() };
            return abi::OK;
        }
    }
    // SAFETY: the host passes a buffer of `size` bytes.
    unsafe { write_reason(text, size, "parameter `path` is missing") };
    abi::NOT_CONFIGURED
}

unsafe extern "C" fn close(handle: abi::Handle) {
    // SAFETY: `open` created the handle from a `Box<Flag>`, and the host closes it only once.
    drop(unsafe { Box::from_raw(handle.cast::<Flag>()) });
}

/// A table that the host reads from any thread.
#[repr(transparent)]
struct Table<T>(T);

// SAFETY: the tables point only to constants and functions, and are never modified.
unsafe impl<T> Sync for Table<T> {}

const fn size<T>() -> u32 {
    // The cast cannot truncate, because every table is far smaller than 4 GiB.
    size_of::<T>() as u32
}

static PARAMETERS: Table<[abi::Parameter; 1]> = Table([abi::Parameter {
    size: size::<abi::Parameter>(),
    name: c"path".as_ptr(),
    summary: c"The path that exists while the resource is online.".as_ptr(),
    default_value: ptr::null(),
    required: 1,
}]);

const fn type_table(name: &'static CStr, summary: &'static CStr, open: abi::Open) -> Table<abi::Type> {
    Table(abi::Type {
        size: size::<abi::Type>(),
        name: name.as_ptr(),
        version: c"1.0".as_ptr(),
        summary: summary.as_ptr(),
        parameters: (&raw const PARAMETERS).cast(),
        parameters_count: 1,
        open: Some(open),
        close: Some(close),
        online: Some(online),
        offline: Some(offline),
        looks_alive: Some(check),
        is_alive: Some(check),
        terminate: Some(offline),
        reserve: None,
        release: None,
        validate: Some(validate),
        control: None,
    })
}

static FILE: Table<abi::Type> = type_table(c"flag-file", c"A file that exists while online.", open::<false>);
static DIRECTORY: Table<abi::Type> =
    type_table(c"flag-folder", c"A directory that exists while online.", open::<true>);
static TYPES: Table<[*const abi::Type; 2]> = Table([(&raw const FILE).cast(), (&raw const DIRECTORY).cast()]);
static PLUGIN: Table<abi::Plugin> = Table(abi::Plugin {
    size: size::<abi::Plugin>(),
    abi: 1,
    name: c"example".as_ptr(),
    version: c"1.0".as_ptr(),
    types: (&raw const TYPES).cast(),
    types_count: 2,
});

/// The oldest and newest ABI version that this library supports.
#[unsafe(no_mangle)]
#[allow(non_upper_case_globals, reason = "the header defines this name")]
pub static steadfast_plugin_abi: [u32; 2] = [1, 1];

/// The startup function, which the host calls once. Returns the plug-in table, or null on an ABI mismatch.
///
/// # Safety
/// `host` must point to a valid host table, and `text` must be writable for `size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn steadfast_plugin_startup(
    host: *const abi::Host,
    text: *mut c_char,
    size: usize,
) -> *const abi::Plugin {
    // SAFETY: the host passes a pointer to its own table.
    let host = unsafe { &*host };
    if !(host.abi_oldest..=host.abi_newest).contains(&1) {
        // SAFETY: the host passes a buffer of `size` bytes.
        unsafe { write_reason(text, size, "this library supports only ABI version 1") };
        return ptr::null();
    }
    (&raw const PLUGIN).cast()
}
