//! `steadfast import`: a declarative file from the configuration of Pacemaker or keepalived.

mod compare;

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::files::read_bounded;
use crate::paint::clean;
use crate::render::wrap;
use importer::{Finding, Verdict};
use std::path::PathBuf;

/// The largest input: a CIB with the history of thousands of resources.
const BYTES_MAX: u64 = 128 << 20;

/// Translate a configuration of Pacemaker or keepalived into a declarative file
///
/// Reads a CIB (`cibadmin -Q`, `pcs cluster cib`), the output of `crm configure show`, or a keepalived.conf. The new file
/// goes to standard output. The report goes to standard error: what is the same, what differs, and what has no
/// equivalent. Passwords are not printed. No cluster is asked or changed.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The file; - for standard input
    file: PathBuf,
    /// Instead of the file, show where the two clusters would place resources differently, now and after each single
    /// failure; exit code 3 if they would. Needs a CIB, and for the failures crm_simulate
    #[arg(long)]
    compare: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let failure = || {
        Failure::new(format!("cannot import {}", args.file.display()))
            .next("cibadmin -Q > cib.xml; steadfast import cib.xml")
    };
    let bytes = match args.file.as_os_str() == "-" {
        true => read_bounded(std::io::stdin(), BYTES_MAX),
        false => std::fs::File::open(&args.file).and_then(|file| read_bounded(file, BYTES_MAX)),
    };
    let bytes = bytes.map_err(|error| failure().because(error))?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(failure().because(format!("it is longer than {} MiB", BYTES_MAX >> 20)));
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
        // Standard output is mostly a file here, and has no width.
        let width = context.out.width().or(Some(80));
        context.out.say_block(&report(&import.findings, width));
    }
    let unusable =
        || Failure::new("the new file cannot be applied as it is").next("see `the whole file` in the report");
    import.spec.map(|_| Exit::Done).ok_or_else(unusable)
}

fn report(findings: &[Finding], width: Option<u16>) -> String {
    let mut text = String::new();
    for (verdict, heading) in
        [(Verdict::Same, "The same"), (Verdict::Differs, "Differs"), (Verdict::NoEquivalent, "No equivalent")]
    {
        let all = || findings.iter().filter(|finding| finding.verdict == verdict);
        let lines = match verdict {
            Verdict::Same => {
                vec![all().map(|it| format!("{} ({})", it.subject, it.line)).collect::<Vec<_>>().join(", ")]
            }
            _ => all().map(|it| format!("line {}, {}: {}", it.line, it.subject, it.text)).collect(),
        };
        text += &format!("\n{heading}: {}\n", all().count());
        text.extend(
            lines
                .iter()
                .filter(|it| !it.is_empty())
                .map(|line| wrap(&format!("* {}", clean(line)), width, 2) + "\n"),
        );
    }
    text
}
