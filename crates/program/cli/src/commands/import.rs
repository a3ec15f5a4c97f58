//! `steadfast import`: converts a Pacemaker or keepalived configuration to a cluster configuration.

mod compare;
mod input;

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::render::wrap;
use importer::{FenceFile, Fidelity, Finding};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Convert a Pacemaker or keepalived configuration to a cluster configuration
///
/// Reads a CIB (`cibadmin -Q`, `pcs cluster cib`), the output of `crm configure show`, or a keepalived.conf. The
/// cluster configuration is written to standard output. A report on standard error lists the settings that behave
/// the same, behave differently, or have no equivalent. Recognized passwords are replaced with CHANGE-ME; others may
/// remain, so review the output before you share it. No cluster is contacted or changed.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Input file, or `-` for standard input. For keepalived, give the file of each host as NODE=FILE
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Instead of the configuration, show where Pacemaker and Steadfast would place resources differently, now and
    /// after each single failure; exit with code 3 if they differ. Requires a CIB, and crm_simulate for the failures
    #[arg(long)]
    compare: bool,
    /// Fail if a resource or a mandatory constraint cannot be imported. The configuration and the report are still
    /// printed
    #[arg(long, conflicts_with = "compare")]
    strict: bool,
    /// Also write the files of the fence devices to this directory. Existing files are not replaced
    #[arg(long, value_name = "DIR", conflicts_with = "compare")]
    fence_dir: Option<PathBuf>,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let import = match &args.files[..] {
        [path] => {
            let input = input::Input::read(path)?;
            let import = input.import_alone()?;
            if args.compare {
                return compare::run(&input.text, &import, args.format, context);
            }
            import
        }
        _ if args.compare => {
            return Err(CliError::usage("--compare takes one CIB").next("steadfast import cib.xml --compare"));
        }
        hosts => input::import_hosts(hosts)?,
    };
    if args.format.json {
        context.out.json(&import)?;
    } else {
        context.out.data(&import.file)?;
        // Standard output is usually redirected to a file here, so it has no width.
        let width = context.out.width().or(Some(80));
        context.out.message_block(&render_report(&import.findings, &import.requirements, width));
    }
    if let Some(dir) = &args.fence_dir {
        import.fence_files.iter().try_for_each(|file| write_fence_file(dir, file))?;
    }
    if args.strict && import.losses().next().is_some() {
        return Err(CliError::new("the import is incomplete")
            .because("a resource or a mandatory constraint is missing in the generated configuration")
            .next("follow the advice in the report for each part that is listed under INCOMPLETE"));
    }
    let unusable = || {
        CliError::new("the generated configuration is not valid").next("see `the whole file` in the report")
    };
    import.spec.map(|_| Exit::Done).ok_or_else(unusable)
}

/// Creates the file with mode 0600, because it is going to hold a password.
fn write_fence_file(dir: &Path, file: &FenceFile) -> Result<(), CliError> {
    let path = dir.join(Path::new(&file.path).file_name().unwrap_or_default());
    let write = || {
        std::fs::create_dir_all(dir)?;
        let mut options = std::fs::OpenOptions::new();
        options.write(true).create_new(true).mode(0o600).open(&path)?.write_all(file.text.as_bytes())
    };
    write().map_err(|error| {
        CliError::new(format!("cannot write {}", path.display()))
            .because(error)
            .next("pass a new or empty directory to --fence-dir")
    })
}

fn render_report(findings: &[Finding], requirements: &[String], width: Option<u16>) -> String {
    let render_item = |line: &str| wrap(&format!("* {}", sanitize(line)), width, 2) + "\n";
    let mut text = String::new();
    for (verdict, heading) in [
        (Fidelity::Same, "The same"),
        (Fidelity::Differs, "Differs"),
        (Fidelity::NoEquivalent, "No equivalent"),
    ] {
        let all = || findings.iter().filter(|finding| finding.verdict == verdict);
        let lines = match verdict {
            Fidelity::Same => {
                vec![
                    all()
                        .map(|item| format!("{} ({})", item.subject, item.line))
                        .collect::<Vec<_>>()
                        .join(", "),
                ]
            }
            _ => all().map(|item| format!("line {}, {}: {}", item.line, item.subject, item.text)).collect(),
        };
        text += &format!("\n{heading}: {}\n", all().count());
        text.extend(lines.iter().filter(|item| !item.is_empty()).map(|line| render_item(line)));
    }
    if !requirements.is_empty() {
        text += "\nRequired for a failover:\n";
        text.extend(requirements.iter().map(|line| render_item(line)));
    }
    let lost = importer::lost_parts(findings);
    if !lost.is_empty() {
        let line =
            format!("INCOMPLETE: these parts are missing or do not work as before: {}", lost.join(", "));
        text += &format!("\n{}\n", wrap(&sanitize(&line), width, 2));
    }
    text
}
