//! `steadfast import`: converts a Pacemaker or keepalived configuration to a cluster configuration.

mod compare;

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files::read_bounded;
use crate::paint::sanitize;
use crate::render::wrap;
use importer::{Finding, Verdict};
use std::path::PathBuf;

/// The maximum input size, enough for a CIB with the history of thousands of resources.
const INPUT_BYTES_MAX: u64 = 128 << 20;

/// Convert a Pacemaker or keepalived configuration to a cluster configuration
///
/// Reads a CIB (`cibadmin -Q`, `pcs cluster cib`), the output of `crm configure show`, or a keepalived.conf. The
/// cluster configuration is written to standard output. A report on standard error lists the settings that behave
/// the same, behave differently, or have no equivalent. Passwords are not printed. No cluster is contacted or changed.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Input file, or `-` for standard input
    file: PathBuf,
    /// Instead of the configuration, show where Pacemaker and Steadfast would place resources differently, now and
    /// after each single failure; exit with code 3 if they differ. Requires a CIB, and crm_simulate for the failures
    #[arg(long)]
    compare: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let failure = || {
        CliError::new(format!("cannot import {}", args.file.display()))
            .next("cibadmin -Q > cib.xml; steadfast import cib.xml")
    };
    let bytes = match args.file.as_os_str() == "-" {
        true => read_bounded(std::io::stdin(), INPUT_BYTES_MAX),
        false => std::fs::File::open(&args.file).and_then(|file| read_bounded(file, INPUT_BYTES_MAX)),
    };
    let bytes = bytes.map_err(|error| failure().because(error))?;
    if bytes.len() as u64 > INPUT_BYTES_MAX {
        return Err(failure().because(format!("the input is larger than {} MiB", INPUT_BYTES_MAX >> 20)));
    }
    let text = importer::decode(&bytes);
    let import = importer::import(&text)
        .map_err(|error| failure().because(format!("line {}: {}", error.line, error.reason)))?;
    if args.compare {
        return compare::run(&text, &import, args.format, context);
    }
    if args.format.json {
        context.out.json(&import)?;
    } else {
        context.out.data(&import.file)?;
        // Standard output is usually redirected to a file here, so it has no width.
        let width = context.out.width().or(Some(80));
        context.out.message_block(&render_report(&import.findings, width));
    }
    let unusable = || {
        CliError::new("the generated configuration is not valid").next("see `the whole file` in the report")
    };
    import.spec.map(|_| Exit::Done).ok_or_else(unusable)
}

fn render_report(findings: &[Finding], width: Option<u16>) -> String {
    let mut text = String::new();
    for (verdict, heading) in
        [(Verdict::Same, "The same"), (Verdict::Differs, "Differs"), (Verdict::NoEquivalent, "No equivalent")]
    {
        let all = || findings.iter().filter(|finding| finding.verdict == verdict);
        let lines = match verdict {
            Verdict::Same => {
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
        text.extend(
            lines
                .iter()
                .filter(|item| !item.is_empty())
                .map(|line| wrap(&format!("* {}", sanitize(line)), width, 2) + "\n"),
        );
    }
    text
}
