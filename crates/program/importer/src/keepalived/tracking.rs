//! Translates tracked scripts, processes, interfaces and files. Each becomes a check and a rule.

use super::addresses::resolve_interface;
use super::commands::{read_user_words, translate_command, translate_user};
use super::numbers::{read_delay_ms, read_integer, read_number_at};
use super::syntax::Statement;
use crate::draft::{quoted, quoted_list};
use crate::report::{Origin, Report};
use crate::secrets::redact_secret;
use crate::words::{format_duration, valid_name};
use std::collections::{BTreeMap, BTreeSet};

/// The highest weight of a script or an interface, in either direction, that keepalived accepts.
const SCRIPT_WEIGHT_MAX: i32 = 253;

/// The same limit for a process or a file.
const PROCESS_WEIGHT_MAX: i32 = 254;

/// The longest interval and timeout of a script that keepalived accepts.
const SCRIPT_SECONDS_MAX: u64 = 4_294;

/// The longest delay of a process that keepalived accepts.
const DELAY_SECONDS_MAX: f64 = 3_600.0;

/// The highest `fall` and `rise` of a check.
const RUNS_MAX: u64 = 100;

/// The keywords of the lists of tracked items.
const LISTS: [&str; 4] = ["track_script", "track_process", "track_interface", "track_file"];

/// The keywords of the definitions that the lists refer to.
pub(super) const DEFINITIONS: [&str; 4] =
    ["vrrp_script", "vrrp_track_process", "track_file", "vrrp_track_file"];

/// The keys of a `[[check]]` with their TOML values.
pub(super) type CheckKeys = Vec<(&'static str, String)>;

/// A check, and the rule that tests it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Track {
    pub(super) name: String,
    pub(super) check: CheckKeys,
    /// The result of the check for which the rule applies.
    pub(super) result: &'static str,
    /// The score for that result; `None` excludes the node.
    pub(super) score: Option<i32>,
}

impl Track {
    /// Excludes a node on which the interface is down.
    pub(super) fn interface(name: &str) -> Self {
        let check = vec![("interface", quoted(name))];
        Self { name: valid_name(&format!("link-{name}")), check, result: "failed", score: None }
    }
}

/// The treatment of the weights in a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Weights {
    Apply,
    /// The instance is a member of a sync group without `sync_group_tracking_weight`.
    SyncMember,
    /// The instance has priority 255, which weights cannot change.
    AddressOwner,
}

/// The definitions in a file.
pub(super) struct Definitions<'f> {
    pub(super) file: &'f Statement,
    /// The first definition for each list keyword and name.
    by_name: BTreeMap<(&'static str, &'f str), &'f Statement>,
}

impl<'f> Definitions<'f> {
    pub(super) fn new(file: &'f Statement) -> Self {
        let entry = |statement: &'f Statement| {
            let list = match statement.word(0) {
                "vrrp_script" => "track_script",
                "vrrp_track_process" => "track_process",
                "track_file" | "vrrp_track_file" => "track_file",
                _ => return None,
            };
            Some(((list, statement.word(1)), statement))
        };
        Self { file, by_name: file.block.iter().rev().filter_map(entry).collect() }
    }
}

/// Translates the tracked items of an instance or a sync group.
pub(super) fn read_tracks(
    definitions: &Definitions<'_>,
    part: &Statement,
    weights: Weights,
    report: &mut Report,
) -> Vec<(Track, Origin)> {
    let mut tracks = Vec::new();
    for list in LISTS {
        // keepalived ignores a repeated item.
        let mut names = BTreeSet::new();
        for line in part.read_entries(list).filter(|line| names.insert(line.word(0))) {
            let name = line.read_word(0);
            let definition = definitions.by_name.get(&(list, name)).copied();
            if definition.is_some_and(|definition| definition.number > part.number) {
                line.mark_read(line.words.len());
                let text = "not imported: keepalived ignores an item that is defined further down; move the definition \
                            up if it is to take effect";
                report.differs(&line.origin(), text);
                continue;
            }
            let name = if list == "track_interface" { resolve_interface(part, name) } else { name };
            let item = Item { list, name, line, definition };
            tracks.extend(
                read_track(definitions.file, item, weights, report).map(|track| (track, line.origin())),
            );
        }
    }
    tracks
}

/// A line in a list of tracked items. Interfaces have no definition.
#[derive(Clone, Copy)]
struct Item<'f> {
    list: &'static str,
    name: &'f str,
    line: &'f Statement,
    definition: Option<&'f Statement>,
}

fn read_track(file: &Statement, item: Item<'_>, weights: Weights, report: &mut Report) -> Option<Track> {
    let (Item { list, name, line, definition }, origin) = (item, item.line.origin());
    let Some((mut weight, is_reversed)) = read_weight(item, report) else {
        report.lost(&origin, "the weight is not a number");
        return None;
    };
    if weight != 0
        && (weights == Weights::AddressOwner || weights == Weights::SyncMember && list == "track_script")
    {
        report.differs(&origin, "keepalived ignores this weighted item in a sync group or with priority 255");
        return None;
    } else if weight != 0 && weights == Weights::SyncMember && list != "track_process" {
        report.differs(
            &origin,
            "keepalived ignores the weight in a sync group, so a failure excludes the node",
        );
        weight = 0;
    }
    let check = match (list, definition) {
        ("track_interface", _) => Some(Track::interface(name).check),
        ("track_script", Some(script)) => script_check(file, script, report),
        ("track_process", Some(process)) => process_check(process, report),
        (_, tracked_file) => tracked_file.and_then(|tracked_file| file_check(tracked_file, report)),
    };
    let Some(check) = check else {
        report.lost(&origin, format!("`{name}` is not defined, or its definition names nothing to test"));
        return None;
    };
    definition.into_iter().for_each(|definition| definition.mark_read(2));
    definition.into_iter().chain([line]).for_each(|statement| report.same(&statement.origin()));
    let signed = if is_reversed { -weight } else { weight };
    let (result, score) = match weight {
        0 => (if is_reversed { "ok" } else { "failed" }, None),
        _ if list == "track_file" => {
            report.differs(&origin, "every value other than 0 in the file counts as 1");
            ("failed", Some(signed).filter(|score| *score > -254))
        }
        _ => (if weight > 0 { "ok" } else { "failed" }, Some(signed)),
    };
    let name = if definition.is_some() { valid_name(name) } else { Track::interface(name).name };
    Some(Track { name, check, result, score })
}

/// The weight of a tracked item and whether it is reversed; `None` if the weight is invalid.
fn read_weight(item: Item<'_>, report: &mut Report) -> Option<(i32, bool)> {
    let own = read_weight_words(item.line, 1, report)?;
    let inherited = match item.definition.and_then(|definition| definition.read_last("weight")) {
        Some(setting) => read_weight_words(setting, 0, report)?,
        None => (None, None),
    };
    if let Some((_, replaced)) = own.0.zip(inherited.0).filter(|(own, inherited)| own != inherited) {
        report.differs(
            &item.line.origin(),
            format!("this weight replaces the weight {replaced} of the definition"),
        );
    }
    let weight = own.0.or(inherited.0).unwrap_or(i32::from(item.list == "track_file"));
    let weight = check_weight_range(item, weight, own.0.is_none(), report);
    Some((weight, own.1.or(inherited.1).unwrap_or(false)))
}

/// Reports a weight that keepalived does not accept, and returns the weight to import.
fn check_weight_range(item: Item<'_>, weight: i32, is_inherited: bool, report: &mut Report) -> i32 {
    let is_script_or_interface = ["track_script", "track_interface"].contains(&item.list);
    let max = if is_script_or_interface { SCRIPT_WEIGHT_MAX } else { PROCESS_WEIGHT_MAX };
    if weight.abs() <= max {
        return weight;
    }
    if weight.abs() == PROCESS_WEIGHT_MAX && !is_inherited {
        let clamped = weight.clamp(-max, max);
        report.differs(&item.line.origin(), format!("the weight {weight} is read as {clamped}"));
        return clamped;
    }
    for statement in item.definition.filter(|_| is_inherited).into_iter().chain([item.line]) {
        let text =
            format!("the weight {weight} is imported, although keepalived accepts only -{max} to {max}");
        report.differs(&statement.origin(), text);
    }
    weight
}

/// Reads `weight NUMBER`, `reverse` and `noreverse` from `index` on, up to the first other word.
fn read_weight_words(
    statement: &Statement,
    mut index: usize,
    report: &mut Report,
) -> Option<(Option<i32>, Option<bool>)> {
    let (mut weight, mut is_reversed) = (None, None);
    loop {
        match statement.word(index) {
            "weight" if weight.is_none() => {
                index += 1;
                weight = Some(i32::from(read_number_at(statement, index, &(i16::MIN..=i16::MAX), report)?));
            }
            word @ ("reverse" | "noreverse" | "no_reverse") if is_reversed.is_none() => {
                is_reversed = Some(word == "reverse");
            }
            _ => return Some((weight, is_reversed)),
        }
        index += 1;
        statement.mark_read(index);
    }
}

fn duration_value(seconds: u64) -> String {
    quoted(&format_duration(seconds * 1_000))
}

fn script_check(file: &Statement, script: &Statement, report: &mut Report) -> Option<CheckKeys> {
    let (origin, setting) = (script.origin(), script.read_last("script")?);
    let mut keys = vec![("command", quoted_list(&translate_command(setting.word(1), &origin, report)?))];
    if !setting.read_words_from(2).is_empty() {
        report.differs(
            &origin,
            "the arguments are not imported, because keepalived ignores them outside quotes",
        );
    }
    let user = script.read_last("user").map(|user| read_user_words(user, 1)).unwrap_or_default();
    keys.extend(translate_user(file, user, &origin, report).map(|user| ("user", quoted(&user))));
    let interval = read_integer(script, "interval", 1..=SCRIPT_SECONDS_MAX, report).unwrap_or(1);
    let timeout = read_integer(script, "timeout", 1..=SCRIPT_SECONDS_MAX, report).unwrap_or(interval);
    keys.extend([("interval", duration_value(interval)), ("timeout", duration_value(timeout))]);
    for key in ["fall", "rise"] {
        let count = read_integer(script, key, 1..=u32::MAX.into(), report).filter(|count| *count > 1);
        keys.extend(count.map(|count| (key, count.to_string())));
    }
    if let Some(setting) =
        script.read_last("init_fail").filter(|_| keys.iter().any(|(key, _)| *key == "rise"))
    {
        report.differs(&setting.origin(), "the first run decides the result, regardless of `rise`");
    }
    Some(keys)
}

/// The argument of `param_match`, which is empty for an exact match.
fn read_param_match<'s>(process: &'s Statement, report: &mut Report) -> Option<&'s str> {
    let setting = process.read_last("param_match")?;
    let kind = setting.read_word(1);
    let is_valid = ["", "initial", "partial"].contains(&kind);
    if !is_valid {
        report.differs(
            &setting.origin(),
            format!("`{kind}` is neither `initial` nor `partial`, and is ignored"),
        );
    }
    is_valid.then_some(kind)
}

fn process_check(process: &Statement, report: &mut Report) -> Option<CheckKeys> {
    let words = process.read_first("process")?.read_words_from(1);
    let (name, param_match) = (words.first()?, read_param_match(process, report));
    let most = read_integer(process, "quorum_max", 0..=65_535, report);
    let least = read_integer(process, "quorum", 1..=65_535, report).unwrap_or(u64::from(most != Some(0)));
    let is_full = process.read_last("full_command").is_some() || words.len() > 1 || param_match.is_some();
    let mut keys = if !is_full && (least, most) == (1, None) {
        vec![("process", quoted(name))]
    } else {
        let end = match param_match {
            Some("initial") if words.len() > 1 => "",
            Some("partial") if words.len() > 1 => "( |$)",
            None if words.len() == 1 && is_full => "( |$)",
            _ => "$",
        };
        let command = words.join(" ");
        let command = redact_secret("process", &command, &process.origin(), report);
        let pattern = format!("^{}{end}", escape_for_pgrep(command));
        let upper = most.map(|most| format!(" && [ $n -le {most} ]")).unwrap_or_default();
        let test =
            format!("n=$(pgrep -c{} -- \"$1\"); [ $n -ge {least} ]{upper}", if is_full { " -f" } else { "" });
        vec![
            ("command", quoted_list(&["/bin/sh", "-c", &test, "sh", &pattern])),
            ("interval", duration_value(1)),
        ]
    };
    let delay_ms = read_delay_ms(process, "delay", DELAY_SECONDS_MAX, report);
    for (key, keyword) in [("fall", "terminate_delay"), ("rise", "fork_delay")] {
        let Some(ms) = read_delay_ms(process, keyword, DELAY_SECONDS_MAX, report).or(delay_ms) else {
            continue;
        };
        // The check runs once a second.
        let runs = ms.div_ceil(1_000) + 1;
        if runs > RUNS_MAX {
            report.differs(
                &process.origin(),
                format!("`{keyword}` is reduced to {RUNS_MAX} runs of the check"),
            );
        }
        keys.push((key, runs.min(RUNS_MAX).to_string()));
    }
    Some(keys)
}

/// Escapes the special characters of a POSIX extended regular expression.
fn escape_for_pgrep(text: &str) -> String {
    text.chars()
        .flat_map(|char| ".[\\()*+?{|^$".contains(char).then_some('\\').into_iter().chain([char]))
        .collect()
}

/// A check that fails while the file contains a number other than 0.
fn file_check(tracked: &Statement, report: &mut Report) -> Option<CheckKeys> {
    for setting in tracked.all("init_file") {
        setting.mark_read(setting.words.len());
        report.no_equivalent(&setting.origin(), "the file is not created; a missing file counts as 0");
    }
    let test = "! grep -qsE '^ *[-+]?0*[1-9]' -- \"$1\"";
    let command = quoted_list(&["/bin/sh", "-c", test, "sh", tracked.read_first("file")?.read_word(1)]);
    Some(vec![("command", command), ("interval", duration_value(1))])
}
