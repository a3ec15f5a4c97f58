//! The words, statements and blocks of a `keepalived.conf`.

use super::preprocess::{Line, Position};
use crate::report::{Origin, ParseError};

const DEPTH_MAX: usize = 16;

/// A line, with the block that follows it.
#[derive(Debug, Default)]
pub(super) struct Statement {
    pub(super) position: Position,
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

    /// The first argument of a keyword in its block, converted from seconds to milliseconds.
    pub(super) fn duration_ms(&self, keyword: &'static str) -> Option<u64> {
        let duration = std::time::Duration::try_from_secs_f64(self.setting(keyword)?.parse().ok()?).ok()?;
        u64::try_from((duration.as_micros() + 500) / 1_000).ok()
    }

    /// Identifies the statement by its keyword and, for a block, its name. Other arguments may be passwords.
    pub(super) fn origin(&self) -> Origin {
        let keyword = self.word(0).split('=').next().unwrap_or_default();
        let name = if self.block.is_empty() { "" } else { self.word(1) };
        self.position.origin(format!("{keyword} {name}").trim())
    }
}

/// A word, and whether it was written without quotes or escapes.
struct Word {
    text: String,
    is_bare: bool,
}

/// Takes the next word from a line that does not begin with whitespace. Only double quotes are special.
fn take_plain_word(rest: &mut &str) -> Option<Word> {
    let line = *rest;
    if let Some(quoted) = line.strip_prefix('"') {
        let (text, after) = quoted.split_once('"')?;
        *rest = after;
        return Some(Word { text: text.to_owned(), is_bare: false });
    }
    Some(take_until(rest, |c| c.is_whitespace() || c == '"'))
}

fn take_until(rest: &mut &str, is_end: fn(char) -> bool) -> Word {
    let line = *rest;
    let (text, after) = line.split_at(line.find(is_end).unwrap_or(line.len()));
    *rest = after;
    Word { text: text.to_owned(), is_bare: true }
}

/// Takes the next word of a command. Both kinds of quotes group characters, and a backslash escapes one in either.
fn take_escaped_word(rest: &mut &str) -> Option<Word> {
    let line = *rest;
    let (mut word, mut quote) = (Word { text: String::new(), is_bare: true }, None);
    let mut chars = line.chars();
    while let Some(char) = chars.next() {
        match (quote, char) {
            (_, '\\') => word.text.push(match chars.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            }),
            (Some(open), _) if char == open => quote = None,
            (None, '"' | '\'') => quote = Some(char),
            (None, _) if char.is_whitespace() => break,
            _ => word.text.push(char),
        }
        word.is_bare &= quote.is_none() && char != '\\';
    }
    *rest = chars.as_str();
    quote.is_none().then_some(word)
}

/// Splits a command into its arguments, each with whether it is unquoted. Returns `None` for an unterminated quote.
pub(super) fn split_command(command: &str) -> Option<Vec<(String, bool)>> {
    let (mut rest, mut words) = (command.trim_start(), Vec::new());
    while !rest.is_empty() {
        let word = take_escaped_word(&mut rest)?;
        words.push((word.text, word.is_bare));
        rest = rest.trim_start();
    }
    Some(words)
}

/// The open blocks.
#[derive(Default)]
struct Parser {
    current: Statement,
    outer: Vec<Statement>,
}

impl Parser {
    fn read_line(&mut self, line: &Line) -> Result<(), ParseError> {
        let error = |reason| ParseError::new(line.position.line, reason);
        let (mut rest, mut begins) = (line.text.trim_start(), true);
        while !rest.is_empty() {
            let keyword = self.current.block.last().filter(|_| !begins).map_or("", |last| last.word(0));
            let is_password = keyword == "auth_pass";
            let word = match keyword {
                "auth_pass" => Some(take_until(&mut rest, char::is_whitespace)),
                _ if keyword == "script" || keyword.starts_with("notify") => take_escaped_word(&mut rest),
                _ => take_plain_word(&mut rest),
            };
            let Word { text, is_bare } = word.ok_or(error("unterminated quote on this line"))?;
            let before_brace = text.strip_suffix('{').filter(|_| is_bare && !is_password);
            let closes = is_bare && text == "}";
            if !closes && before_brace != Some("") {
                self.add_word(before_brace.unwrap_or(&text), begins, &line.position);
            }
            if before_brace.is_some() {
                let opened = self.current.block.pop().filter(|_| self.outer.len() < DEPTH_MAX);
                let opened = opened.ok_or(error("this block has no keyword or is nested too deeply"))?;
                self.outer.push(std::mem::replace(&mut self.current, opened));
            } else if closes {
                let outer = self.outer.pop().ok_or(error("unmatched closing brace"))?;
                let closed = std::mem::replace(&mut self.current, outer);
                self.current.block.push(closed);
            }
            (rest, begins) = (rest.trim_start(), closes || before_brace.is_some());
        }
        Ok(())
    }

    fn add_word(&mut self, word: &str, begins: bool, position: &Position) {
        if let Some(statement) = self.current.block.last_mut().filter(|_| !begins) {
            statement.words.push(word.to_owned());
        } else {
            let (position, words) = (position.clone(), vec![word.to_owned()]);
            self.current.block.push(Statement { position, words, block: Vec::new() });
        }
    }
}

/// Parses the whole file into the block of a statement that has no words.
pub(super) fn parse(lines: &[Line]) -> Result<Statement, ParseError> {
    let mut parser = Parser::default();
    lines.iter().try_for_each(|line| parser.read_line(line))?;
    if parser.outer.is_empty() {
        Ok(parser.current)
    } else {
        Err(ParseError::new(parser.current.position.line, "the file ends inside this block"))
    }
}
