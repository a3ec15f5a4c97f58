//! Reads the arguments of `steadfast import`: one file, or `NODE=FILE` for each keepalived host.

use crate::failure::CliError;
use crate::files::read_bounded;
use importer::{HostFile, Import, ParseError};
use model::NodeName;
use std::path::{Path, PathBuf};

/// The maximum input size, enough for a CIB with the history of thousands of resources.
const INPUT_BYTES_MAX: u64 = 128 << 20;

const LIMIT_ADVICE: &str = "split the input, and import each part for a separate cluster";

const HOSTS_EXAMPLE: &str = "steadfast import n1=n1/keepalived.conf n2=n2/keepalived.conf";

/// A decoded input file.
pub(super) struct Input<'a> {
    path: &'a Path,
    pub(super) text: String,
}

impl<'a> Input<'a> {
    pub(super) fn read(path: &'a Path) -> Result<Self, CliError> {
        let bytes = read_input(path).map_err(|error| match split_argument(path) {
            Ok(_) if error.kind() == std::io::ErrorKind::NotFound => cannot_import(path)
                .because("there is no such file, and NODE=FILE needs at least two hosts")
                .next(HOSTS_EXAMPLE),
            _ => cannot_import(path).because(error).next("steadfast import --help"),
        })?;
        if let Some(command) = importer::decompression_step(&bytes, path) {
            return Err(cannot_import(path).because("the input is compressed").next(command));
        }
        Ok(Self { path, text: importer::decode(&bytes) })
    }

    /// Imports a file that describes the whole cluster.
    pub(super) fn import_alone(&self) -> Result<Import, CliError> {
        importer::import_in(&self.text, Some(self.directory())).map_err(|error| self.explain_error(&error))
    }

    fn directory(&self) -> &Path {
        self.path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
    }

    fn explain_error(&self, error: &ParseError) -> CliError {
        let next = match error.exceeds_limit {
            true => LIMIT_ADVICE.to_owned(),
            false => importer::next_step(&self.text, self.path),
        };
        let included = error.included.as_ref().map(|place| format!(", in {place}")).unwrap_or_default();
        cannot_import(self.path)
            .because(format!("line {}{included}: {}", error.line, error.reason))
            .next(next)
    }
}

/// Imports the files of several keepalived hosts.
pub(super) fn import_hosts(arguments: &[PathBuf]) -> Result<Import, CliError> {
    if arguments.len() > declaration::NODES_MAX {
        let text = format!("a cluster has at most {} nodes", declaration::NODES_MAX);
        return Err(CliError::usage(text).next(LIMIT_ADVICE));
    }
    let mut hosts: Vec<(NodeName, Input<'_>)> = Vec::new();
    for argument in arguments {
        let (node, path) =
            split_argument(argument).map_err(|text| CliError::usage(text).next(HOSTS_EXAMPLE))?;
        if hosts.iter().any(|(known, _)| *known == node) {
            return Err(CliError::usage(format!("node {node} is given twice")).next(HOSTS_EXAMPLE));
        }
        hosts.push((node, Input::read(path)?));
    }
    let files = hosts.iter().map(|(node, input)| HostFile {
        node,
        text: &input.text,
        directory: Some(input.directory()),
    });
    importer::import_hosts(&files.collect::<Vec<_>>())
        .map_err(|(index, error)| hosts[index].1.explain_error(&error))
}

fn split_argument(argument: &Path) -> Result<(NodeName, &Path), String> {
    let parts = argument.to_str().and_then(|text| text.split_once('=')).filter(|(_, path)| !path.is_empty());
    let (node, path) = parts.ok_or_else(|| {
        format!("with several inputs, `{}` must have the form NODE=FILE", argument.display())
    })?;
    let node = node.parse().map_err(|error| format!("invalid node in `{}`: {error}", argument.display()))?;
    Ok((node, Path::new(path)))
}

fn cannot_import(path: &Path) -> CliError {
    CliError::new(format!("cannot import {}", path.display()))
}

/// Reads the file, or standard input for `-`.
fn read_input(path: &Path) -> std::io::Result<Vec<u8>> {
    let bytes = match path.as_os_str() == "-" {
        true => read_bounded(std::io::stdin(), INPUT_BYTES_MAX)?,
        false => read_bounded(std::fs::File::open(path)?, INPUT_BYTES_MAX)?,
    };
    if bytes.len() as u64 > INPUT_BYTES_MAX {
        return Err(std::io::Error::other(format!("the input is larger than {} MiB", INPUT_BYTES_MAX >> 20)));
    }
    Ok(bytes)
}
