//! Copies and validates the tables that the startup function returns.

use super::{Plugin, describe_abi_mismatch};
use crate::text;
use model::TypeName;
use resource_api::abi::{self, ABI_NEWEST, ABI_OLDEST};
use resource_api::{Kind, Parameter, TypeDescription, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{c_char, c_void};
use std::sync::Arc;

/// The maximum number of types in a library, and of parameters of a type. No real library comes close.
const COUNT_MAX: usize = 256;

/// The description and entry points of a resource type.
pub(crate) struct NativeType {
    pub(crate) description: TypeDescription,
    pub(crate) open: abi::Open,
    pub(crate) close: unsafe extern "C" fn(abi::Handle),
    pub(crate) control: Option<abi::Control>,
    calls: BTreeMap<Verb, abi::Call>,
}

impl NativeType {
    /// The entry point for a verb. The ABI has no `probe`, so `is_alive` is used for it.
    pub(crate) fn entry_point(&self, verb: Verb) -> Option<abi::Call> {
        let verb = if verb == Verb::Probe { Verb::IsAlive } else { verb };
        self.calls.get(&verb).copied()
    }
}

/// Copies a structure that starts with its size. The error is a predicate such as "is null", without a subject.
///
/// # Safety
/// `T` must be plain data for which every bit pattern is valid, and must start with its size as a `u32`. `ptr`
/// must be null, or readable for four bytes and for as many bytes as that size states.
unsafe fn read_struct<T: Copy>(ptr: *const T) -> Result<T, String> {
    if ptr.is_null() {
        return Err("is null".to_owned());
    }
    if !ptr.is_aligned() {
        return Err("is not aligned".to_owned());
    }
    // SAFETY: the pointer is non-null and aligned, and the caller guarantees that it is readable.
    let size = usize::try_from(unsafe { ptr.cast::<u32>().read() }).unwrap_or(usize::MAX);
    if size < size_of::<T>() {
        let size_min = size_of::<T>();
        return Err(format!(
            "declares a size of {size} bytes, but ABI version {ABI_NEWEST} requires {size_min}"
        ));
    }
    // SAFETY: the declared size, which the caller guarantees to be readable, is at least that of `T`.
    Ok(unsafe { ptr.read() })
}

/// Reads the plug-in table and its types. The error lists all problems that make the whole plug-in unusable.
///
/// # Safety
/// `ptr` must point to a plug-in table as the header describes it, valid for the lifetime of the process.
pub(super) unsafe fn read_plugin(ptr: *const abi::Plugin) -> Result<Plugin, Vec<String>> {
    // SAFETY: guaranteed by the caller; `abi::Plugin` is plain data that starts with its size.
    let table = unsafe { read_struct(ptr) }.map_err(|reason| vec![format!("the plug-in table {reason}")])?;
    if !(ABI_OLDEST..=ABI_NEWEST).contains(&table.abi) {
        let abi_version = table.abi.to_string();
        return Err(vec![describe_abi_mismatch(&abi_version, table.abi)]);
    }
    let mut problems = Vec::new();
    // SAFETY: both pointers are strings of the table, or null.
    let (name, version) = unsafe {
        (
            read_string(&mut problems, "the plug-in name", table.name),
            read_string(&mut problems, "the plug-in version", table.version),
        )
    };
    if table.types_count == 0 || table.types_count > COUNT_MAX || table.types.is_null() {
        problems.push(format!("the plug-in declares {} types; expected 1 to {COUNT_MAX}", table.types_count));
        return Err(problems);
    }
    let mut types = BTreeMap::new();
    for number in 0..table.types_count {
        // SAFETY: the array has `types_count` pointers. `read_struct` checks each one for null.
        let type_ptr = unsafe { table.types.add(number).read_unaligned() };
        // SAFETY: as above.
        let kind = unsafe { read_struct(type_ptr) };
        let read = kind.and_then(|kind| {
            // SAFETY: the pointer is a string of the table, or null.
            let name =
                unsafe { text::read(kind.name) }.map_err(|reason| format!("has a name that {reason}"))?;
            let name = name.parse::<TypeName>().map_err(|error| format!("has an invalid name: {error}"))?;
            Ok((name, kind))
        });
        match read {
            Err(reason) => problems.push(format!("type number {} {reason}", number + 1)),
            Ok((name, _)) if name.as_str().contains(':') => {
                problems.push(format!("the name `{name}` of type number {} contains a colon", number + 1));
            }
            Ok((name, kind)) => {
                // SAFETY: `kind` is a copy of a type table, whose pointers stay valid as long as the library.
                let read =
                    unsafe { read_type(&name, &kind) }.map(Arc::new).map_err(|errors| errors.join("; "));
                if types.insert(name.clone(), read).is_some() {
                    problems.push(format!("the plug-in declares type `{name}` twice"));
                }
            }
        }
    }
    if problems.is_empty() { Ok(Plugin { name, version, types }) } else { Err(problems) }
}

/// Reads a required string of a table. If it is invalid, records a problem and returns an empty string.
///
/// # Safety
/// Same requirements as `text::read`.
unsafe fn read_string(problems: &mut Vec<String>, subject: &str, ptr: *const c_char) -> String {
    // SAFETY: guaranteed by the caller.
    unsafe { text::read(ptr) }.unwrap_or_else(|reason| {
        problems.push(format!("{subject} {reason}"));
        String::new()
    })
}

/// Reads an optional string of a table. Returns `None` for a null pointer.
///
/// # Safety
/// Same requirements as `text::read`.
unsafe fn read_optional_string(
    problems: &mut Vec<String>,
    subject: &str,
    ptr: *const c_char,
) -> Option<String> {
    // SAFETY: guaranteed by the caller.
    (!ptr.is_null()).then(|| unsafe { read_string(problems, subject, ptr) })
}

/// Reads and validates one type table. The error lists all of its problems.
///
/// # Safety
/// Each pointer in `kind` must be null or point to the data that the header specifies.
unsafe fn read_type(name: &TypeName, kind: &abi::Type) -> Result<NativeType, Vec<String>> {
    let mut problems = Vec::new();
    // SAFETY: the pointers are strings and an array of the table, or null.
    let (version, summary, parameters) = unsafe {
        let version =
            read_optional_string(&mut problems, "the type's version", kind.version).unwrap_or_default();
        let summary =
            read_optional_string(&mut problems, "the type's summary", kind.summary).unwrap_or_default();
        (version, summary, read_parameters(kind, &mut problems))
    };
    let required = [
        (Verb::Online, kind.online),
        (Verb::Offline, kind.offline),
        (Verb::LooksAlive, kind.looks_alive),
        (Verb::IsAlive, kind.is_alive),
    ];
    for (verb, _) in required.iter().filter(|(_, call)| call.is_none()) {
        problems.push(format!("the type has no function for `{verb}`"));
    }
    let optional = [
        (Verb::Terminate, kind.terminate),
        (Verb::Reserve, kind.reserve),
        (Verb::Release, kind.release),
        (Verb::Validate, kind.validate),
    ];
    let calls: BTreeMap<Verb, abi::Call> =
        required.into_iter().chain(optional).filter_map(|(verb, call)| Some((verb, call?))).collect();
    let (Some(open), Some(close)) = (kind.open, kind.close) else {
        problems.push("the type has no function for `open` or `close`".to_owned());
        return Err(problems);
    };
    if !problems.is_empty() {
        return Err(problems);
    }
    let verbs = calls.keys().copied().chain([Verb::Probe]).chain(kind.control.map(|_| Verb::Control));
    let description = TypeDescription {
        name: name.to_string(),
        version,
        summary,
        description: String::new(),
        parameters,
        verbs: verbs.map(|verb| (verb, None)).collect(),
        promotable: false,
        unanswered: Vec::new(),
    };
    Ok(NativeType { description, open, close, control: kind.control, calls })
}

/// Reads the parameter array of a type, and records any problems.
///
/// # Safety
/// Same requirements as `read_type`.
unsafe fn read_parameters(kind: &abi::Type, problems: &mut Vec<String>) -> Vec<Parameter> {
    let count = kind.parameters_count;
    if count > COUNT_MAX || (count > 0 && kind.parameters.is_null()) {
        problems.push(format!("the type declares {count} parameters; expected at most {COUNT_MAX}"));
        return Vec::new();
    }
    let (mut parsed, mut names) = (Vec::new(), BTreeSet::new());
    let mut ptr = kind.parameters;
    for number in 1..=count {
        // SAFETY: the array has `count` structures, each as large as its `size` member states.
        let parameter = match unsafe { read_struct(ptr) } {
            Ok(parameter) => parameter,
            Err(reason) => {
                problems.push(format!("parameter number {number} {reason}"));
                break;
            }
        };
        let stride = usize::try_from(parameter.size).unwrap_or(0);
        // The next structure starts where this one ends. If it is misaligned, the next iteration reports that.
        ptr = ptr.cast::<c_void>().wrapping_byte_add(stride).cast();
        let subject = format!("the name of parameter number {number}");
        // SAFETY: the pointer is a string of the structure, or null.
        let name = unsafe { read_string(problems, &subject, parameter.name) };
        if name.is_empty() || name.chars().any(|char| char.is_control() || char.is_whitespace()) {
            problems.push(format!("{subject} is invalid: {name:?}"));
        } else if !names.insert(name.clone()) {
            problems.push(format!("the type declares parameter `{name}` twice"));
        }
        // SAFETY: both pointers are strings of the structure, or null.
        let (summary, default) = unsafe {
            let summary =
                read_optional_string(problems, &format!("the summary of `{name}`"), parameter.summary);
            (
                summary,
                read_optional_string(problems, &format!("the default of `{name}`"), parameter.default_value),
            )
        };
        parsed.push(Parameter {
            kind: Kind::Text,
            required: parameter.required != 0,
            default,
            unique: false,
            reloadable: false,
            summary: summary.unwrap_or_default(),
            replaced_by: None,
            name,
        });
    }
    parsed
}
