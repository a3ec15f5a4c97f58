//! The protocol between the rpm plug-in and the guard.
//!
//! The plug-in sends lists of fields. A NUL byte ends a field, and an empty field ends a list. It begins with the
//! transaction:
//!
//! ```text
//!   "steadfast-rpm-1", "test" or "run"
//!   for each package to be installed: index, name, [EPOCH:]VERSION-RELEASE, label, list of "+PATH"
//!   ""
//! ```
//!
//! The guard then sends lines:
//!
//! | Line | Response |
//! |---|---|
//! | `installed INDEX` | the list of the package's installed versions |
//! | `file INDEX` | a list with the path of the package file; empty if it is unavailable |
//! | `allow`, `refuse` | none; the plug-in kills the guard |
//!
//! A running package manager keeps its plug-in while Steadfast is upgraded, so later guards must accept this version.

use model::stored::{PackageScheme, PackageVersion};
use std::ffi::OsString;
use std::io::{self, BufRead, Write};
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

const VERSION: &str = "steadfast-rpm-1";

/// Maximum number of bytes read from the plug-in. That is about four million paths.
const INPUT_MAX: u64 = 256 << 20;

/// The packages that a package manager is about to install.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// Whether the package manager only tests the transaction.
    pub is_test: bool,
    /// The packages, in the order of their installation.
    pub packages: Vec<Element>,
}

/// One package of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Element {
    /// The name and version.
    pub package: PackageVersion,
    /// The name, version and architecture, as rpm prints them.
    pub label: String,
    /// The position in rpm's transaction.
    index: u32,
    /// The fields of the path list, each with its NUL byte.
    path_fields: Vec<u8>,
}

impl Element {
    /// Returns the paths that the package will own.
    pub(super) fn paths(&self) -> impl Iterator<Item = &[u8]> {
        self.path_fields.split(|byte| *byte == 0).filter_map(|field| field.strip_prefix(b"+"))
    }
}

/// The guard's end of the connection to the plug-in.
#[derive(Debug)]
pub struct Connection<R, W> {
    input: io::Take<R>,
    output: W,
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

impl<R: BufRead, W: Write> Connection<R, W> {
    /// Wraps the two directions of the connection.
    pub fn new(input: R, output: W) -> Self {
        Self { input: input.take(INPUT_MAX), output }
    }

    pub fn read_transaction(&mut self) -> io::Result<Transaction> {
        if self.read_text()? != VERSION {
            return Err(invalid(format!("the input does not begin with `{VERSION}`")));
        }
        let is_test = self.read_text()? == "test";
        let mut packages = Vec::new();
        loop {
            let index = self.read_text()?;
            if index.is_empty() {
                return Ok(Transaction { is_test, packages });
            }
            let index = index.parse().map_err(|error| invalid(format!("invalid package index: {error}")))?;
            let (name, version, label) = (self.read_text()?, self.read_text()?, self.read_text()?);
            let package = PackageVersion { name, version, scheme: PackageScheme::Rpm };
            let mut path_fields = Vec::new();
            while self.append_field(&mut path_fields)? > 0 {}
            packages.push(Element { package, label, index, path_fields });
        }
    }

    /// Sends the decision, which ends the exchange.
    pub fn send_decision(&mut self, is_refused: bool) -> io::Result<()> {
        self.send_line(if is_refused { "refuse" } else { "allow" })
    }

    pub(super) fn installed_versions(&mut self, element: &Element) -> io::Result<Vec<String>> {
        let versions = self.request_list("installed", element)?;
        Ok(versions.iter().map(|version| String::from_utf8_lossy(version).into_owned()).collect())
    }

    pub(super) fn package_file(&mut self, element: &Element) -> io::Result<Option<PathBuf>> {
        Ok(self.request_list("file", element)?.pop().map(|path| OsString::from_vec(path).into()))
    }

    fn request_list(&mut self, verb: &str, element: &Element) -> io::Result<Vec<Vec<u8>>> {
        self.send_line(&format!("{verb} {}", element.index))?;
        let mut list = Vec::new();
        loop {
            let field = self.read_field()?;
            if field.is_empty() {
                return Ok(list);
            }
            list.push(field);
        }
    }

    fn send_line(&mut self, line: &str) -> io::Result<()> {
        writeln!(self.output, "{line}")?;
        self.output.flush()
    }

    /// Appends a field and its NUL byte to `buffer`. Returns the length of the field without that byte.
    fn append_field(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        match self.input.read_until(0, buffer)?.checked_sub(1) {
            Some(length) if buffer.last() == Some(&0) => Ok(length),
            _ => Err(invalid("the input is truncated or too large".to_owned())),
        }
    }

    fn read_field(&mut self) -> io::Result<Vec<u8>> {
        let mut field = Vec::new();
        self.append_field(&mut field)?;
        field.pop();
        Ok(field)
    }

    fn read_text(&mut self) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&self.read_field()?).into_owned())
    }
}
