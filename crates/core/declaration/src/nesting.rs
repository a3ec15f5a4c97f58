//! Checks the nesting depth of a text before the recursive TOML parser sees it.
//!
//! The parser recurses for every opening bracket and rejects more than 80 levels. During error recovery,
//! however, it can count a level as closed while it is still inside it. A text of a few kilobytes could
//! thus overflow the stack, which aborts the process. This module counts brackets with the parser's own
//! lexer and without recovery: a bracket is closed only by one of the same kind.

use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// The maximum number of open brackets. It is well above the parser's limit for valid text, so that a file
/// with many missing brackets still gets an error for each, and about a fifth of what fits on a thread's
/// stack.
const OPEN_BRACKETS_MAX: usize = 400;

/// Returns the byte offset of the first bracket that exceeds the nesting limit, if there is one.
pub(crate) fn find_excessive_nesting(text: &str) -> Option<usize> {
    let mut open = Vec::new();
    for token in Source::new(text).lex() {
        match token.kind() {
            kind @ (TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket) => open.push(kind),
            TokenKind::RightSquareBracket => drop(open.pop_if(|kind| *kind == TokenKind::LeftSquareBracket)),
            TokenKind::RightCurlyBracket => drop(open.pop_if(|kind| *kind == TokenKind::LeftCurlyBracket)),
            _ => {}
        }
        if open.len() > OPEN_BRACKETS_MAX {
            return Some(token.span().start());
        }
    }
    None
}
