//! `steadfast files`: the configuration files and certificates that belong to a group.

use super::Format;
use super::config::{diff_tone, render_lines};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::table::table;
use api::client::Upload;
use api::{
    FileDiffQuery, FileStatus, FileVersionInfo, NodeFileStatus, Publication, PublishRequest,
    ResetFilesRequest, RestoreFilesRequest,
};
use model::{AbsolutePath, GroupName, NodeName};
use std::path::{Path, PathBuf};

/// The `files` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Drill new files, reload the services with them, and install them on every node
    ///
    /// The files are those in the paths that the group lists in `files`. If the drill, the reload or a health check
    /// fails, the previous version stays in effect on all nodes, and the exit code is 1. A publication that would replace
    /// unpublished contents on the owner, or break its service, requires --overwrite.
    Publish {
        /// Group name
        group: GroupName,
        /// Publish the files of this node [default: the node that receives the command]
        #[arg(long, conflicts_with = "from")]
        node: Option<NodeName>,
        /// Publish a source tree, in which DIR/etc/haproxy stands for /etc/haproxy
        #[arg(long, value_name = "DIR")]
        from: Option<PathBuf>,
        #[command(flatten)]
        options: PublishOptions,
    },
    /// Show the version and the unpublished changes on each node
    Status {
        /// Group name [default: all groups that list files]
        group: Option<GroupName>,
        #[command(flatten)]
        format: Format,
    },
    /// Show the unpublished changes on all nodes, the change that a version made, or the changes between two versions
    ///
    /// The contents of binary files and of files that have a private key are not shown.
    Diff {
        /// Group name
        group: GroupName,
        /// Version to compare with its predecessor or with OTHER
        version: Option<u64>,
        /// Show the changes from VERSION to this version
        other: Option<u64>,
        #[command(flatten)]
        format: Format,
    },
    /// List the retained versions with their time and author
    History {
        /// Group name
        group: GroupName,
        #[command(flatten)]
        format: Format,
    },
    /// Publish an earlier version as a new version
    Rollback {
        /// Group name
        group: GroupName,
        /// Version to restore [default: the one before the current version]
        version: Option<u64>,
        #[command(flatten)]
        options: PublishOptions,
    },
    /// Replace unpublished changes with the current version, and keep copies of them
    Reset {
        /// Group name
        group: GroupName,
        /// Reset only this node [default: all nodes that are up]
        #[arg(long)]
        node: Option<NodeName>,
        #[command(flatten)]
        format: Format,
    },
    /// Restore the unpublished files that a publication, a takeover or a reset has replaced on a node
    ///
    /// The services on that node are reloaded. The restored files remain unpublished.
    Restore {
        /// Group name
        group: GroupName,
        /// Name of a directory in data_dir/files/edits, as in event 21084 [default: the newest]
        copy: Option<String>,
        /// Restore the files of this node [default: the node that receives the command]
        #[arg(long)]
        node: Option<NodeName>,
        #[command(flatten)]
        format: Format,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct PublishOptions {
    /// Show the changes and drill them, but install nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not drill the files; the reload and the health checks still apply
    #[arg(long)]
    skip_drill: bool,
    /// Publish although no second node is up to store the version, or a node cannot install it
    #[arg(long)]
    allow_unprotected: bool,
    /// Publish although the owner would lose unpublished contents, a file in use or a valid certificate
    #[arg(long)]
    overwrite: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    match command {
        Command::Publish { group, node, from, options } => {
            let upload = match from {
                Some(dir) => Some(upload_tree(&group, &dir, context).await?),
                None => None,
            };
            let source = PublishRequest { node: node.map(Into::into), upload, ..Default::default() };
            publish(&group, source, &options, context).await
        }
        Command::Rollback { group, version, options } => {
            let history = context.client()?.file_versions(&group).await?;
            let version = version.or_else(|| Some(history.iter().nth_back(1)?.version)).ok_or_else(|| {
                CliError::new(format!("the files of group {group} have no earlier version"))
                    .next(format!("steadfast files history {group}"))
            })?;
            let source = PublishRequest { version: Some(version), ..Default::default() };
            publish(&group, source, &options, context).await
        }
        Command::Status { group, format } => show_status(group.as_ref(), format, context).await,
        Command::Diff { group, version, other, format } => {
            let query = FileDiffQuery { from: other.and(version), to: other.or(version) };
            show_diff(&group, query, format, context).await
        }
        Command::History { group, format } => show_history(&group, format, context).await,
        Command::Reset { group, node, format } => {
            let request = ResetFilesRequest { node: node.map(Into::into) };
            let result = context.client()?.reset_files(&group, &request).await?;
            let text = match result.steps.is_empty() {
                true => "nothing was reset: no files had unpublished changes",
                false => "the unpublished changes were replaced",
            };
            print_result(&result, text, format, context)
        }
        Command::Restore { group, copy, node, format } => {
            let request = RestoreFilesRequest { node: node.map(Into::into), copy };
            let result = context.client()?.restore_files(&group, &request).await?;
            let text = match result.steps.is_empty() {
                true => "nothing was restored: the node has these files already",
                false => "the files were restored, and are not published",
            };
            print_result(&result, text, format, context)
        }
    }
}

async fn show_history(
    group: &GroupName,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let (history, width) = (context.client()?.file_versions(group).await?, context.out.width());
    if !format.json {
        let rows = history.iter().map(history_row).collect();
        context.out.data(&table(&["VERSION", "TIME", "AUTHOR", "CHANGE"], rows, width))?;
    }
    format.print_if_json(&history, context.out).map(|()| Exit::Done)
}

async fn find_status(group: &GroupName, context: &Context<'_>) -> Result<FileStatus, CliError> {
    let client = context.client()?;
    if let Some(status) = client.files().await?.into_iter().find(|status| status.group == group.as_str()) {
        return Ok(status);
    }
    // The node tells an unknown group from one without files.
    client.file_versions(group).await?;
    Err(CliError::new(format!("group {group} lists no files")).next("steadfast files status"))
}

async fn upload_tree(group: &GroupName, dir: &Path, context: &Context<'_>) -> Result<String, CliError> {
    let paths = find_status(group, context).await?.paths;
    let scope = paths.iter().filter_map(|path| path.parse().ok()).collect::<Vec<AbsolutePath>>().into();
    let encoded = group_files::capture_tree(dir, &scope).and_then(|tree| tree.encode()).map_err(|error| {
        let failure = CliError::new(format!("cannot read the files of group {group} from {}", dir.display()))
            .because(&error);
        match (error, paths.first()) {
            _ if !dir.is_dir() => failure.next(format!("check that {} is a directory", dir.display())),
            (group_files::FilesError::Empty(_), Some(path)) => failure.next(format!(
                "give the directory that stands for /, or put the files of {path} into {}",
                dir.join(path.trim_start_matches('/')).display()
            )),
            _ => failure,
        }
    })?;
    Ok(context.client()?.upload_files(group, &Upload::Bytes(encoded.into())).await?.upload)
}

async fn publish(
    group: &GroupName,
    source: PublishRequest,
    options: &PublishOptions,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let PublishOptions { dry_run, skip_drill, allow_unprotected, overwrite, format } = *options;
    let request = PublishRequest { dry_run, skip_drill, allow_unprotected, overwrite, ..source };
    let result = context.client()?.publish_files(group, &request).await?;
    let (version, summary) = (result.version.unwrap_or(0), &result.summary);
    let text = match (result.changed, dry_run) {
        (false, _) => format!("no changes: these files are version {version} of group {group}"),
        (true, true) => format!("dry run: nothing was installed; {summary}"),
        (true, false) => format!("published version {version} of the files of group {group}: {summary}"),
    };
    let exit = print_result(&result, &text, format, context)?;
    if result.risks.is_empty() || overwrite {
        return Ok(exit);
    }
    Err(CliError::new(format!(
        "the files of group {group} would not be published, because of the risks above"
    ))
    .next("publish the files of the owner with --node, or add --overwrite"))
}

fn print_result(
    result: &Publication,
    text: &str,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    if !format.json {
        context.out.data(&render_lines(result.diff.as_deref().unwrap_or_default(), diff_tone))?;
        let warnings = result.warnings.iter().map(|warning| format!("warning: {warning}"));
        let warnings = warnings.chain(result.risks.iter().map(|risk| format!("risk: {risk}")));
        for line in result.steps.iter().cloned().chain(warnings).chain([text.to_owned()]) {
            context.out.message(&sanitize(&line));
        }
    }
    format.print_if_json(result, context.out).map(|()| Exit::Done)
}

async fn show_diff(
    group: &GroupName,
    query: FileDiffQuery,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let found = context.client()?.file_diff(group, &query).await?;
    if !format.json {
        context.out.data(&render_lines(&found.diff, diff_tone))?;
        found
            .missing
            .iter()
            .for_each(|why| context.out.message(&format!("warning: not compared: {}", sanitize(why))));
        if found.diff.is_empty() {
            context.out.message(if query.to.is_some() {
                "the versions are identical"
            } else if !found.missing.is_empty() {
                "the nodes that were compared have no unpublished changes"
            } else {
                "no unpublished changes were found"
            });
        }
    }
    format.print_if_json(&found, context.out).map(|()| Exit::Done)
}

async fn show_status(
    group: Option<&GroupName>,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let all = match group {
        Some(group) => vec![find_status(group, context).await?],
        None => context.client()?.files().await?,
    };
    if all.is_empty() && !format.json {
        context.out.message("no group lists `files`");
    }
    if all.iter().any(|status| status.stale) && !format.json {
        context
            .out
            .message("warning: this node has no quorum, so the reports are stale; see `steadfast status`");
    }
    for status in all.iter().filter(|_| !format.json) {
        let version =
            status.version.map_or_else(|| "not published".to_owned(), |number| format!("version {number}"));
        let mut text = format!(
            "{}\n",
            sanitize(&format!("group {}: {} ({version})", status.group, status.paths.join(", ")))
        );
        text += &table(
            &["NODE", "VERSION", "STATE"],
            status.nodes.iter().map(|node| node_row(node, status)).collect(),
            context.out.width(),
        );
        for certificate in &status.certificates {
            text += &format!(
                "{}\n",
                sanitize(&format!("certificate {}: expiry {}", certificate.path, certificate.expires))
            );
        }
        context.out.data(&text)?;
    }
    format.print_if_json(&all, context.out).map(|()| Exit::Done)
}

fn node_row(node: &NodeFileStatus, status: &FileStatus) -> Vec<String> {
    let current = status.version;
    let state = match (&node.problem, &node.drift) {
        _ if !node.up => "down".to_owned(),
        (Some(problem), _) => problem.clone(),
        (None, Some(paths)) => format!("unpublished changes: {paths}"),
        (None, None) if current.is_none() => "has its own files".to_owned(),
        (None, None) if node.version == current => "current".to_owned(),
        (None, None) => "catching up".to_owned(),
    };
    let state = if status.stale && node.up { format!("unknown (last report: {state})") } else { state };
    vec![
        sanitize(&node.node),
        node.version.map_or_else(|| "-".to_owned(), |number| number.to_string()),
        sanitize(&state),
    ]
}

fn history_row(info: &FileVersionInfo) -> Vec<String> {
    let change = format!("{}{}", sanitize(&info.summary), if info.current { " (current)" } else { "" });
    vec![info.version.to_string(), sanitize(&info.time), sanitize(&info.author), change]
}
