//! The Rust declarations of the C interface of native plug-ins. They mirror `include/steadfast_plugin.h`, which
//! documents the interface. This module has only types; the plug-in host makes the calls.

use std::ffi::{c_char, c_void};

/// The oldest ABI version that this software supports.
pub const ABI_OLDEST: u32 = 1;
/// The newest ABI version that this software supports.
pub const ABI_NEWEST: u32 = 1;

/// The function that a library exports.
pub const STARTUP_SYMBOL: &str = "steadfast_plugin_startup";
/// The optional symbol with the oldest and newest ABI version that a library supports.
pub const ABI_SYMBOL: &str = "steadfast_plugin_abi";

/// The exit codes of `steadfast-plugin-host`. Any other exit, such as by a signal, is a crash.
pub mod exit {
    /// The daemon requested the exit or has disconnected.
    pub const DONE: u8 = 0;
    /// The daemon violated the protocol.
    pub const PROTOCOL: u8 = 1;
    /// The command line is invalid.
    pub const USAGE: u8 = 2;
    /// The library could not be loaded. The host sends `LoadFailed` first.
    pub const LOAD: u8 = 3;
    /// The library's startup function failed. The host sends `LoadFailed` first.
    pub const STARTUP: u8 = 4;
    /// A call missed its deadline. The host sends the timeout as its response first.
    pub const HUNG: u8 = 5;
}

/// The result of a call.
pub type Status = i32;
/// Success; for a health check, the resource is running.
pub const OK: Status = 0;
/// Generic failure.
pub const FAILED: Status = 1;
/// A parameter is invalid on this node.
pub const ARGUMENTS: Status = 2;
/// The type does not implement the call.
pub const UNIMPLEMENTED: Status = 3;
/// Insufficient privileges.
pub const PERMISSION: Status = 4;
/// A dependency is not installed on this node.
pub const NOT_INSTALLED: Status = 5;
/// A parameter is invalid on every node.
pub const NOT_CONFIGURED: Status = 6;
/// For a health check: the resource is completely stopped.
pub const NOT_RUNNING: Status = 7;

/// A configured parameter.
#[repr(C)]
#[derive(Debug, Clone, Copy)]
pub struct ParameterValue {
    /// The parameter name.
    pub name: *const c_char,
    /// The parameter value.
    pub value: *const c_char,
}

/// A resource, as passed to `open`.
#[repr(C)]
#[derive(Debug, Clone, Copy)]
pub struct Resource {
    /// The size of this structure in bytes.
    pub size: u32,
    /// The group name.
    pub group: *const c_char,
    /// The resource name.
    pub name: *const c_char,
    /// The node name.
    pub node: *const c_char,
    /// The configured parameters.
    pub parameters: *const ParameterValue,
    /// Number of `parameters`.
    pub parameters_count: usize,
}

/// The services that the host offers to a library.
#[repr(C)]
#[derive(Debug, Clone, Copy)]
pub struct Host {
    /// The size of this structure in bytes.
    pub size: u32,
    /// The oldest ABI version that the host supports.
    pub abi_oldest: u32,
    /// The newest ABI version that the host supports.
    pub abi_newest: u32,
    /// Writes a line to the log.
    pub log: Option<unsafe extern "C" fn(resource: *const c_char, text: *const c_char)>,
    /// Reports that a resource has just failed.
    pub failed: Option<unsafe extern "C" fn(group: *const c_char, name: *const c_char, text: *const c_char)>,
}

/// The description of a parameter.
#[repr(C)]
#[derive(Debug, Clone, Copy)]
pub struct Parameter {
    /// The size of this structure in bytes.
    pub size: u32,
    /// The parameter name.
    pub name: *const c_char,
    /// A one-line summary.
    pub summary: *const c_char,
    /// The default value.
    pub default_value: *const c_char,
    /// Nonzero if the parameter is required.
    pub required: i32,
}

/// The opaque handle returned by `open`.
pub type Handle = *mut c_void;

/// An entry point that takes only the handle and a buffer for an error message.
pub type Call = unsafe extern "C" fn(handle: Handle, text: *mut c_char, text_size: usize) -> Status;

/// The signature of `open`.
pub type Open = unsafe extern "C" fn(
    resource: *const Resource,
    handle: *mut Handle,
    text: *mut c_char,
    text_size: usize,
) -> Status;

/// The signature of `control`.
pub type Control = unsafe extern "C" fn(
    handle: Handle,
    request: *const c_char,
    text: *mut c_char,
    text_size: usize,
) -> Status;

/// A resource type.
#[repr(C)]
#[derive(Debug, Clone, Copy)]
pub struct Type {
    /// The size of this structure in bytes.
    pub size: u32,
    /// The type name in the cluster configuration.
    pub name: *const c_char,
    /// The version of the type.
    pub version: *const c_char,
    /// A one-line summary.
    pub summary: *const c_char,
    /// The parameters that the type accepts.
    pub parameters: *const Parameter,
    /// Number of `parameters`.
    pub parameters_count: usize,
    /// Creates a handle. This and the next five entry points are required.
    pub open: Option<Open>,
    /// Frees a handle.
    pub close: Option<unsafe extern "C" fn(handle: Handle)>,
    /// Starts the resource.
    pub online: Option<Call>,
    /// Stops the resource gracefully.
    pub offline: Option<Call>,
    /// The quick health check.
    pub looks_alive: Option<Call>,
    /// The thorough health check.
    pub is_alive: Option<Call>,
    /// Stops the resource forcibly.
    pub terminate: Option<Call>,
    /// Acquires a reservation.
    pub reserve: Option<Call>,
    /// Releases the reservation.
    pub release: Option<Call>,
    /// Validates the parameters.
    pub validate: Option<Call>,
    /// Handles a type-specific request.
    pub control: Option<Control>,
}

/// The table returned by the startup function.
#[repr(C)]
#[derive(Debug, Clone, Copy)]
pub struct Plugin {
    /// The size of this structure in bytes.
    pub size: u32,
    /// The ABI version that the library uses.
    pub abi: u32,
    /// The plug-in name.
    pub name: *const c_char,
    /// The plug-in version.
    pub version: *const c_char,
    /// The resource types that the plug-in provides.
    pub types: *const *const Type,
    /// Number of `types`.
    pub types_count: usize,
}

/// The signature of the startup function.
pub type Startup =
    unsafe extern "C" fn(host: *const Host, text: *mut c_char, text_size: usize) -> *const Plugin;
