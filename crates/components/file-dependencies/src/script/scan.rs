//! Splits the text of a shell script into commands.

use super::{Part, Script, Word};
use std::iter::Peekable;
use std::str::Chars;

/// Maximum nesting of commands. Real scripts have three levels.
const DEPTH_MAX: usize = 24;

/// Maximum number of commands per script. The longest agent has a few thousand.
const COMMANDS_MAX: usize = 100_000;

/// The token that terminates a command list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Terminator {
    EndOfInput,
    Parenthesis,
    Backquote,
}

pub(super) fn scan(text: &str) -> Script {
    let mut scanner = Scanner { rest: text.chars().peekable(), script: Script::default(), depth: 0, line: 0 };
    scanner.scan_commands(Terminator::EndOfInput);
    scanner.script
}

struct Scanner<'t> {
    rest: Peekable<Chars<'t>>,
    script: Script,
    depth: usize,
    /// The number of commands at the start of the current line, or after the last `;`.
    line: usize,
}

/// A partially parsed command.
#[derive(Default)]
struct Command {
    words: Vec<Word>,
    word: Option<Word>,
    /// Whether the next word is the target of a redirection.
    expects_redirect_target: bool,
    heredocs: Vec<(String, bool)>,
}

impl Command {
    fn push_char(&mut self, c: char) {
        let word = self.word.get_or_insert_default();
        match word.0.last_mut() {
            Some(Part::Text(text)) => text.push(c),
            _ => word.0.push(Part::Text(c.to_string())),
        }
    }

    fn push_part(&mut self, part: Part) {
        self.word.get_or_insert_default().0.push(part);
    }

    fn end_word(&mut self) {
        if let Some(word) = self.word.take()
            && !std::mem::take(&mut self.expects_redirect_target)
        {
            self.words.push(word);
        }
    }
}

impl Scanner<'_> {
    fn scan_commands(&mut self, end: Terminator) {
        self.depth += 1;
        let mut command = Command::default();
        let mut open = 0_usize;
        while let Some(c) = self.rest.next() {
            match c {
                ' ' | '\t' | '\r' => command.end_word(),
                '#' if command.word.is_none() => self.skip_line(),
                '\n' => {
                    self.end_command(&mut command);
                    self.skip_heredocs(&mut command);
                    self.line = self.script.commands.len();
                }
                ')' if end == Terminator::Parenthesis && open == 0 => break,
                '`' if end == Terminator::Backquote => break,
                '(' => self.scan_open_paren(&mut command, &mut open),
                ')' => self.scan_close_paren(&mut command, &mut open),
                ';' | '&' | '|' => {
                    // `&>` and `>&` redirect.
                    if c == '&' && (self.rest.peek() == Some(&'>') || command.expects_redirect_target) {
                        continue;
                    }
                    self.end_command(&mut command);
                    if c == ';' {
                        self.line = self.script.commands.len();
                    }
                }
                '>' => self.scan_output_redirect(&mut command),
                '<' => self.scan_input_redirect(&mut command),
                _ => self.scan_word_char(&mut command, c),
            }
        }
        self.end_command(&mut command);
        self.depth -= 1;
    }

    fn end_command(&mut self, command: &mut Command) {
        command.end_word();
        command.expects_redirect_target = false;
        let words = std::mem::take(&mut command.words);
        if !words.is_empty() && self.script.commands.len() < COMMANDS_MAX {
            self.script.commands.push(words);
        }
    }

    fn skip_line(&mut self) {
        while self.rest.next_if(|c| *c != '\n').is_some() {}
    }

    /// Handles `(`: `name()` defines a function, `(` starts a subshell, and `((` an arithmetic expression.
    fn scan_open_paren(&mut self, command: &mut Command, open: &mut usize) {
        if self.rest.next_if_eq(&'(').is_some() {
            self.skip_arithmetic();
            command.push_part(Part::Unknown);
            return;
        }
        if self.rest.peek() == Some(&')') {
            self.rest.next();
            command.end_word();
            if let [.., word] = command.words.as_slice() {
                self.script.functions.push(word.to_string());
            }
            command.words.clear();
            return;
        }
        self.end_command(command);
        *open += 1;
    }

    /// Handles `)`, which ends a subshell or a `case` pattern. A pattern is not a command.
    fn scan_close_paren(&mut self, command: &mut Command, open: &mut usize) {
        if *open == 0 {
            command.end_word();
            command.words.clear();
            // In `a|b)`, the alternatives were mistaken for commands: remove them.
            let words = self.script.commands.get(self.line..).unwrap_or_default();
            if words.iter().all(|words| words.len() == 1) {
                self.script.commands.truncate(self.line);
            }
        } else {
            *open -= 1;
            self.end_command(command);
        }
    }

    fn skip_arithmetic(&mut self) {
        let mut open = 2_usize;
        while open > 0 {
            match self.rest.next() {
                Some('(') => open += 1,
                Some(')') => open -= 1,
                Some(_) => {}
                None => return,
            }
        }
    }

    fn scan_output_redirect(&mut self, command: &mut Command) {
        // A preceding file descriptor number is part of the redirection: `2>`.
        let is_number =
            |word: &Word| matches!(word.0.as_slice(), [Part::Text(text)] if text.parse::<u8>().is_ok());
        if command.word.as_ref().is_some_and(is_number) {
            command.word = None;
        }
        command.end_word();
        while self.rest.next_if(|c| matches!(c, '>' | '|' | '&')).is_some() {}
        command.expects_redirect_target = true;
    }

    fn scan_input_redirect(&mut self, command: &mut Command) {
        command.end_word();
        if self.rest.next_if_eq(&'(').is_some() {
            self.scan_nested(Terminator::Parenthesis);
            command.push_part(Part::Unknown);
            return;
        }
        if self.rest.next_if_eq(&'<').is_none() {
            while self.rest.next_if(|c| matches!(c, '&' | '>')).is_some() {}
            command.expects_redirect_target = true;
            return;
        }
        if self.rest.next_if_eq(&'<').is_some() {
            command.expects_redirect_target = true; // `<<<`: a here-string
            return;
        }
        let tabs = self.rest.next_if_eq(&'-').is_some();
        while self.rest.next_if(|c| matches!(c, ' ' | '\t')).is_some() {}
        let mut delimiter = String::new();
        while let Some(c) = self.rest.next_if(|c| !c.is_whitespace() && !";&|<>()".contains(*c)) {
            if !"'\"\\".contains(c) {
                delimiter.push(c);
            }
        }
        if !delimiter.is_empty() {
            command.heredocs.push((delimiter, tabs));
        }
    }

    /// Skips the here-documents that the preceding line opened.
    fn skip_heredocs(&mut self, command: &mut Command) {
        for (delimiter, tabs) in std::mem::take(&mut command.heredocs) {
            loop {
                let mut line = String::new();
                while let Some(c) = self.rest.next_if(|c| *c != '\n') {
                    line.push(c);
                }
                let text = if tabs { line.trim_start_matches('\t') } else { &line };
                if self.rest.next().is_none() || text == delimiter {
                    break;
                }
            }
        }
    }

    fn scan_word_char(&mut self, command: &mut Command, c: char) {
        match c {
            '\\' => match self.rest.next() {
                Some('\n') | None => {}
                Some(c) => command.push_char(c),
            },
            '\'' => {
                command.word.get_or_insert_default();
                while let Some(c) = self.rest.next().filter(|c| *c != '\'') {
                    command.push_char(c);
                }
            }
            '"' => self.scan_double_quoted(command),
            '$' => self.scan_expansion(command),
            '`' => {
                self.scan_nested(Terminator::Backquote);
                command.push_part(Part::Unknown);
            }
            c => command.push_char(c),
        }
    }

    fn scan_double_quoted(&mut self, command: &mut Command) {
        command.word.get_or_insert_default();
        while let Some(c) = self.rest.next() {
            match c {
                '"' => return,
                '\\' => command.push_char(self.rest.next().unwrap_or('\\')),
                '$' => self.scan_expansion(command),
                '`' => {
                    self.scan_nested(Terminator::Backquote);
                    command.push_part(Part::Unknown);
                }
                c => command.push_char(c),
            }
        }
    }

    fn scan_expansion(&mut self, command: &mut Command) {
        match self.rest.peek() {
            Some('(') => {
                self.rest.next();
                if self.rest.next_if_eq(&'(').is_some() {
                    self.skip_arithmetic();
                } else {
                    self.scan_nested(Terminator::Parenthesis);
                }
                command.push_part(Part::Unknown);
            }
            Some('{') => {
                self.rest.next();
                let part = self.scan_braced_expansion();
                command.push_part(part);
            }
            Some(c) if c.is_ascii_alphabetic() || *c == '_' => {
                let name = self.scan_name();
                command.push_part(Part::Variable { name, default: None, assigns: false });
            }
            Some(c) if c.is_ascii_digit() || "@*#?$!-".contains(*c) => {
                self.rest.next();
                command.push_part(Part::Unknown);
            }
            Some('\'' | '"') => {}
            _ => command.push_char('$'),
        }
    }

    fn scan_name(&mut self) -> String {
        let mut name = String::new();
        while let Some(c) = self.rest.next_if(|c| c.is_ascii_alphanumeric() || *c == '_') {
            name.push(c);
        }
        name
    }

    /// Parses the text between `${` and `}`: a name and an optional default.
    fn scan_braced_expansion(&mut self) -> Part {
        let name = self.scan_name();
        self.rest.next_if_eq(&':');
        let operator = self.rest.next_if(|c| "=-+?".contains(*c));
        let mut word = Command::default();
        let mut open = 0_usize;
        self.depth += 1;
        while self.depth <= DEPTH_MAX {
            match self.rest.next() {
                None => break,
                Some('}') if open == 0 => break,
                Some('}') => {
                    open -= 1;
                    word.push_char('}');
                }
                Some('{') => {
                    open += 1;
                    word.push_char('{');
                }
                Some(c) => self.scan_word_char(&mut word, c),
            }
        }
        self.depth -= 1;
        match (name.is_empty(), operator) {
            (false, Some('=')) => Part::Variable { name, default: word.word, assigns: true },
            (false, Some('-')) => Part::Variable { name, default: word.word, assigns: false },
            (false, None) if word.word.is_none() => Part::Variable { name, default: None, assigns: false },
            _ => Part::Unknown,
        }
    }

    fn scan_nested(&mut self, end: Terminator) {
        if self.depth < DEPTH_MAX {
            self.scan_commands(end);
        }
    }
}
