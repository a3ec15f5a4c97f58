//! Builds and tests the .deb and .rpm packages.
//!
//! `steadfast` is linked statically, so that it starts on a system whose libraries are broken: for musl where that
//! target is installed, otherwise with glibc. The plug-in host has to load libraries, so it is linked as usual.

use crate::Failure;
use crate::cargo;
use crate::prereqs::Packages;
use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds a package of the format `deb` or `rpm`. `args` are `[--arch ARCHITECTURE] [DIR]`.
pub(crate) fn build(format: &str, args: &[&str]) -> Result<(), Failure> {
    let (architecture, into) = match args {
        ["--arch", architecture @ ("x86_64" | "aarch64"), into @ ..] => (*architecture, into),
        _ => (ARCH, args),
    };
    if into.len() > 1 || into.iter().any(|word| word.starts_with('-')) {
        return Err(format!("usage: cargo xtask {format} [--arch x86_64|aarch64] [DIR]").into());
    }
    ensure_packages(if format == "rpm" { &["rpm"] } else { &[] })?;
    let binaries = build_binaries(architecture)?;
    let into = into.first().map_or_else(|| Ok(cargo::target_dir().join(format)), std::path::absolute);
    let into = into.map_err(|error| format!("invalid output directory: {error}"))?;
    let mut script = Command::new(cargo::workspace().join("packaging/build"));
    if architecture != ARCH {
        cargo::run(&["build", "--package", "steadfast"])?;
        script.env("PACKAGE_GENERATOR", cargo::target_dir().join("debug/steadfast"));
    }
    cargo::pass_through(script.env("PACKAGE_ARCHITECTURE", architecture).arg(format).arg(binaries).arg(into))
}

/// Tests both packages on a clean root file system.
pub(crate) fn test() -> Result<(), Failure> {
    ensure_packages(&["iproute2", "mmdebstrap", "rpm"])?;
    cargo::pass_through(Command::new(cargo::workspace().join("packaging/test")).arg(build_binaries(ARCH)?))
}

fn ensure_packages(names: &[&str]) -> Result<(), Failure> {
    let mut packages = Packages::for_build();
    names.iter().for_each(|name| packages.add(name, "packaging"));
    packages.ensure()
}

/// Returns the directory with both programs.
fn build_binaries(architecture: &str) -> Result<PathBuf, Failure> {
    let [musl, glibc] = ["musl", "gnu"].map(|libc| format!("{architecture}-unknown-linux-{libc}"));
    if !has_target(&glibc) {
        let compiler = format!("gcc-{}-linux-gnu", architecture.replace('_', "-"));
        return Err(format!(
            "Rust lacks the target {glibc}; run `rustup target add {glibc}` and `apt install {compiler}`"
        )
        .into());
    }
    let is_native = architecture == ARCH;
    let target = if is_native && has_target(&musl) { &musl } else { &glibc };
    let linker = if is_native { String::new() } else { format!("-C linker={architecture}-linux-gnu-gcc") };
    // The position-independent program has about 80,000 relocations. Packing them saves 2 MB.
    let packs = is_native && architecture == "x86_64" && packs_relocations(target);
    let packed = if packs { "-C link-arg=-Wl,-z,pack-relative-relocs" } else { "" };
    let binaries = cargo::target_dir().join("packaged").join(architecture);
    for (package, program, target, flags) in [
        ("steadfast", "steadfast", target, format!("-C target-feature=+crt-static {packed} {linker}")),
        ("plugin-host", "steadfast-plugin-host", &glibc, linker),
    ] {
        // With an explicit target the flags do not apply to build scripts and macros, which cannot be static.
        let build = ["build", "--release", "--package", package, "--bin", program, "--target", target];
        cargo::run_with(&build, &[("RUSTFLAGS", flags.as_ref())])?;
        copy_into(&cargo::target_dir().join(target).join("release"), program, &binaries)?;
    }
    Ok(binaries)
}

fn copy_into(from: &Path, name: &str, dir: &Path) -> Result<(), Failure> {
    let copied = std::fs::create_dir_all(dir).and_then(|()| std::fs::copy(from.join(name), dir.join(name)));
    copied.map(drop).map_err(|error| format!("cannot copy {name} into {}: {error}", dir.display()).into())
}

/// Whether the libc that is linked into the program reads packed relocations: musl from 1.2.4 on, which the compiler
/// bundles, and glibc from 2.36 on.
fn packs_relocations(target: &str) -> bool {
    let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output();
    let version = output.ok().and_then(|output| String::from_utf8(output.stdout).ok()).unwrap_or_default();
    let minor = version.trim().strip_prefix("glibc 2.").and_then(|minor| minor.parse::<u32>().ok());
    target.ends_with("musl") || minor.is_some_and(|minor| minor >= 36)
}

/// Whether the compiler has the libraries of a target.
fn has_target(target: &str) -> bool {
    let output = Command::new("rustc").args(["--print", "target-libdir", "--target", target]).output();
    let dir = output.ok().and_then(|output| String::from_utf8(output.stdout).ok());
    dir.is_some_and(|dir| PathBuf::from(dir.trim()).is_dir())
}
