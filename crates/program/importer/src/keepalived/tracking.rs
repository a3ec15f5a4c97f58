//! Translates tracked scripts, processes, interfaces and files. Each becomes a check and a rule.

use super::commands::{translate_command, translate_user};
use super::syntax::Statement;
use crate::draft::{quoted, quoted_list};
use crate::report::{Origin, Report};
use crate::words::{format_duration, valid_name};

/// The keywords of the lists of tracked items.
pub(super) const LISTS: [&str; 4] = ["track_script", "track_process", "track_interface", "track_file"];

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

/// Translates the tracked items of an instance or a sync group.
pub(super) fn read_tracks(
    file: &Statement,
    part: &Statement,
    weights: Weights,
    report: &mut Report,
) -> Vec<(Track, Origin)> {
    let lines = LISTS
        .into_iter()
        .flat_map(|list| part.all(list).flat_map(|block| &block.block).map(move |line| (list, line)));
    lines
        .filter_map(|(list, line)| Some((read_track(file, list, line, weights, report)?, line.origin())))
        .collect()
}

fn read_track(
    file: &Statement,
    list: &str,
    line: &Statement,
    weights: Weights,
    report: &mut Report,
) -> Option<Track> {
    let origin = line.origin();
    let definition = find_definition(file, list, line.word(0));
    let Some((mut weight, is_reversed)) = read_weight(line, definition, i32::from(list == "track_file"))
    else {
        report.lost(&origin, "the weight is not a number");
        return None;
    };
    if weight != 0
        && (weights == Weights::AddressOwner || weights == Weights::SyncMember && list == "track_script")
    {
        report.differs(&origin, "keepalived ignores this weighted item in a sync group or with priority 255");
        return None;
    } else if weights == Weights::SyncMember && list != "track_process" {
        weight = 0;
    }
    let check = match (list, definition) {
        ("track_interface", _) => Some(Track::interface(line.word(0)).check),
        ("track_script", Some(script)) => script_check(file, script, report),
        ("track_process", Some(process)) => process_check(process),
        (_, tracked_file) => tracked_file.and_then(|tracked_file| file_check(tracked_file, report)),
    };
    let Some(check) = check else {
        report.lost(
            &origin,
            format!("`{}` is not defined, or its definition names nothing to test", line.word(0)),
        );
        return None;
    };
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
    let name =
        if definition.is_some() { valid_name(line.word(0)) } else { Track::interface(line.word(0)).name };
    Some(Track { name, check, result, score })
}

/// The definition of an item in a list. Interfaces have none.
fn find_definition<'f>(file: &'f Statement, list: &str, name: &str) -> Option<&'f Statement> {
    let keywords: &[&str] = match list {
        "track_script" => &["vrrp_script"],
        "track_process" => &["vrrp_track_process"],
        "track_file" => &["track_file", "vrrp_track_file"],
        _ => &[],
    };
    file.block.iter().find(|other| keywords.contains(&other.word(0)) && other.word(1) == name)
}

/// The weight of a tracked item and whether it is reversed; `None` if the weight is invalid.
fn read_weight(line: &Statement, definition: Option<&Statement>, default: i32) -> Option<(i32, bool)> {
    let of_definition = definition.and_then(|definition| definition.all("weight").last());
    let sources = || [line].into_iter().chain(of_definition);
    let weight = sources().find_map(|source| source.option("weight"));
    let weight = weight.map_or(Some(default), |weight| weight.parse::<i16>().ok().map(i32::from))?;
    let is_reversed =
        sources().flat_map(|source| source.words.iter().skip(1)).find_map(|word| match word.as_str() {
            "reverse" => Some(true),
            "noreverse" | "no_reverse" => Some(false),
            _ => None,
        });
    Some((weight, is_reversed.unwrap_or(false)))
}

fn duration_value(ms: u64) -> String {
    quoted(&format_duration(ms.clamp(100, 3_600_000)))
}

fn script_check(file: &Statement, script: &Statement, report: &mut Report) -> Option<CheckKeys> {
    let (origin, setting) = (script.origin(), script.all("script").last()?);
    let mut keys = vec![("command", quoted_list(&translate_command(setting.word(1), &origin, report)?))];
    if setting.words.len() > 2 {
        report.differs(
            &origin,
            "the arguments are not imported, because keepalived ignores them outside quotes",
        );
    }
    let user = script.all("user").last().map(|user| &user.words[1..]).unwrap_or_default();
    keys.extend(translate_user(file, user, &origin, report).map(|user| ("user", quoted(&user))));
    let interval_ms = script.duration_ms("interval").filter(|ms| *ms > 0).unwrap_or(1_000);
    let timeout_ms = script.duration_ms("timeout").filter(|ms| *ms > 0).unwrap_or(interval_ms);
    keys.extend([("interval", duration_value(interval_ms)), ("timeout", duration_value(timeout_ms))]);
    let count =
        |key| script.setting(key).and_then(|count| count.parse::<u32>().ok()).filter(|count| *count > 1);
    keys.extend(["fall", "rise"].into_iter().filter_map(|key| Some((key, count(key)?.to_string()))));
    for setting in &script.block {
        match setting.word(0) {
            "init_fail" if count("rise").is_some() => {
                report.differs(&setting.origin(), "the first run decides the result, regardless of `rise`");
            }
            "script" | "user" | "interval" | "timeout" | "fall" | "rise" | "weight" | "init_fail" => {}
            _ => super::report_omitted(setting, report),
        }
    }
    Some(keys)
}

fn process_check(process: &Statement) -> Option<CheckKeys> {
    let words = &process.all("process").last()?.words[1..];
    let (name, param_match) = (words.first()?, process.setting("param_match"));
    let count = |key| process.setting(key).and_then(|count| count.parse::<u32>().ok());
    let most = count("quorum_max");
    let least = count("quorum").unwrap_or(u32::from(most != Some(0)));
    let is_full = words.len() > 1 || param_match.is_some() || process.setting("full_command").is_some();
    let mut keys = if !is_full && (least, most) == (1, None) {
        vec![("process", quoted(name))]
    } else {
        let end = match param_match {
            Some("initial") if words.len() > 1 => "",
            Some("partial") if words.len() > 1 => "( |$)",
            None if words.len() == 1 && is_full => "( |$)",
            _ => "$",
        };
        let pattern = format!("^{}{end}", escape_for_pgrep(&words.join(" ")));
        let upper = most.map(|most| format!(" && [ $n -le {most} ]")).unwrap_or_default();
        let test =
            format!("n=$(pgrep -c{} -- \"$1\"); [ $n -ge {least} ]{upper}", if is_full { " -f" } else { "" });
        vec![
            ("command", quoted_list(&["/bin/sh", "-c", &test, "sh", &pattern])),
            ("interval", duration_value(1_000)),
        ]
    };
    // The check runs once a second.
    let runs = |key| {
        process.duration_ms(key).or(process.duration_ms("delay")).map(|ms| (ms.div_ceil(1_000) + 1).min(100))
    };
    for (key, delay) in [("fall", "terminate_delay"), ("rise", "fork_delay")] {
        keys.extend(runs(delay).map(|runs| (key, runs.to_string())));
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
        report.no_equivalent(&setting.origin(), "the file is not created; a missing file counts as 0");
    }
    let test = "! grep -qsE '^ *[-+]?0*[1-9]' -- \"$1\"";
    let command = quoted_list(&["/bin/sh", "-c", test, "sh", tracked.setting("file")?]);
    Some(vec![("command", command), ("interval", duration_value(1_000))])
}
