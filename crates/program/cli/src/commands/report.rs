//! `steadfast report`: writes a support report.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files::{NewFiles, existing_parent_dir};
use crate::paint::{Tone, sanitize, tone};
use api::ReportQuery;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// The amount of `README.txt` that is read.
const README_BYTES_MAX: u64 = 1 << 20;

/// Write an archive with the state and the logs of all nodes, for support
///
/// The archive contains no keys, tokens or configuration parameters, and the secrets that the cluster knows are masked
/// in events and logs. Review the output of your services before you share it. The command requires the administrator
/// role. For root on the node, it works without quorum. It lists the nodes that did not respond.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// File to create, or - for standard output [default: steadfast-report-TIME.tar.gz]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Omit the logs of the resources and of the daemons
    #[arg(long)]
    without_logs: bool,
    #[command(flatten)]
    format: Format,
}

/// The description of a received archive.
struct Summary {
    /// The name of the top-level directory.
    dir: String,
    /// The parts that could not be retrieved.
    missing: Vec<String>,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let is_stdout = args.out.as_ref().is_some_and(|path| path.as_os_str() == "-");
    if is_stdout && (args.format.json || context.out.is_terminal()) {
        return Err(CliError::usage("a report is not written to a terminal, or together with --json")
            .next("steadfast report --out FILE"));
    }
    // An unusable path is reported before the nodes collect their logs.
    let file = args.out.as_deref().filter(|_| !is_stdout).map(create_file).transpose()?;
    let archive = context.client()?.support_report(&ReportQuery { without_logs: args.without_logs }).await?;
    let Summary { dir, missing } = summarize_archive(&archive)
        .map_err(|error| CliError::new("the node did not return a valid archive").because(error))?;
    let out = &mut *context.out;
    for part in &missing {
        out.message(&format!(
            "{} the report is incomplete: {}",
            tone("warning:", Tone::Warning),
            sanitize(part)
        ));
    }
    if is_stdout {
        // A pipeline whose reader has exited has no report, so a broken pipe is not a success here.
        return match out.bytes(&archive) {
            Err(CliError::BrokenPipe) => {
                Err(CliError::new("cannot write the report").because("standard output is closed"))
            }
            written => written.map(|()| Exit::Done),
        };
    }
    let path = args.out.unwrap_or_else(|| format!("{dir}.tar.gz").into());
    file.map_or_else(|| create_file(&path), Ok)?.fill(&[&archive])?;
    let path = path.display().to_string();
    match args.format.json {
        true => out.json(&serde_json::json!({ "file": path, "bytes": archive.len(), "missing": missing }))?,
        false => out.data(&format!("{}\n", sanitize(&path)))?,
    }
    Ok(Exit::Done)
}

fn create_file(path: &Path) -> Result<NewFiles, CliError> {
    let name = path.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| CliError::usage(format!("{} is not a file name", path.display())))?;
    let dir = existing_parent_dir(path)
        .map_err(|error| CliError::new(format!("cannot create {}", path.display())).because(error))?;
    NewFiles::create(dir, &[name])
}

/// Reads the summary from the path and the contents of the archive's `README.txt`.
fn summarize_archive(archive: &[u8]) -> io::Result<Summary> {
    for entry in tar::Archive::new(flate2::read::GzDecoder::new(archive)).entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        // A single path component, so that a file named after it stays in the working directory.
        let dir = path.parent().and_then(Path::file_name).filter(|_| path.ends_with(api::REPORT_README));
        let Some(dir) = dir else { continue };
        let mut readme = Vec::new();
        entry.take(README_BYTES_MAX).read_to_end(&mut readme)?;
        let readme = String::from_utf8_lossy(&readme);
        let missing = readme.lines().filter_map(|line| line.strip_prefix(api::REPORT_MISSING_PREFIX));
        return Ok(Summary {
            dir: dir.to_string_lossy().into_owned(),
            missing: missing.map(str::to_owned).collect(),
        });
    }
    Err(io::Error::other(format!("the archive has no {}", api::REPORT_README)))
}
