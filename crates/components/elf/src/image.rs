//! An ELF file: the libraries and symbols that it needs, and the symbols that it defines.
//!
//! Files are read through the program headers, as the loader does. Section headers are optional and may disagree.

mod read;
mod symbols;

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The parse error for a statically linked program, which has no loader and no dependencies.
pub const NO_DYNAMIC_TABLE: &str = "it has no dynamic table";

/// Maximum size of a file that is read. The largest library that Debian ships has 150 MiB.
const FILE_MAX_BYTES: u64 = 512 << 20;

/// The architecture for which a file was built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Machine {
    /// Whether the ELF class is 64-bit rather than 32-bit.
    pub is_64: bool,
    /// Whether the byte order is big-endian.
    pub big_endian: bool,
    /// The `e_machine` value of the ELF header.
    pub number: u16,
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = match self.number {
            3 => "i386",
            20 | 21 => "PowerPC",
            22 => "S/390",
            40 => "ARM",
            62 => "x86-64",
            183 => "AArch64",
            243 => "RISC-V",
            258 => "LoongArch",
            _ => "",
        };
        match known {
            "" => write!(f, "machine {}", self.number)?,
            name => f.write_str(name)?,
        }
        write!(f, ", {} bits", if self.is_64 { 64 } else { 32 })?;
        if self.big_endian { f.write_str(", big-endian") } else { Ok(()) }
    }
}

/// A cache of parsed files, so that a shared dependency is read only once.
#[derive(Debug, Default)]
pub struct ImageCache(RefCell<HashMap<PathBuf, Arc<Image>>>);

impl ImageCache {
    /// Returns a file, parsing it on first use. Entries are never invalidated: use a new cache to see changes.
    ///
    /// # Errors
    /// See [`Image::read`]. Errors are not cached.
    pub fn get(&self, path: &Path) -> Result<Arc<Image>, ImageError> {
        if let Some(image) = self.0.borrow().get(path) {
            return Ok(image.clone());
        }
        let image = Arc::new(Image::read(path)?);
        self.0.borrow_mut().insert(path.to_owned(), image.clone());
        Ok(image)
    }
}

/// The reason why a file cannot be loaded as a library.
#[derive(Debug)]
pub enum ImageError {
    /// The file cannot be read.
    Unreadable(io::Error),
    /// The file is not a dynamic ELF object, or is truncated. Keep the text stable: baselines store it.
    NotElf(String),
}

/// The libraries and symbols that a file needs, and the symbols that it defines.
#[derive(Debug, Clone)]
pub struct Image {
    /// The target architecture.
    pub machine: Machine,
    /// `PT_INTERP`: the dynamic loader, if the file is a program.
    pub interpreter: Option<String>,
    /// `DT_SONAME`: the name by which other files refer to this library.
    pub soname: Option<String>,
    /// `DT_NEEDED`: the required libraries.
    pub needed: Vec<String>,
    /// `DT_RPATH`: directories that are searched first. Ignored if `runpath` is set.
    pub rpath: Option<String>,
    /// `DT_RUNPATH`: directories that are searched for direct dependencies.
    pub runpath: Option<String>,
    /// The required symbol versions.
    pub(crate) needs: Vec<NeededVersion>,
    /// The defined symbol versions.
    pub(crate) versions: Vec<String>,
    /// Whether the file has a symbol version table.
    pub(crate) is_versioned: bool,
    pub(crate) undefined: Vec<NeededSymbol>,
    pub(crate) defined: HashMap<String, Vec<Definition>>,
}

/// A symbol version that another library must define.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NeededVersion {
    /// The library, as in [`Image::needed`].
    pub(crate) library: String,
    pub(crate) version: String,
    /// Whether the version is optional (`VER_FLG_WEAK`).
    pub(crate) weak: bool,
}

/// An undefined symbol that another object must define.
#[derive(Debug, Clone)]
pub(crate) struct NeededSymbol {
    pub(crate) symbol: String,
    /// The required library and version, if the reference is versioned.
    pub(crate) version: Option<NeededVersion>,
}

/// A symbol definition.
#[derive(Debug, Clone)]
pub(crate) struct Definition {
    pub(crate) version: Option<String>,
    /// Whether the definition matches only references to exactly this version.
    pub(crate) hidden: bool,
}

impl Image {
    /// Reads a file.
    pub fn read(path: &Path) -> Result<Self, ImageError> {
        let metadata = std::fs::metadata(path).map_err(ImageError::Unreadable)?;
        if !metadata.is_file() {
            return Err(ImageError::NotElf("it is not a regular file".to_owned()));
        }
        if metadata.len() > FILE_MAX_BYTES {
            return Err(ImageError::NotElf(format!(
                "it has {} bytes, more than any library",
                metadata.len()
            )));
        }
        Self::parse(&std::fs::read(path).map_err(ImageError::Unreadable)?)
    }

    /// Parses the contents of a file.
    pub fn parse(bytes: &[u8]) -> Result<Self, ImageError> {
        read::parse(bytes).map_err(ImageError::NotElf)
    }

    /// Returns the defined symbol versions, in file order.
    pub fn versions(&self) -> &[String] {
        &self.versions
    }

    /// Returns the defined symbols in arbitrary order, as `name` or `name@version`.
    pub fn symbols(&self) -> impl Iterator<Item = String> {
        self.defined.iter().flat_map(|(name, definitions)| {
            definitions.iter().map(move |definition| match &definition.version {
                Some(version) => format!("{name}@{version}"),
                None => name.clone(),
            })
        })
    }

    /// Reads only the architecture, from the first 20 bytes of a file.
    pub(crate) fn read_machine(path: &Path) -> io::Result<Option<Machine>> {
        use std::io::Read as _;
        let mut head = Vec::new();
        if std::fs::metadata(path)?.is_file() {
            std::fs::File::open(path)?.take(20).read_to_end(&mut head)?;
        }
        Ok(read::machine(&head))
    }

    /// Returns whether this file satisfies a symbol reference, by the dynamic loader's rules.
    pub(crate) fn defines(&self, needed_symbol: &NeededSymbol, is_named: impl Fn(&str) -> bool) -> bool {
        let Some(definitions) = self.defined.get(&needed_symbol.symbol) else { return false };
        definitions.iter().any(|definition| match &needed_symbol.version {
            // The loader accepts an unversioned definition for a versioned reference, except in the library that
            // the reference names: in that case it aborts the process.
            Some(needed_symbol) if !self.is_versioned => !is_named(&needed_symbol.library),
            Some(needed_symbol) => match &definition.version {
                Some(version) => *version == needed_symbol.version,
                None => !definition.hidden,
            },
            None => !self.is_versioned || definition.version.is_none() || !definition.hidden,
        })
    }
}
