//! Loads the plug-in's library, calls its startup function and reads its tables.
//!
//! The contents of the tables are copied and validated before use. Non-null pointers are trusted: an invalid
//! one crashes only this process, which exists to contain such faults.
#![allow(unsafe_code, reason = "loading runs foreign code, and its tables are read through pointers")]

mod tables;

use crate::callbacks::HOST;
use crate::text::TextBuffer;
use libloading::os::unix::{Library, RTLD_LOCAL, RTLD_NOW};
use model::TypeName;
use resource_api::abi::{self, ABI_NEWEST, ABI_OLDEST};
use resource_api::message::LoadStage;
use std::collections::BTreeMap;
use std::error::Error as _;
use std::path::Path;
use std::sync::Arc;
pub(crate) use tables::NativeType;

/// A successfully loaded plug-in.
pub(crate) struct Plugin {
    pub(crate) name: String,
    pub(crate) version: String,
    /// The resource types by name. An error is the reason why that type cannot be used.
    pub(crate) types: BTreeMap<TypeName, Result<Arc<NativeType>, String>>,
}

/// The reasons why a plug-in cannot be used, and the stage that failed.
#[derive(Debug)]
pub(crate) struct LoadError {
    pub(crate) stage: LoadStage,
    pub(crate) problems: Vec<String>,
}

impl LoadError {
    fn new(stage: LoadStage, problem: impl Into<String>) -> Self {
        Self { stage, problems: vec![problem.into()] }
    }
}

/// Loads a library and calls its startup function. Runs foreign code, so it may never return.
pub(crate) fn load(path: &Path) -> Result<Plugin, LoadError> {
    let load_error = |prefix: &str, error: &libloading::Error| {
        let reason = error.source().map_or_else(|| error.to_string(), ToString::to_string);
        LoadError::new(LoadStage::Load, format!("{prefix}{reason}"))
    };
    // `RTLD_NOW` makes a missing symbol fail here instead of in the middle of a call. `RTLD_LOCAL` keeps the
    // library's symbols out of the global namespace.
    // SAFETY: this runs the library's constructors, which may do anything. This process exists to isolate them.
    let library = unsafe { Library::open(Some(path), RTLD_NOW | RTLD_LOCAL) };
    let library = library.map_err(|error| load_error("", &error))?;
    // SAFETY: the header declares this symbol as two `uint32_t`. Only its address is taken here.
    let range = unsafe { library.get::<*const [u32; 2]>(abi::ABI_SYMBOL.as_bytes()) };
    let range = range.ok().map(|symbol| {
        // SAFETY: the loader resolved the symbol, so it is mapped. It is read with the type from the header.
        unsafe { symbol.read_unaligned() }
    });
    // SAFETY: the header declares this symbol with this function signature.
    let startup = unsafe { library.get::<abi::Startup>(abi::STARTUP_SYMBOL.as_bytes()) };
    let startup = *startup.map_err(|error| load_error("the library is not a Steadfast plug-in: ", &error))?;
    // Never unload the library, because its threads may still be executing its code.
    std::mem::forget(library);
    if let Some([oldest, newest]) = range
        && (oldest > newest || newest < ABI_OLDEST || oldest > ABI_NEWEST)
    {
        return Err(LoadError::new(
            LoadStage::Startup,
            describe_abi_mismatch(&format!("{oldest} to {newest}"), newest),
        ));
    }
    let mut buffer = TextBuffer::new();
    let (text, size) = buffer.as_raw_parts();
    // SAFETY: the function is called as the header specifies, with a static callback table and a buffer of
    // `size` bytes.
    let table = unsafe { startup(&raw const HOST, text, size) };
    if table.is_null() {
        let reason = match buffer.text() {
            empty if empty.is_empty() => "the startup function failed without giving a reason".to_owned(),
            reason => format!("the startup function failed ({reason})"),
        };
        return Err(LoadError::new(LoadStage::Startup, reason));
    }
    // SAFETY: the pointer is not null, and the startup function returns a plug-in table that lives as long as
    // the library, which is never unloaded.
    let plugin = unsafe { tables::read_plugin(table) };
    plugin.map_err(|problems| LoadError { stage: LoadStage::Startup, problems })
}

/// Describes an ABI version mismatch: the versions of both sides, and which side to change.
fn describe_abi_mismatch(library_versions: &str, newest: u32) -> String {
    let advice = if newest < ABI_OLDEST {
        "the library is too old, so install a newer version of the plug-in"
    } else {
        "the library is too new, so install an older version of the plug-in or upgrade Steadfast"
    };
    format!(
        "the library supports plug-in ABI versions {library_versions}, but this node supports {ABI_OLDEST} to \
         {ABI_NEWEST}; {advice}"
    )
}
