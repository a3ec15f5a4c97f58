//! Builds the manual as a static site with mdBook. The site needs neither a network nor a web server.
//!
//! The pages are written to be read in the repository, so [`sources`] first converts them to the layout of the site.

mod sources;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use crate::prereqs::Packages;
use crate::{Failure, cargo, suite};

/// A program that has the same name and version as a crate and as a package of conda-forge. Debian 12 has neither tool.
struct Tool {
    name: &'static str,
    version: &'static str,
    cargo_options: &'static [&'static str],
}

const MDBOOK: Tool =
    Tool { name: "mdbook", version: "0.5.2", cargo_options: &["--no-default-features", "--features=search"] };
const MERMAID: Tool = Tool { name: "mdbook-mermaid", version: "0.17.0", cargo_options: &[] };

/// The files in `xtask/book`, each with its directory in the book.
const BOOK_FILES: [(&str, &str); 4] =
    [("book.toml", ""), ("manual.css", ""), ("manual.js", ""), ("NOTICE.txt", "src")];

impl Tool {
    /// Returns the directory of the program, below `target`. A prebuilt program is preferred.
    fn find_or_install(&self) -> Result<PathBuf, Failure> {
        let Self { name, version, cargo_options } = *self;
        let root = cargo::target_dir().join(format!("{name}-{version}-compiled"));
        if !root.join("bin").join(name).is_file() {
            if let Some(dir) = suite::install_conda_package(&format!("{name}={version}"), name) {
                return Ok(dir);
            }
            Packages::for_build().ensure()?;
            // Optimising takes far longer than it saves.
            let install = [&["install", "--locked", "--debug", name, "--version", version], cargo_options];
            cargo::run_with(&install.concat(), &[("CARGO_INSTALL_ROOT", root.as_os_str())])?;
        }
        Ok(root.join("bin"))
    }
}

/// Builds the site, and returns its directory.
pub(crate) fn build_site() -> Result<PathBuf, Failure> {
    let search_path = env::join_paths([MDBOOK.find_or_install()?, MERMAID.find_or_install()?])
        .map_err(|error| format!("the target directory cannot be part of PATH: {error}"))?;
    let dir = cargo::target_dir().join("book");
    let run_tool = |tool: &Tool, action: &str| {
        let mut command = Command::new(tool.name);
        cargo::pass_through(command.env("PATH", &search_path).env("RUST_LOG", "warn").arg(action).arg(&dir))
    };
    let describe = |error: io::Error| format!("cannot prepare {}: {error}", dir.display());
    write_sources(&dir, &sources::collect_files()?).map_err(describe)?;
    // This unpacks Mermaid. It also configures every page to load it, so the real configuration is copied afterwards.
    fs::write(dir.join("book.toml"), "").map_err(describe)?;
    run_tool(&MERMAID, "install")?;
    fs::rename(dir.join("mermaid.min.js"), dir.join("src/mermaid.min.js")).map_err(describe)?;
    for (name, into) in BOOK_FILES {
        fs::copy(cargo::workspace().join("xtask/book").join(name), dir.join(into).join(name))
            .map_err(describe)?;
    }
    run_tool(&MDBOOK, "build")?;
    Ok(dir.join("html"))
}

/// Replaces the previous build.
fn write_sources(dir: &Path, files: &sources::Files) -> io::Result<()> {
    if dir.try_exists()? {
        fs::remove_dir_all(dir)?;
    }
    for (name, contents) in files {
        let path = dir.join("src").join(name);
        fs::create_dir_all(path.parent().unwrap_or(dir))?;
        fs::write(path, contents)?;
    }
    Ok(())
}
