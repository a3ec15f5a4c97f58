//! Parse errors. Any text that they quote from the document is truncated and free of control characters.

use std::error::Error;

/// The reason why a document was rejected, and the position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{kind} (line {line}, at byte {byte})")]
pub struct ParseError {
    /// The reason.
    pub kind: ErrorKind,
    /// The line on which the offending markup or text begins, counted from 1.
    pub line: u32,
    /// The byte offset at which the parser stopped.
    pub byte: u64,
}

/// The reason why a document was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ErrorKind {
    /// A syntax error, with its description.
    #[error("{0}")]
    Syntax(String),
    /// The document exceeds this depth limit.
    #[error("elements are nested more than {0} deep")]
    TooDeep(usize),
    /// The document exceeds this limit on elements.
    #[error("the document has more than {0} elements")]
    TooManyElements(usize),
    /// The named element exceeds this limit on attributes.
    #[error("<{0}> has more than {1} attributes")]
    TooManyAttributes(String, usize),
    /// The named element has two attributes with the same name.
    #[error("<{0}> has a duplicate attribute")]
    DuplicateAttribute(String),
    /// The named entity is not predefined.
    #[error("unknown entity `{0}`")]
    UnknownEntity(String),
    /// The document could declare its own entities.
    #[error("the document has an internal DTD subset, which is not allowed")]
    InternalDtd,
    /// This text precedes or follows the root element.
    #[error("text `{0}` is outside the root element")]
    TextOutsideRoot(String),
    /// A second top-level element follows the root.
    #[error("the document has more than one root")]
    MultipleRoots,
    /// The named element is never closed.
    #[error("the document ends inside <{0}>")]
    Unclosed(String),
    /// The document has no root element.
    #[error("the document contains no element")]
    Empty,
}

impl ErrorKind {
    /// Wraps an error of the tokenizer, which may quote the document. Only its innermost cause describes the problem.
    pub(crate) fn syntax(error: impl Error) -> Self {
        let mut cause: &dyn Error = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        Self::Syntax(
            cause.to_string().chars().take(200).map(|c| if c.is_control() { ' ' } else { c }).collect(),
        )
    }
}

/// Truncates and escapes text from the document for use in a message.
pub(crate) fn excerpt(text: &str) -> String {
    text.chars().take(40).flat_map(char::escape_debug).collect()
}
