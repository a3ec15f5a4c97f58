//! The error of a command: the action that failed, the reasons, and the command to run next.

use crate::exit::Exit;
use crate::paint::{Tone, sanitize, tone};
use api::client::ClientError;
use std::fmt::Display;

/// The error type of all commands.
#[derive(Debug)]
pub(crate) enum CliError {
    /// The reader closed standard output. This is not reported as an error.
    BrokenPipe,
    /// Any other error.
    Message(Box<ErrorMessage>),
}

/// The parts of an error message.
#[derive(Debug)]
pub(crate) struct ErrorMessage {
    /// The exit code.
    pub(crate) exit: Exit,
    /// Rendered source diagnostics, printed verbatim before the message.
    pub(crate) diagnostics: String,
    /// The action that failed and its object.
    pub(crate) what: String,
    /// The reasons, one per line.
    pub(crate) why: Vec<String>,
    /// The suggested next command.
    pub(crate) next: Option<String>,
}

impl CliError {
    /// Creates an error with exit code 1 and no reasons.
    pub(crate) fn new(what: impl Into<String>) -> Self {
        let what = what.into();
        let message = ErrorMessage {
            exit: Exit::Failed,
            diagnostics: String::new(),
            what,
            why: Vec::new(),
            next: None,
        };
        Self::Message(Box::new(message))
    }

    /// Creates an error for invalid arguments or settings (exit code 2).
    pub(crate) fn usage(what: impl Into<String>) -> Self {
        Self::new(what).into_usage()
    }

    /// Turns this error into a usage error.
    pub(crate) fn into_usage(self) -> Self {
        self.map_message(|message| message.exit = Exit::Usage)
    }

    /// Appends a reason.
    pub(crate) fn because(self, why: impl Display) -> Self {
        self.map_message(|message| message.why.push(why.to_string()))
    }

    /// Sets the suggested next command.
    pub(crate) fn next(self, command: impl Into<String>) -> Self {
        self.map_message(|message| message.next = Some(command.into()))
    }

    /// Sets the source diagnostics that precede the message.
    pub(crate) fn with_diagnostics(self, places: String) -> Self {
        self.map_message(|message| message.diagnostics = places)
    }

    fn map_message(mut self, change: impl FnOnce(&mut ErrorMessage)) -> Self {
        if let Self::Message(message) = &mut self {
            change(message);
        }
        self
    }

    /// The exit code for this error.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::BrokenPipe => Exit::Done,
            Self::Message(message) => message.exit,
        }
    }

    /// Renders the text for standard error; empty for a broken pipe.
    pub(crate) fn render(&self) -> String {
        let Self::Message(message) = self else { return String::new() };
        let mut text = message.diagnostics.clone();
        text.push_str(&format!("{} {}\n", tone("error:", Tone::Bad), sanitize(&message.what)));
        for why in &message.why {
            text.push_str(&format!("  {}\n", sanitize(why)));
        }
        if let Some(next) = &message.next {
            text.push_str(&format!("  {} {}\n", tone("next:", Tone::Strong), sanitize(next)));
        }
        text
    }
}

/// Whether the daemon lacks the requested endpoint. Every release then refers to its OpenAPI document.
fn is_unknown_endpoint(problem: &api::Problem) -> bool {
    problem.kind == api::ProblemKind::NotFound
        && problem.next.as_ref().is_some_and(|next| next.contains(api::endpoints::OPENAPI.path))
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        if let ClientError::Problem(problem) = &error
            && is_unknown_endpoint(problem)
        {
            return Self::new("the daemon runs an earlier version, which does not support this command")
                .because(&problem.message)
                .next("install this version on all nodes, then run `steadfast cluster upgrade`");
        }
        let exit = match error {
            ClientError::Problem(_) => Exit::Failed,
            _ => Exit::NoResponse,
        };
        let (what, why, next) = (error.summary(), error.causes(), error.next_command());
        Self::Message(Box::new(ErrorMessage { exit, diagnostics: String::new(), what, why, next }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paint::paint;
    use api::client::Client;
    use api::{Problem, ProblemKind};

    fn plain_text(failure: &CliError) -> String {
        paint(&failure.render(), false)
    }

    #[test]
    fn error_shows_action_reason_and_next_command() {
        let failure = CliError::new("cannot read a.toml").because("permission denied").next("sudo !!");
        assert_eq!(plain_text(&failure), "error: cannot read a.toml\n  permission denied\n  next: sudo !!\n");
        assert_eq!(failure.exit(), Exit::Failed);
        assert_eq!(plain_text(&CliError::BrokenPipe), "");
        assert_eq!(CliError::BrokenPipe.exit(), Exit::Done);
    }

    #[test]
    fn rejection_exits_with_1_and_no_response_with_4() {
        let refused: CliError = ClientError::from(Problem::new(ProblemKind::Conflict, "no")).into();
        assert_eq!(refused.exit(), Exit::Failed);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let error = runtime.block_on(Client::unix("/nonexistent/s").status()).unwrap_err();
        let error = CliError::from(error);
        assert_eq!(error.exit(), Exit::NoResponse);
        assert_eq!(
            plain_text(&error),
            "error: the local Steadfast daemon cannot be reached\n  \
             /nonexistent/s: no such socket: the daemon is not running, or its `socket` setting names a \
             different path\n  \
             next: systemctl status steadfast; without systemd: steadfast run\n"
        );
    }

    #[test]
    fn command_that_the_daemon_lacks_advises_an_upgrade() {
        let error_with = |next: &str| {
            CliError::from(ClientError::from(Problem::new(ProblemKind::NotFound, "not found").next(next)))
        };
        let error = error_with("GET /v1/openapi.json lists the available endpoints");
        let text = plain_text(&error);
        assert!(text.contains("steadfast cluster upgrade") && !text.contains("openapi"), "{text}");
        assert_eq!(error.exit(), Exit::Failed);
        assert!(!plain_text(&error_with("steadfast group list")).contains("upgrade"));
    }

    #[test]
    fn server_messages_cannot_inject_escape_sequences() {
        let refused: CliError =
            ClientError::from(Problem::new(ProblemKind::Conflict, "a\u{1b}[2Jb\nc")).into();
        assert_eq!(plain_text(&refused), "error: a\\u{1b}[2Jb c\n");
    }
}
