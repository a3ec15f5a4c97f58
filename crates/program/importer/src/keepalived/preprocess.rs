//! Expands a `keepalived.conf` for one host: comments, `@host`, `$NAME=`, `~SEQ`, `~LST` and `include`.

use super::location::Location;
use super::{HostFile, includes};
use crate::limits;
use crate::report::{Origin, ParseError, Report};
use crate::words::compile_pattern;
use declaration::PLACEHOLDER;
use regex_lite::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The limit on nested includes and substitutions, which ends recursive ones.
const DEPTH_MAX: usize = 64;
/// The limit on the text that is expanded for all hosts together, in bytes.
const EXPANDED_BYTES_MAX: usize = 16 << 20;
const HOSTS_MAX: usize = 32;

static DEFINITION: LazyLock<Regex> =
    LazyLock::new(|| compile_pattern(r"(?s)^(@\S+\s+)*\$([A-Za-z_]\w*)=(.*)$"));
static REFERENCE: LazyLock<Regex> =
    LazyLock::new(|| compile_pattern(r"\$\{(\w+)(\s[^}$]*)?\}|\$(\w+)(?:\s|$)"));
static REPETITION: LazyLock<Regex> = LazyLock::new(|| compile_pattern(r"^~(SEQx?|LST)\(([^)]*)\)(.*)$"));

/// The configuration ID of a host; `None` stands for every host that the file does not name.
pub(super) type Host = Option<String>;

/// A predefined parameter whose value is known only when keepalived starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RuntimeParameter {
    Random,
    Environment,
    /// `_INSTANCE` on a host that the file does not name.
    Instance,
}

impl RuntimeParameter {
    /// The parameter with this name, and the text that is substituted for it.
    fn resolve<'a>(name: &str, arguments: &'a str) -> Option<(Self, &'a str)> {
        match name {
            "_RANDOM" => Some((Self::Random, arguments.split_whitespace().next().unwrap_or("0"))),
            "_ENV" => Some((Self::Environment, PLACEHOLDER)),
            "_INSTANCE" => Some((Self::Instance, PLACEHOLDER)),
            _ => None,
        }
    }

    /// The text of the finding about the substitution.
    pub(super) fn remark(self) -> String {
        match self {
            Self::Random => {
                "`${_RANDOM}` is replaced with its minimum; keepalived chooses a number when it reads the file"
                    .to_owned()
            }
            Self::Environment => format!(
                "`${{_ENV}}` is replaced with {PLACEHOLDER}, because the environment of keepalived is unknown; fill \
                 in the value"
            ),
            Self::Instance => format!(
                "`${{_INSTANCE}}` is replaced with {PLACEHOLDER}, because the file does not name the host; fill in \
                 the value"
            ),
        }
    }
}

/// The location of a line, and the runtime parameters that were substituted in it.
#[derive(Debug, Clone, Default)]
pub(super) struct Position {
    /// The line in the main file. For an included file, this is the line of the outermost `include`.
    pub(super) line: u32,
    /// The name of the included file and the line in it.
    included: Option<String>,
    /// The host that the main file belongs to, if each host has its own.
    file_owner: Option<String>,
    pub(super) runtime_parameters: BTreeSet<RuntimeParameter>,
}

impl Position {
    pub(super) fn parse_error(&self, reason: &'static str) -> ParseError {
        ParseError { included: self.included.clone(), ..ParseError::new(self.line, reason) }
    }

    pub(super) fn origin(&self, subject: &str) -> Origin {
        let suffix = self.included.as_ref().map(|place| format!(" in {place}")).unwrap_or_default();
        let host = self.file_owner.as_ref().map(|host| format!(" on {host}")).unwrap_or_default();
        Origin { line: self.line, subject: format!("{subject}{suffix}{host}") }
    }
}

/// A line after expansion.
pub(super) struct Line {
    pub(super) position: Position,
    pub(super) text: String,
}

/// Expands the file for each host that it names. If it names fewer than two, there must be others.
pub(super) fn read_for_each_host(
    text: &str,
    location: Option<&Location>,
    report: &mut Report,
) -> Result<Vec<(Host, Vec<Line>)>, ParseError> {
    let (mut readings, mut hosts) = (BTreeMap::new(), BTreeSet::from([None]));
    let mut budget = Budget::default();
    while let Some(host) = hosts.iter().find(|host| !readings.contains_key(*host)).cloned() {
        let mut reader = Reader::new(host.as_deref(), location, &mut budget, report);
        reader.read_text(text, None, 0)?;
        let Reader { lines, named_hosts, .. } = reader;
        hosts.extend(named_hosts.into_keys().map(Some));
        readings.insert(host, lines);
        if hosts.len() > HOSTS_MAX + 1 {
            return Err(ParseError::new(1, "the conditions with `@` name too many hosts"));
        }
    }
    if readings.len() > 2 {
        readings.remove(&None);
    }
    Ok(readings.into_iter().collect())
}

/// Expands the file of one host. `nodes` are all hosts whose files are imported.
pub(super) fn read_own_file(
    file: &HostFile<'_>,
    location: Option<&Location>,
    nodes: &[&str],
    budget: &mut Budget,
    report: &mut Report,
) -> Result<Vec<Line>, ParseError> {
    let host = Some(file.node.as_str());
    let mut reader = Reader { file_owner: host, ..Reader::new(host, location, budget, report) };
    reader.read_text(file.text, None, 0)?;
    let Reader { lines, named_hosts, .. } = reader;
    for (name, position) in named_hosts.iter().filter(|(name, _)| !nodes.contains(&name.as_str())) {
        let text =
            "the condition names none of the given nodes; add that host, or write the name of its node here";
        report.lost(&position.origin(&format!("@{name}")), text);
    }
    Ok(lines)
}

/// How much has been expanded for all hosts together.
#[derive(Default)]
pub(super) struct Budget {
    expanded_bytes: usize,
    lines: usize,
}

struct Reader<'r> {
    host: Option<&'r str>,
    /// See [`Position::file_owner`].
    file_owner: Option<&'r str>,
    location: Option<&'r Location>,
    /// The hosts that conditions have named so far, each with its first condition.
    named_hosts: BTreeMap<String, Position>,
    /// The directory of the file that is being read.
    directory: Option<PathBuf>,
    variables: BTreeMap<String, String>,
    lines: Vec<Line>,
    budget: &'r mut Budget,
    report: &'r mut Report,
}

impl<'r> Reader<'r> {
    fn new(
        host: Option<&'r str>,
        location: Option<&'r Location>,
        budget: &'r mut Budget,
        report: &'r mut Report,
    ) -> Self {
        let variables = [("_HASH", Some("#")), ("_BANG", Some("!")), ("_INSTANCE", host)];
        let variables =
            variables.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
        Self {
            host,
            file_owner: None,
            location,
            named_hosts: BTreeMap::new(),
            directory: location.map(|location| location.directory().to_owned()),
            variables: variables.collect(),
            lines: Vec::new(),
            budget,
            report,
        }
    }

    /// Reads a file. `included` has the line of the directive in the main file, and the name of this file.
    fn read_text(
        &mut self,
        text: &str,
        included: Option<(u32, &str)>,
        depth: usize,
    ) -> Result<(), ParseError> {
        let mut lines = (1..).zip(text.lines().map(strip_comment));
        while let Some((number, first)) = lines.next() {
            let mut line = first.to_owned();
            let is_definition = first.ends_with('\\') && DEFINITION.is_match(first);
            while is_definition && line.ends_with('\\') {
                line.pop();
                line.push('\n');
                line.push_str(lines.next().map_or("", |(_, next)| next));
            }
            let position = Position {
                line: included.map_or(number, |(line, _)| line),
                included: included.map(|(_, file)| format!("{file}:{number}")),
                file_owner: self.file_owner.map(str::to_owned),
                ..Position::default()
            };
            self.expand(&line, &position, depth)?;
        }
        Ok(())
    }

    fn expand(&mut self, text: &str, position: &Position, depth: usize) -> Result<(), ParseError> {
        let (text, depth) = (text.trim(), depth + 1);
        self.budget.expanded_bytes += text.len() + 1;
        if depth > DEPTH_MAX || self.budget.expanded_bytes > EXPANDED_BYTES_MAX {
            return Err(position.parse_error("this line is recursive or expands to too much text"));
        }
        let (first, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        if let Some(condition) = first.strip_prefix('@').filter(|condition| !condition.contains('$')) {
            let name = condition.trim_start_matches('^');
            self.named_hosts.entry(name.to_owned()).or_insert_with(|| position.clone());
            let applies = (self.host == Some(name)) != condition.starts_with('^');
            return if applies { self.expand(rest, position, depth) } else { Ok(()) };
        }
        if let Some(parts) =
            Some(text).filter(|text| text.starts_with('$')).and_then(|text| DEFINITION.captures(text))
        {
            self.variables.insert(parts[2].to_owned(), parts[3].trim().to_owned());
        } else if let Some((names, rows, body)) = parse_repetition(text) {
            for row in rows {
                self.variables.extend(names.iter().cloned().zip(row));
                self.expand(body, position, depth)?;
            }
            self.variables.retain(|name, _| !names.contains(name));
        } else if let Some((replaced, runtime_parameter)) = self.substitute_first(text) {
            let mut position = position.clone();
            position.runtime_parameters.extend(runtime_parameter);
            replaced.lines().try_for_each(|line| self.expand(line, &position, depth))?;
        } else if includes::is_keyword(first) {
            self.include(rest.trim().trim_matches('"'), position, depth)?;
        } else if !text.is_empty() {
            self.budget.lines += 1;
            if self.budget.lines > limits::PARTS_MAX {
                return Err(limits::too_many_parts(position.line));
            }
            self.lines.push(Line { position: position.clone(), text: text.to_owned() });
        }
        Ok(())
    }

    /// Replaces the first reference to a defined or a runtime parameter; `None` if there is none.
    fn substitute_first(&self, text: &str) -> Option<(String, Option<RuntimeParameter>)> {
        if !text.contains('$') {
            return None;
        }
        REFERENCE.captures_iter(text).find_map(|parts| {
            let (whole, name) = (parts.get(0)?, parts.get(1).or(parts.get(3))?.as_str());
            let arguments = parts.get(2).map_or("", |arguments| arguments.as_str());
            let (value, runtime_parameter) = match self.variables.get(name) {
                _ if name == "_PWD" => {
                    (std::path::absolute(self.directory.as_ref()?).ok()?.display().to_string(), None)
                }
                Some(value) if arguments.is_empty() => (value.clone(), None),
                // A substitute in a condition would become the name of a node.
                _ if text.starts_with('@') => return None,
                _ => {
                    let (parameter, substitute) = RuntimeParameter::resolve(name, arguments)?;
                    (substitute.to_owned(), Some(parameter))
                }
            };
            let end = whole.start() + whole.as_str().trim_end().len();
            Some((format!("{}{value}{}", &text[..whole.start()], &text[end..]), runtime_parameter))
        })
    }

    fn include(&mut self, pattern: &str, position: &Position, depth: usize) -> Result<(), ParseError> {
        let origin = position.origin("include");
        let Some((location, directory)) = self.location.zip(self.directory.clone()) else {
            self.report
                .lost(&origin, "included files are not read, because the location of this file is unknown");
            return Ok(());
        };
        let advice = "run the import on the keepalived host, or copy the included files too";
        let foreign = |path: &Path| {
            format!(
                "{} leads out of this host's directory; put a copy of the file there, and include that",
                path.display()
            )
        };
        let mapped = location.map_path(pattern);
        if location.leaves_copy(&directory.join(&mapped)) {
            self.report.lost(&origin, foreign(&mapped));
            return Ok(());
        }
        let paths = includes::find_files(&directory, &mapped).unwrap_or_else(|error| {
            self.report.lost(&origin, format!("cannot list {pattern}: {error}; {advice}"));
            Vec::new()
        });
        if paths.is_empty() {
            self.report.differs(&origin, format!("no file matches {pattern}"));
        }
        for path in paths {
            match includes::read_file(&path) {
                _ if location.leaves_copy(&path) => self.report.lost(&origin, foreign(&path)),
                Ok(text) => {
                    let name = path.strip_prefix(&directory).unwrap_or(&path).display().to_string();
                    self.directory = path.parent().map(Path::to_owned);
                    self.read_text(&text, Some((position.line, &name)), depth)?;
                }
                Err(error) => {
                    self.report.lost(&origin, format!("cannot read {}: {error}; {advice}", path.display()));
                }
            }
        }
        self.directory = Some(directory);
        Ok(())
    }
}

/// Removes a comment, which begins at `#` or `!` outside double quotes, even in the middle of a word.
fn strip_comment(line: &str) -> &str {
    let (mut is_quoted, mut is_escaped) = (false, false);
    for (index, char) in line.char_indices() {
        match char {
            '"' if !is_escaped => is_quoted = !is_quoted,
            '#' | '!' if !is_quoted && !is_escaped => return line[..index].trim(),
            _ => {}
        }
        is_escaped = char == '\\' && !is_escaped;
    }
    line.trim()
}

/// The parameter names of a `~SEQ` or `~LST`, their values in each repetition, and the text to repeat.
type Repetition<'t> = (Vec<String>, Vec<Vec<String>>, &'t str);

fn parse_repetition(text: &str) -> Option<Repetition<'_>> {
    let parts = REPETITION.captures(Some(text).filter(|text| text.starts_with('~'))?)?;
    let (kind, arguments, body) = (&parts[1], parts[2].trim(), parts.get(3)?.as_str());
    let split = |list: &str| list.split(',').map(|item| item.trim().to_owned()).collect::<Vec<_>>();
    let mut rows: Vec<Vec<String>> = match arguments.starts_with('{') {
        true => arguments.split('}').filter_map(|row| Some(split(row.split_once('{')?.1))).collect(),
        false => split(arguments).into_iter().map(|item| vec![item]).collect(),
    };
    let names = rows.drain(..rows.len().min(1)).next()?;
    if kind != "LST" {
        let format = |number: i64| if kind == "SEQx" { format!("{number:x}") } else { number.to_string() };
        rows = sequence(&rows.concat())?.into_iter().map(|number| vec![format(number)]).collect();
    }
    Some((names, rows, body))
}

/// The numbers of `~SEQ(NAME, [START, [STEP,]] END)`; `None` if the arguments are invalid or give too many.
fn sequence(arguments: &[String]) -> Option<Vec<i64>> {
    const LENGTH_MAX: i64 = 65_536;
    let parse = |text: &String| match text.strip_prefix("0x") {
        Some(digits) => i32::from_str_radix(digits, 16).ok().map(i64::from),
        None => text.parse::<i32>().ok().map(i64::from),
    };
    let (start, step, end) = match arguments.iter().map(parse).collect::<Option<Vec<_>>>()?[..] {
        [end] => (if end < 0 { -1 } else { 1 }, if end < 0 { -1 } else { 1 }, end),
        [start, end] => (start, if end < start { -1 } else { 1 }, end),
        [start, step, end] => (start, step, end),
        _ => return None,
    };
    let last = (end - start).checked_div(step).filter(|last| (0..LENGTH_MAX).contains(last))?;
    Some((0..=last).map(|index| start + index * step).collect())
}
