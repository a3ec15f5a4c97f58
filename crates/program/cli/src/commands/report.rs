//! `steadfast report`: writes a support report.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files::NewFiles;
use crate::paint::{Tone, sanitize, tone};
use api::ReportQuery;
use model::Timestamp;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// The amount of `README.txt` that is read.
const README_BYTES_MAX: u64 = 1 << 20;

/// Write an archive with the state and the logs of all nodes, for support
///
/// The archive contains no keys, tokens or configuration parameters, and the secrets that the cluster knows are masked
/// in events and logs. Review the output of your services before you share it. The command requires the administrator
/// role. It works without quorum, and lists the nodes that did not respond.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// File to create [default: steadfast-report-TIME.tar.gz]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Omit the logs of the resources and of the daemons
    #[arg(long)]
    without_logs: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let now = Timestamp::from_unix_ms(u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0));
    let path = args.out.unwrap_or_else(|| format!("{}.tar.gz", api::report_name(now)).into());
    let name = path.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| CliError::usage(format!("{} is not a file name", path.display())))?;
    let file = NewFiles::create(path.parent().unwrap_or(Path::new("")), &[name])?;
    let archive = context.client()?.support_report(ReportQuery { without_logs: args.without_logs }).await?;
    let missing = list_missing_parts(&archive)
        .map_err(|error| CliError::new("the node did not return a valid archive").because(error))?;
    file.fill(&[&archive])?;
    let out = &mut *context.out;
    for part in &missing {
        out.message(&format!(
            "{} the report is incomplete: {}",
            tone("warning:", Tone::Warning),
            sanitize(part)
        ));
    }
    let path = path.display().to_string();
    match args.format.json {
        true => out.json(&serde_json::json!({ "file": path, "bytes": archive.len(), "missing": missing }))?,
        false => out.data(&format!("{}\n", sanitize(&path)))?,
    }
    Ok(Exit::Done)
}

/// Reads the list of the parts that could not be retrieved from the archive's `README.txt`.
fn list_missing_parts(archive: &[u8]) -> io::Result<Vec<String>> {
    for entry in tar::Archive::new(flate2::read::GzDecoder::new(archive)).entries()? {
        let entry = entry?;
        if entry.path()?.ends_with(api::REPORT_README) {
            let mut readme = Vec::new();
            entry.take(README_BYTES_MAX).read_to_end(&mut readme)?;
            let readme = String::from_utf8_lossy(&readme);
            let missing = readme.lines().filter_map(|line| line.strip_prefix(api::REPORT_MISSING_PREFIX));
            return Ok(missing.map(str::to_owned).collect());
        }
    }
    Err(io::Error::other(format!("the archive has no {}", api::REPORT_README)))
}
