//! The blocks and lines of a `keepalived.conf`.

use crate::report::{Origin, ParseError};
use crate::words::split_words;

const DEPTH_MAX: usize = 16;

/// A line, with the block that follows it.
#[derive(Debug, Default)]
pub(super) struct Statement {
    pub(super) line: u32,
    pub(super) words: Vec<String>,
    pub(super) block: Vec<Statement>,
}

impl Statement {
    /// Returns the word at `index`; empty if there is none.
    pub(super) fn word(&self, index: usize) -> &str {
        self.words.get(index).map_or("", String::as_str)
    }

    /// The word that follows a keyword on this line.
    pub(super) fn option(&self, keyword: &str) -> Option<&str> {
        self.words.iter().position(|word| word == keyword).map(|index| self.word(index + 1))
    }

    pub(super) fn all(&self, keyword: &'static str) -> impl Iterator<Item = &Statement> {
        self.block.iter().filter(move |statement| statement.word(0) == keyword)
    }

    /// The first argument of a keyword in its block.
    pub(super) fn setting(&self, keyword: &'static str) -> Option<&str> {
        self.all(keyword).last().map(|statement| statement.word(1))
    }

    /// Identifies the statement by its keyword and, for a block, its name. Other arguments may be passwords.
    pub(super) fn origin(&self) -> Origin {
        let keyword = self.word(0).split('=').next().unwrap_or_default();
        let name = if self.block.is_empty() { "" } else { self.word(1) };
        Origin { line: self.line, subject: format!("{keyword} {name}").trim().to_owned() }
    }
}

/// Parses the whole file into the block of a statement that has no words.
pub(super) fn parse(text: &str) -> Result<Statement, ParseError> {
    let (mut current, mut outer) = (Statement::default(), Vec::new());
    for (line, text) in (1..).zip(text.lines()) {
        let mut begins = true;
        for word in split_words(text, "#!").ok_or(ParseError::new(line, "unterminated quote on this line"))? {
            let is_brace = word == "{" || word == "}";
            if word == "{" {
                let opened = current.block.pop().filter(|_| outer.len() < DEPTH_MAX);
                outer.push(std::mem::replace(
                    &mut current,
                    opened
                        .ok_or(ParseError::new(line, "this block has no keyword or is nested too deeply"))?,
                ));
            } else if word == "}" {
                let closed = std::mem::replace(
                    &mut current,
                    outer.pop().ok_or(ParseError::new(line, "unmatched closing brace"))?,
                );
                current.block.push(closed);
            } else if let Some(statement) = current.block.last_mut().filter(|_| !begins) {
                statement.words.push(word);
            } else {
                current.block.push(Statement { line, words: vec![word], block: Vec::new() });
            }
            begins = is_brace;
        }
    }
    if outer.is_empty() {
        Ok(current)
    } else {
        Err(ParseError::new(current.line, "the file ends inside this block"))
    }
}
