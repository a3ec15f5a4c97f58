//! `steadfast export`: prints the cluster configuration as it was applied.

use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;

pub(crate) async fn run(context: &mut Context<'_>) -> Result<Exit, CliError> {
    let export = context.client()?.export().await?;
    if export.text.is_empty() {
        context.out.message("no cluster configuration has been applied yet; run `steadfast apply -f FILE`");
    }
    context.out.bytes(export.text.as_bytes())?;
    Ok(Exit::Done)
}
