//! The chaos test: a seeded sequence of faults and administrator actions against real daemons under systemd.
//!
//! `schedule` generates the steps and `oracle` decides what is a failure; both are pure. `run` executes the
//! steps on a `cluster`, which it drives through the command line and `GET /v1/status`, so that released programs
//! can be tested too. docs/chaos.md is the manual.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "the timeline is the program's output")]

mod client;
mod cluster;
mod condition;
mod configuration;
mod consumers;
mod data_disk;
mod database_fault;
mod error;
mod mariadb;
mod names;
mod oracle;
mod postgresql;
mod programs;
mod record_file;
mod record_store;
mod redis;
mod run;
mod schedule;
mod status;
mod storage;
mod timeline;
mod topology;
mod workload;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Parser;

use crate::error::{Context as _, Error};
use crate::programs::Programs;
use crate::schedule::Faults;
use crate::storage::Storage;
use crate::timeline::Timeline;
use crate::topology::{Gate, Topology};
use crate::workload::Workload;

/// The test could not be run. 1 is a violation, 2 a usage error.
const EXIT_NOT_RUN: u8 = 3;

/// Run random faults and administrator actions against a real cluster on this machine (needs root)
#[derive(Debug, Parser)]
#[command(name = "cargo xtask chaos", bin_name = "cargo xtask chaos")]
struct Args {
    /// The name of a directory in examples/
    #[arg(default_value = "haproxy", value_parser = Workload::by_name)]
    workload: &'static Workload,
    /// Determines the steps [default: a new one]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// The number of steps
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    steps: u32,
    /// The members of the cluster [default: three-nodes, or witness for a workload with a disk]
    #[arg(long, value_enum)]
    topology: Option<Topology>,
    /// Give each node its own kernel, so that a power loss discards unsynced writes [default for a workload with a disk]
    #[arg(long)]
    own_kernels: bool,
    /// The lease gate of the nodes; nftables needs Linux 6.9 and a stateless workload
    #[arg(long, value_enum, default_value = "ebpf")]
    gate: Gate,
    /// Add a virtual IP that runs without quorum
    #[arg(long)]
    without_quorum: bool,
    /// The distribution of the hosts [default: this machine's]
    #[arg(long, value_name = "NAME", value_parser = ["debian-13", "sid"])]
    distribution: Option<String>,
    /// Print the steps without running them
    #[arg(long)]
    dry_run: bool,
    /// The program `steadfast` to test [default: the one built from this source tree]
    #[arg(long, value_name = "PATH")]
    program: Option<PathBuf>,
    /// The `bin` directory of the PostgreSQL to run [default: version 18 from conda-forge, or else the distribution's]
    #[arg(long, value_name = "DIR", conflicts_with = "own_kernels")]
    postgresql: Option<PathBuf>,
    /// Where to keep the logs [default: target/chaos/WORKLOAD-TOPOLOGY-SEED]
    #[arg(long, value_name = "DIR")]
    logs: Option<PathBuf>,
    /// Runs the service of the workloads with a disk, on a node
    #[arg(long, value_name = "DIR", hide = true)]
    serve_records: Option<PathBuf>,
}

impl Args {
    fn parse_checked(
        line: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    ) -> Result<Self, clap::Error> {
        let args = Self::try_parse_from(line)?;
        if matches!(args.workload.storage, Some(Storage::Drbd | Storage::Volume))
            && args.topology() != Topology::Witness
        {
            let message =
                format!("the workload {} has two nodes; use --topology witness\n", args.workload.name);
            return Err(clap::Error::raw(clap::error::ErrorKind::ArgumentConflict, message));
        }
        if args.gate == Gate::Nftables && (args.own_kernels || !args.workload.is_stateless()) {
            let message = "--gate nftables needs the workload haproxy or process, without --own-kernels\n";
            return Err(clap::Error::raw(clap::error::ErrorKind::ArgumentConflict, message));
        }
        Ok(args)
    }

    fn topology(&self) -> Topology {
        let default = if self.workload.storage.is_some() { Topology::Witness } else { Topology::ThreeNodes };
        self.topology.unwrap_or(default)
    }

    /// The faults of a database need its consumers, and those need a directory that all hosts share.
    fn faults(&self) -> Faults {
        if self.workload.storage == Some(Storage::Volume) {
            Faults::WithVolume
        } else if self.workload.name == "postgresql" && !self.own_kernels {
            Faults::WithDatabase
        } else {
            Faults::General
        }
    }

    fn replay_command(&self, seed: u64, steps: u32) -> String {
        let (workload, topology) = (self.workload.name, self.topology());
        let program = self.program.as_ref().map(|path| format!(" --program {}", path.display()));
        let program = program.unwrap_or_default() + if self.own_kernels { " --own-kernels" } else { "" };
        let postgresql = self.postgresql.as_ref().map(|dir| format!(" --postgresql {}", dir.display()));
        let program = program + &postgresql.unwrap_or_default();
        let distribution = self.distribution.as_ref().map(|name| format!(" --distribution {name}"));
        let program = program + &distribution.unwrap_or_default();
        let program = program + if self.without_quorum { " --without-quorum" } else { "" };
        let gate = if self.gate == Gate::Nftables { " --gate nftables" } else { "" };
        format!(
            "cargo xtask chaos {workload} --topology {topology}{gate} --seed {seed} --steps {steps}{program}"
        )
    }
}

fn main() -> ExitCode {
    let args = Args::parse_checked(std::env::args_os()).unwrap_or_else(|error| error.exit());
    if let Some(dir) = &args.serve_records {
        let Err(error) = record_file::serve(dir);
        eprintln!("chaos: could not serve the records in {}: {error}", dir.display());
        return ExitCode::FAILURE;
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let seed = args.seed.unwrap_or_else(|| now.subsec_nanos().into());
    println!("{}", args.replay_command(seed, args.steps));
    if args.dry_run {
        for step in schedule::generate(seed, args.steps, args.faults()) {
            println!("step {}: {:?}", step.number, step.action);
        }
        return ExitCode::SUCCESS;
    }
    let mut last_step = 1;
    match test(&args, seed, &mut last_step) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Error::Violation(violation)) => {
            println!("FAILED: {violation}\nReplay: {}", args.replay_command(seed, last_step));
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("chaos: {error}");
            ExitCode::from(EXIT_NOT_RUN)
        }
    }
}

fn test(args: &Args, seed: u64, last_step: &mut u32) -> Result<(), Error> {
    let executable = std::env::current_exe().context("find this program")?;
    let program = args.program.clone().unwrap_or_else(|| executable.with_file_name("steadfast"));
    let programs = Programs::read(&program, executable.parent().unwrap_or(&executable))?;
    let target = executable.ancestors().nth(2).unwrap_or(&executable);
    let logs = args
        .logs
        .clone()
        .unwrap_or_else(|| target.join(format!("chaos/{}-{}-{seed}", args.workload.name, args.topology())));
    let timeline = Timeline::create(&logs)?;
    println!("Logs: {}", logs.display());

    // `cargo xtask chaos` has built the root file system.
    let root = args.distribution.as_ref().map(|name| target.join("roots").join(name));
    let distribution = root.map_or_else(lab::Distribution::selected, lab::Distribution::in_dir);
    let lab = lab::Lab::with_distribution(topology::HOST_COUNT, &distribution)?;
    if args.own_kernels || args.workload.storage.is_some() {
        lab::Init::OwnKernel.supported().context("boot hosts with their own kernel")?;
        lab::Lab::boot_own_kernels(&lab.hosts()[..args.topology().nodes().len()])?;
    }
    if args.workload.storage == Some(Storage::Multipath) {
        lab::Lab::boot_own_kernels(&lab.hosts()[topology::STORAGE_HOST.index()..])?;
    }
    let mut cluster = cluster::Cluster::install(&lab, args.topology(), args.gate, args.workload, &programs)?;
    cluster.without_quorum = args.without_quorum;
    if args.faults() == Faults::WithDatabase {
        cluster.consumers = Some(consumers::Consumers::install(&cluster, args.postgresql.as_deref())?);
    }
    drop(programs);
    let steps = schedule::generate(seed, args.steps, args.faults());
    let result = run::execute(&cluster, &steps, &timeline, last_step);
    cluster.save_logs(&logs);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Args, clap::Error> {
        Args::parse_checked(line.split(' '))
    }

    #[test]
    fn replay_command_selects_same_run() {
        let args = parse("chaos process --topology witness --own-kernels --program /opt/steadfast").unwrap();
        let command = args.replay_command(7, 12);
        let replay = parse(command.strip_prefix("cargo xtask ").unwrap()).unwrap();
        assert_eq!(
            (replay.workload.name, replay.topology(), replay.own_kernels),
            ("process", Topology::Witness, true)
        );
        assert_eq!((replay.seed, replay.steps, replay.program), (Some(7), 12, args.program));
        assert!(parse("chaos --gate nftables").unwrap().replay_command(7, 12).contains(" --gate nftables "));
        assert!(
            parse("chaos --distribution sid").unwrap().replay_command(7, 12).ends_with(" --distribution sid")
        );
    }

    #[test]
    fn bad_arguments_are_refused() {
        assert!(parse("chaos nginx").unwrap_err().to_string().contains("haproxy, process"));
        for line in [
            "chaos --steps 0",
            "chaos --seed -1",
            "chaos --topology ring",
            "chaos postgresql --gate nftables",
            "chaos --gate nftables --own-kernels",
            "chaos drbd --topology three-nodes",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
