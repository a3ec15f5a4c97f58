//! Golden tests for the JSON formats of stored and sent types. Each crate that has such types imports
//! `test_support::golden` at its root in its tests.
//!
//! A source file that defines such types lists them in `golden::formats!`. Their samples are in the crate's
//! `tests/golden/NAME.v1.json`: an object with an array of samples for each type. The test verifies that:
//!
//! * each sample can be read, and is written back unchanged;
//! * the samples contain every variant of an enum, and every field of a struct.
//!
//! After adding a type, variant or field, add a sample to the file. `UPDATE_GOLDEN=1` then formats the file, and adds the
//! fields that are written with their defaults. It never removes or changes a value, because other versions still
//! write that value and expect to read it.
//!
//! The fields of an enum's variants, and those of a struct with `#[serde(flatten)]`, are compared but not required,
//! because Serde does not list them.

mod shape;
#[cfg(test)]
mod tests;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// Defines the golden test of some types: `crate::golden::formats!("order": Order, Report);`. A renamed type keeps
/// its key in the golden file: `NewName as "OldName"`.
#[macro_export]
macro_rules! formats {
    ($file:literal: $($type:ty $(as $key:literal)?),+ $(,)?) => {
        #[test]
        fn formats_match_golden_file() {
            let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/", $file, ".v1.json");
            $crate::golden::check_file(path, &[$(([$($key,)? stringify!($type)][0], $crate::golden::check_samples::<$type>)),+]);
        }
    };
}

/// [`check_samples`] for one type.
pub type SampleCheck = fn(&[Value], bool) -> Result<Vec<String>, String>;

/// Checks a golden file, or rewrites it if `UPDATE_GOLDEN` is set. Called by `golden::formats!`.
pub fn check_file(path: &str, types: &[(&str, SampleCheck)]) {
    let result = try_check_file(Path::new(path), types, super::is_update());
    result.unwrap_or_else(|error| panic!("{path}: {error}"));
}

fn try_check_file(path: &Path, types: &[(&str, SampleCheck)], is_update: bool) -> Result<(), String> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("{error}; create the file as {{\"TYPE\": [SAMPLE, ...]}}"))?;
    let mut samples: BTreeMap<String, Vec<Value>> =
        serde_json::from_str(&text).map_err(|error| error.to_string())?;
    let (mut sections, mut errors) = (Vec::new(), Vec::new());
    for (name, check) in types {
        match check(&samples.remove(*name).unwrap_or_default(), is_update) {
            Ok(lines) => sections.push(format!("  \"{name}\": [\n    {}\n  ]", lines.join(",\n    "))),
            Err(error) => errors.push(format!("{name}: {error}")),
        }
    }
    errors.extend(samples.keys().map(|name| format!("{name} has samples, but `formats!` does not list it")));
    if !errors.is_empty() {
        return Err(errors.join("\n"));
    }
    if is_update {
        std::fs::write(path, format!("{{\n{}\n}}\n", sections.join(",\n")))
            .map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Checks the samples of one type, and returns them as this version writes them. Called through `golden::formats!`.
///
/// Fails if a sample is not read and written back unchanged, or if a variant or field has no sample. With
/// `may_add_fields`, the output may have more fields than the sample.
pub fn check_samples<T: Serialize + DeserializeOwned>(
    samples: &[Value],
    may_add_fields: bool,
) -> Result<Vec<String>, String> {
    if samples.is_empty() {
        return Err("the file has no sample of this type; add one".to_owned());
    }
    let rewrite = |sample: &Value| {
        let value: T = serde_json::from_str(&sample.to_string())
            .map_err(|error| format!("cannot read {sample}, which other versions may write: {error}"))?;
        serde_json::to_string(&value).map_err(|error| format!("cannot write {sample}: {error}"))
    };
    let lines = samples.iter().map(rewrite).collect::<Result<Vec<String>, String>>()?;
    for (sample, line) in samples.iter().zip(&lines) {
        let written: Value = serde_json::from_str(line).map_err(|error| error.to_string())?;
        if !contains(&written, sample) {
            return Err(format!("{sample} is written back as {line}, so a value is lost or changed"));
        }
        if written != *sample && !may_add_fields {
            return Err(format!(
                "{sample} is written back as {line}; if older versions ignore the new fields, set UPDATE_GOLDEN=1"
            ));
        }
    }
    match shape::names_without_sample::<T>(samples).as_slice() {
        [] => Ok(lines),
        missing => Err(format!("no sample contains `{}`; add one to the file", missing.join("`, `"))),
    }
}

/// Whether `whole` equals `part`, apart from additional fields at any depth.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => {
            part.iter().all(|(key, part)| whole.get(key).is_some_and(|whole| contains(whole, part)))
        }
        (Value::Array(whole), Value::Array(part)) => {
            whole.len() == part.len() && whole.iter().zip(part).all(|(whole, part)| contains(whole, part))
        }
        _ => whole == part,
    }
}
