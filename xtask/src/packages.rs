//! Builds and tests the .deb and .rpm packages, and builds the container image.
//!
//! `steadfast` is linked statically, so that it starts on a system whose libraries are broken: for musl where that
//! target is installed, otherwise with glibc. The plug-in host has to load libraries, so it is linked as usual.

use crate::cargo::BUILD_CONFIG;
use crate::distributions::Distribution;
use crate::prereqs::Packages;
use crate::releases::RELEASES;
use crate::{Failure, book, cargo};
use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The architectures that packages are built for.
pub(crate) const ARCHITECTURES: [&str; 2] = ["x86_64", "aarch64"];

/// The tools that build the container image. They download its contents from this machine's APT sources.
pub(crate) const IMAGE_PACKAGES: [&str; 1] = ["binutils"];

/// The linker and C library for ARM64, and the libraries that Debian's Rust compiler loads.
pub(crate) const ARM64_PACKAGES: [&str; 4] =
    ["gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross", "libedit2", "libz3-4"];

/// The tools of [`test()`].
pub(crate) const TEST_PACKAGES: [&str; 5] = ["iproute2", "lintian", "mmdebstrap", "rpm", "rpmlint"];

/// The tools of [`test_arm64`], apart from the compiler.
pub(crate) const ARM64_TEST_PACKAGES: [&str; 6] =
    ["iproute2", "lintian", "nftables", "qemu-user", "rpm", "rpmlint"];

/// The tools of [`test_selinux`].
pub(crate) const SELINUX_TEST_PACKAGES: [&str; 3] = ["e2fsprogs", "mmdebstrap", "qemu-system-x86"];

/// Builds a package of the format `deb`, `rpm` or `image`. `args` are `[--arch ARCHITECTURE] [DIR]`.
pub(crate) fn build(format: &str, args: &[&str]) -> Result<(), Failure> {
    let (architecture, into) = match args {
        ["--arch", architecture, into @ ..] if ARCHITECTURES.contains(architecture) => (*architecture, into),
        _ => (ARCH, args),
    };
    if into.len() > 1 || into.iter().any(|word| word.starts_with('-')) {
        return Err(format!("usage: cargo xtask {format} [--arch x86_64|aarch64] [DIR]").into());
    }
    ensure_packages(match format {
        "rpm" => &["rpm"],
        "image" => &IMAGE_PACKAGES,
        _ => &[],
    })?;
    let binaries = build_binaries(architecture)?;
    let into = into.first().map_or_else(|| Ok(cargo::target_dir().join(format)), std::path::absolute);
    let into = into.map_err(|error| format!("invalid output directory: {error}"))?;
    match format {
        "image" => build_image(architecture, &binaries, &into),
        _ => build_package(format, architecture, &binaries, &into),
    }
}

fn build_image(architecture: &str, binaries: &Path, into: &Path) -> Result<(), Failure> {
    cargo::pass_through(
        script("image/build").env("PACKAGE_ARCHITECTURE", architecture).arg(binaries).arg(into),
    )
}

fn build_package(format: &str, architecture: &str, binaries: &Path, into: &Path) -> Result<(), Failure> {
    let mut build = script("build");
    build.env("PACKAGE_SITE", book::build_site()?);
    if architecture != ARCH {
        ensure_packages(&["qemu-user"])?;
    }
    cargo::pass_through(build.env("PACKAGE_ARCHITECTURE", architecture).arg(format).arg(binaries).arg(into))
}

/// Lints both packages, and tests them and the result of `cargo install` on a clean root file system.
pub(crate) fn test(distribution: Option<&Distribution>) -> Result<(), Failure> {
    ensure_packages(&TEST_PACKAGES)?;
    let [_, third, second] = &RELEASES;
    let dirs = [build_binaries(ARCH)?, third.find_or_build()?, second.find_or_build()?, install_from_git()?];
    let suite = distribution.map(|distribution| ("PACKAGE_TEST_SUITE", distribution.suite));
    cargo::pass_through(script("test").args(dirs).envs(suite).env("PACKAGE_SITE", book::build_site()?))
}

/// Installs the last commit with Cargo, as a user without a checkout does. Returns the directory with both programs.
///
/// The packages cover the release profile. A second optimised build would take three times as long as this one.
fn install_from_git() -> Result<PathBuf, Failure> {
    let url = format!("file://{}", cargo::workspace().display());
    let root = cargo::target_dir().join("installed");
    let install = ["install", "--locked", "--debug", "--git", &url, "steadfast", "plugin-host"];
    let build_dir = root.join("build");
    // Cargo would reuse the build of another commit of the same repository.
    if build_dir.exists() {
        std::fs::remove_dir_all(&build_dir)
            .map_err(|error| format!("cannot remove {}: {error}", build_dir.display()))?;
    }
    let variables = [("CARGO_INSTALL_ROOT", root.as_os_str()), ("CARGO_TARGET_DIR", build_dir.as_os_str())];
    cargo::run_with(&install, &variables)?;
    Ok(root.join("bin"))
}

/// Builds and lints the ARM64 packages, and runs the packaged program in a cluster with nodes of this machine's
/// architecture.
pub(crate) fn test_arm64() -> Result<(), Failure> {
    ensure_packages(&ARM64_TEST_PACKAGES)?;
    let binaries = build_binaries("aarch64")?;
    let into = cargo::target_dir().join("arm64-packages");
    // The directory may contain packages of another version, or not exist.
    let _ = std::fs::remove_dir_all(&into);
    for format in ["deb", "rpm"] {
        build_package(format, "aarch64", &binaries, &into)?;
    }
    let built =
        std::fs::read_dir(&into).map_err(|error| format!("cannot read {}: {error}", into.display()))?;
    cargo::pass_through(script("lint").args(built.flatten().map(|entry| entry.path())))?;
    // `--workspace` selects the same features as the test tiers, so their build is reused.
    let test = ["test", "--config", BUILD_CONFIG, "--workspace", "--test", "all"];
    let filter = ["--", "--ignored", "mixed_architectures"];
    cargo::run_with(
        &[&test[..], &filter[..]].concat(),
        &[("STEADFAST_ARM64", binaries.join("steadfast").as_os_str())],
    )
}

/// Builds the .deb, and tests it in virtual machines with SELinux enforcing.
pub(crate) fn test_selinux() -> Result<(), Failure> {
    ensure_packages(&SELINUX_TEST_PACKAGES)?;
    let into = cargo::target_dir().join("selinux/package");
    // The directory may contain a package of another version, or not exist.
    let _ = std::fs::remove_dir_all(&into);
    build_package("deb", "x86_64", &build_binaries("x86_64")?, &into)?;
    let built =
        std::fs::read_dir(&into).map_err(|error| format!("cannot read {}: {error}", into.display()))?;
    let mut run = Command::new(cargo::workspace().join("xtask/selinux/run"));
    cargo::pass_through(run.args(built.flatten().map(|entry| entry.path())))
}

/// A command that runs a script in `packaging`.
pub(crate) fn script(name: &str) -> Command {
    cargo::build_command(cargo::workspace().join("packaging").join(name))
}

fn ensure_packages(names: &[&str]) -> Result<(), Failure> {
    let mut packages = Packages::for_build();
    names.iter().for_each(|name| packages.add(name, "packaging"));
    packages.ensure()
}

/// Returns a compiler for the target: the default one if it has the target, and otherwise Debian's for ARM64.
fn compiler_for(target: &str) -> Result<PathBuf, Failure> {
    let is_cross_arm64 = target.starts_with("aarch64") && ARCH != "aarch64";
    if is_cross_arm64 {
        ensure_packages(&ARM64_PACKAGES)?;
    }
    if has_target(target) {
        return Ok(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()).into());
    }
    let advice = format!("Rust lacks the target {target}; run `rustup target add {target}`");
    if !is_cross_arm64 {
        return Err(advice.into());
    }
    let dir = debian_toolchain_dir();
    cargo::pass_through(script("arm64-toolchain").arg(&dir)).map_err(|_| advice)?;
    Ok(dir.join("rustc"))
}

fn debian_toolchain_dir() -> PathBuf {
    cargo::target_dir().join("arm64-toolchain")
}

/// Returns the directory with both programs.
fn build_binaries(architecture: &str) -> Result<PathBuf, Failure> {
    let binaries = cargo::target_dir().join("packaged").join(architecture);
    Toolchain::find_or_install(architecture)?.build_into(&binaries)?;
    Ok(binaries)
}

/// The compiler and its settings for the programs of one architecture.
pub(crate) struct Toolchain<'a> {
    pub(crate) architecture: &'a str,
    pub(crate) compiler: PathBuf,
    pub(crate) programs: [Program; 2],
}

/// A packaged program, and how it is compiled.
pub(crate) struct Program {
    pub(crate) name: &'static str,
    pub(crate) package: &'static str,
    pub(crate) target: String,
    flags: String,
}

impl<'a> Toolchain<'a> {
    pub(crate) fn find_or_install(architecture: &'a str) -> Result<Self, Failure> {
        let [musl, glibc] = ["musl", "gnu"].map(|libc| format!("{architecture}-unknown-linux-{libc}"));
        let compiler = compiler_for(&glibc)?;
        let is_native = architecture == ARCH;
        let target = if is_native && has_target(&musl) { musl } else { glibc.clone() };
        let linker =
            if is_native { String::new() } else { format!("-C linker={architecture}-linux-gnu-gcc") };
        // The position-independent program has about 80,000 relocations. Packing them saves 2 MB.
        let packs = is_native && architecture == "x86_64" && packs_relocations(&target);
        let packed = if packs { "-C link-arg=-Wl,-z,pack-relative-relocs" } else { "" };
        let flags = format!("-C target-feature=+crt-static {packed} {linker}");
        let programs = [
            Program { name: "steadfast", package: "steadfast", target, flags },
            Program { name: "steadfast-plugin-host", package: "plugin-host", target: glibc, flags: linker },
        ];
        Ok(Self { architecture, compiler, programs })
    }

    /// Builds both programs, and copies them into `dir`.
    pub(crate) fn build_into(&self, dir: &Path) -> Result<(), Failure> {
        for Program { name, package, target, flags } in &self.programs {
            // With an explicit target the flags do not apply to build scripts and macros, which cannot be static.
            let mut build =
                vec!["build", "--release", "--package", package, "--bin", name, "--target", target];
            // Debian's compiler is a few releases behind `rust-version`.
            if self.compiler.starts_with(debian_toolchain_dir()) {
                build.push("--ignore-rust-version");
            }
            cargo::run_with(&build, &[("RUSTFLAGS", flags.as_ref()), ("RUSTC", self.compiler.as_os_str())])?;
            copy_into(&cargo::target_dir().join(target).join("release"), name, dir)?;
        }
        Ok(())
    }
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
