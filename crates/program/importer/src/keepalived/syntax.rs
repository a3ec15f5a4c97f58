//! The words, statements and blocks of a `keepalived.conf`.
//!
//! Each statement records how many of its words have been read, so that the rest can be reported. Only the methods
//! whose names begin with `read` or `mark` change that number.

use super::preprocess::{Line, Position};
use crate::report::{Origin, ParseError};
use std::cell::Cell;

const DEPTH_MAX: usize = 16;

/// A line, with the block that follows it.
#[derive(Debug, Default)]
pub(super) struct Statement {
    pub(super) position: Position,
    /// The index in the enclosing block. Unlike the line, it also orders the statements of included files.
    pub(super) number: usize,
    pub(super) words: Vec<String>,
    pub(super) block: Vec<Statement>,
    /// The number of leading words that have been translated or reported.
    words_read: Cell<usize>,
}

impl Statement {
    /// Returns the word at `index`; empty if there is none.
    pub(super) fn word(&self, index: usize) -> &str {
        self.words.get(index).map_or("", String::as_str)
    }

    pub(super) fn all(&self, keyword: &'static str) -> impl Iterator<Item = &Statement> {
        self.block.iter().filter(move |statement| statement.word(0) == keyword)
    }

    /// The first argument of a keyword in its block.
    pub(super) fn peek_setting(&self, keyword: &'static str) -> Option<&str> {
        self.all(keyword).last().map(|statement| statement.word(1))
    }

    /// Marks the first `count` words as read.
    pub(super) fn mark_read(&self, count: usize) {
        self.words_read.set(self.words_read.get().max(count));
    }

    pub(super) fn is_read(&self) -> bool {
        self.words_read.get() > 0
    }

    /// The last word that has been read, if others follow it.
    pub(super) fn word_before_unread(&self) -> Option<&str> {
        let count = self.words_read.get();
        (1..self.words.len()).contains(&count).then(|| self.word(count - 1))
    }

    pub(super) fn read_word(&self, index: usize) -> &str {
        self.mark_read(index + 1);
        self.word(index)
    }

    pub(super) fn read_words_from(&self, index: usize) -> &[String] {
        self.mark_read(self.words.len());
        self.words.get(index..).unwrap_or_default()
    }

    /// The first statement with a keyword in its block. Its arguments are not marked.
    pub(super) fn read_first(&self, keyword: &'static str) -> Option<&Statement> {
        self.all(keyword).next().inspect(|statement| statement.mark_read(1))
    }

    /// The last statement with a keyword in its block. Its arguments are not marked.
    pub(super) fn read_last(&self, keyword: &'static str) -> Option<&Statement> {
        self.all(keyword).last().inspect(|statement| statement.mark_read(1))
    }

    /// The lines of all lists with a keyword in its block. The lines themselves are not marked.
    pub(super) fn read_entries(&self, keyword: &'static str) -> impl Iterator<Item = &Statement> {
        self.all(keyword).inspect(|list| list.mark_read(1)).flat_map(|list| &list.block)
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

/// Takes the next word of a command. Both kinds of quotes group characters, and escape sequences apply in either.
///
/// The word ends at a NUL byte, like a C string. Bytes that are not UTF-8 become U+FFFD.
fn take_escaped_word(rest: &mut &str) -> Option<Word> {
    let (mut bytes, mut is_bare, mut quote) = (Vec::new(), true, None);
    while let Some(char) = take_char(rest) {
        match (quote, char) {
            (_, '\\') => bytes.extend(take_escape_sequence(rest)?),
            (Some(open), _) if char == open => quote = None,
            (None, '"' | '\'') => quote = Some(char),
            (None, _) if char.is_whitespace() => break,
            _ => bytes.extend(char.encode_utf8(&mut [0; 4]).bytes()),
        }
        is_bare &= quote.is_none() && char != '\\';
    }
    let text = String::from_utf8_lossy(bytes.split(|byte| *byte == 0).next()?).into_owned();
    quote.is_none().then_some(Word { text, is_bare })
}

fn take_char(rest: &mut &str) -> Option<char> {
    let mut chars = rest.chars();
    let char = chars.next()?;
    *rest = chars.as_str();
    Some(char)
}

/// Decodes the text after a backslash; `None` at the end of the line.
fn take_escape_sequence(rest: &mut &str) -> Option<Vec<u8>> {
    if let Some(byte) = take_byte_value(rest, 8, 3) {
        return Some(vec![byte]);
    }
    let byte = match take_char(rest)? {
        'x' => take_byte_value(rest, 16, usize::MAX).unwrap_or(b'x'),
        'c' if rest.starts_with(|next: char| next.is_ascii()) => u8::try_from(take_char(rest)?).ok()? & 0x1f,
        'a' => 0x07,
        'b' => 0x08,
        'E' => 0x1b,
        'f' => 0x0c,
        'n' => b'\n',
        'r' => b'\r',
        't' => b'\t',
        'v' => 0x0b,
        other => return Some(other.to_string().into_bytes()),
    };
    Some(vec![byte])
}

/// Takes up to `digits_max` digits, and returns the low byte of their value; `None` if there is no digit.
fn take_byte_value(rest: &mut &str, radix: u32, digits_max: usize) -> Option<u8> {
    let digits: Vec<u32> = rest.chars().take(digits_max).map_while(|char| char.to_digit(radix)).collect();
    *rest = &rest[digits.len()..];
    u8::try_from(digits.into_iter().reduce(|value, digit| (value * radix + digit) % 256)?).ok()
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
        let error = |reason| line.position.parse_error(reason);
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
            let number = self.current.block.len();
            self.current.block.push(Statement { position, number, words, ..Statement::default() });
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
        Err(parser.current.position.parse_error("the file ends inside this block"))
    }
}
