//! The error of a command: the action that failed, the reasons, and the command to run next.

use crate::exit::Exit;
use crate::paint::{Tone, clean, tone};
use api::client::ClientError;
use std::fmt::Display;

/// The error type of all commands.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The reader closed standard output. This is not reported as an error.
    ReaderGone,
    /// Any other error.
    Message(Box<FailureMessage>),
}

/// The parts of an error message.
#[derive(Debug)]
pub(crate) struct FailureMessage {
    /// The exit code.
    pub(crate) exit: Exit,
    /// Rendered source diagnostics, printed verbatim before the message.
    pub(crate) places: String,
    /// The action that failed and its object.
    pub(crate) what: String,
    /// The reasons, one per line.
    pub(crate) why: Vec<String>,
    /// The suggested next command.
    pub(crate) next: Option<String>,
}

impl Failure {
    /// Creates an error with exit code 1 and no reasons.
    pub(crate) fn new(what: impl Into<String>) -> Self {
        let what = what.into();
        let message =
            FailureMessage { exit: Exit::Failed, places: String::new(), what, why: Vec::new(), next: None };
        Self::Message(Box::new(message))
    }

    /// Creates an error for invalid arguments or settings (exit code 2).
    pub(crate) fn usage(what: impl Into<String>) -> Self {
        Self::new(what).into_usage()
    }

    /// Turns this error into a usage error.
    pub(crate) fn into_usage(self) -> Self {
        self.change(|message| message.exit = Exit::Usage)
    }

    /// Appends a reason.
    pub(crate) fn because(self, why: impl Display) -> Self {
        self.change(|message| message.why.push(why.to_string()))
    }

    /// Sets the suggested next command.
    pub(crate) fn next(self, command: impl Into<String>) -> Self {
        self.change(|message| message.next = Some(command.into()))
    }

    /// Sets the source diagnostics that precede the message.
    pub(crate) fn places(self, places: String) -> Self {
        self.change(|message| message.places = places)
    }

    fn change(mut self, change: impl FnOnce(&mut FailureMessage)) -> Self {
        if let Self::Message(message) = &mut self {
            change(message);
        }
        self
    }

    /// The exit code for this error.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::ReaderGone => Exit::Done,
            Self::Message(message) => message.exit,
        }
    }

    /// Renders the text for standard error; empty for a broken pipe.
    pub(crate) fn render(&self) -> String {
        let Self::Message(message) = self else { return String::new() };
        let mut text = message.places.clone();
        text.push_str(&format!("{} {}\n", tone("error:", Tone::Bad), clean(&message.what)));
        for why in &message.why {
            text.push_str(&format!("  {}\n", clean(why)));
        }
        if let Some(next) = &message.next {
            text.push_str(&format!("  {} {}\n", tone("next:", Tone::Strong), clean(next)));
        }
        text
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let exit = match error {
            ClientError::Problem(_) => Exit::Failed,
            _ => Exit::NoAnswer,
        };
        let (what, why, next) = (error.what(), error.why(), error.next());
        Self::Message(Box::new(FailureMessage { exit, places: String::new(), what, why, next }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paint::paint;
    use api::client::Client;
    use api::{Problem, ProblemKind};

    fn shown(failure: &Failure) -> String {
        paint(&failure.render(), false)
    }

    #[test]
    fn a_failure_says_what_why_and_the_next_command() {
        let failure = Failure::new("cannot read a.toml").because("permission denied").next("sudo !!");
        assert_eq!(shown(&failure), "error: cannot read a.toml\n  permission denied\n  next: sudo !!\n");
        assert_eq!(failure.exit(), Exit::Failed);
        assert_eq!(shown(&Failure::ReaderGone), "");
        assert_eq!(Failure::ReaderGone.exit(), Exit::Done);
    }

    #[test]
    fn a_refusal_is_1_and_silence_is_4() {
        let refused: Failure = ClientError::from(Problem::new(ProblemKind::Conflict, "no")).into();
        assert_eq!(refused.exit(), Exit::Failed);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let error = runtime.block_on(Client::unix("/nonexistent/s").status()).unwrap_err();
        let error = Failure::from(error);
        assert_eq!(error.exit(), Exit::NoAnswer);
        assert_eq!(
            shown(&error),
            "error: the Steadfast daemon of this machine cannot be reached\n  \
             /nonexistent/s: no such socket: the daemon is not running, or its `socket` is another path\n  \
             next: systemctl status steadfast; without systemd: steadfast run\n"
        );
    }

    #[test]
    fn what_others_say_cannot_move_the_cursor() {
        let refused: Failure =
            ClientError::from(Problem::new(ProblemKind::Conflict, "a\u{1b}[2Jb\nc")).into();
        assert_eq!(shown(&refused), "error: a\\u{1b}[2Jb c\n");
    }
}
