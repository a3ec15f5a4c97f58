//! Translates a `keepalived.conf`. An instance or a sync group becomes a group, and a script becomes a `[[check]]`.

mod syntax;

use crate::draft::{Draft, Section, quoted, quoted_list};
use crate::report::{ParseError, Report};
use crate::secrets::redact_secret;
use crate::words::{split_words, valid_name};
use std::collections::BTreeMap;
use syntax::Statement;

/// VRRP protocol settings, which the cluster's own heartbeats and certificates replace.
const VRRP_SETTINGS: &str = "virtual_router_id advert_int authentication unicast_src_ip unicast_peer mcast_src_ip version \
    router_id state enable_script_security";

struct Translation<'f> {
    scripts: BTreeMap<&'f str, &'f Statement>,
    report: &'f mut Report,
}

pub(crate) fn translate(text: &str, report: &mut Report) -> Result<Draft, ParseError> {
    let file = syntax::parse(text)?;
    let by_name = |keyword| {
        file.all(keyword).map(|statement| (statement.word(1), statement)).collect::<BTreeMap<_, _>>()
    };
    let (instances, mut translation) =
        (by_name("vrrp_instance"), Translation { scripts: by_name("vrrp_script"), report });
    let synced: std::collections::BTreeSet<_> = file.all("vrrp_sync_group").flat_map(member_names).collect();
    let mut sections = vec![Section::named("[cluster]", "cluster", &file.origin())];
    for statement in &file.block {
        match statement.word(0) {
            "global_defs" => sections.extend(translation.email_section(statement)),
            "vrrp_script" => sections.push(translation.check_section(statement)),
            "vrrp_instance" if synced.contains(statement.word(1)) => {}
            "vrrp_instance" | "vrrp_sync_group" => {
                let mut parts = vec![statement];
                for name in member_names(statement) {
                    match instances.get(name) {
                        Some(instance) => parts.push(instance),
                        None => translation
                            .report
                            .no_equivalent(&statement.origin(), format!("instance `{name}` does not exist")),
                    }
                }
                sections.push(translation.group_section(&parts));
            }
            _ => translation.report_omitted(statement),
        }
    }
    Ok(Draft(sections))
}

fn member_names(sync_group: &Statement) -> impl Iterator<Item = &str> {
    sync_group
        .all("group")
        .flat_map(|statement| &statement.block)
        .flat_map(|statement| &statement.words)
        .map(String::as_str)
}

impl Translation<'_> {
    fn report_omitted(&mut self, statement: &Statement) {
        let (keyword, origin) = (statement.word(0), statement.origin());
        let advice = match keyword {
            _ if VRRP_SETTINGS.split_whitespace().any(|name| name == keyword) || keyword.contains("garp") => {
                return self.report.differs(&origin, "this setting is not needed without VRRP");
            }
            _ if keyword.starts_with("smtp_") || keyword == "notification_email_from" => {
                return self
                    .report
                    .differs(&origin, "email for all groups is sent through the node's sendmail");
            }
            _ if keyword.starts_with("notify") => {
                "add the service that the script starts to the group, or add a [[notify]] with a command"
            }
            _ if keyword.contains("track_") => {
                "add a [[check]] for the tracked item, and a rule to the group"
            }
            "virtual_server" | "virtual_server_group" => {
                "Steadfast is not a load balancer; keep keepalived for this block, or add HAProxy to the group"
            }
            "virtual_routes" => "add a resource of type ocf:heartbeat:Route to the group",
            "include" => "included files are not read; concatenate them and import the result",
            "use_vmac" => "the virtual IP moves without its MAC address, and is announced to the neighbours",
            _ => "Steadfast has no equivalent setting",
        };
        self.report.no_equivalent(&origin, advice);
    }

    fn email_section(&mut self, globals: &Statement) -> Option<Section> {
        globals
            .block
            .iter()
            .filter(|setting| setting.word(0) != "notification_email")
            .for_each(|setting| self.report_omitted(setting));
        let list = globals.all("notification_email").next()?;
        let mut section = Section::named("[[notify]]", "mail", &list.origin());
        section.set("mail", quoted_list(&list.block.iter().flat_map(|line| &line.words).collect::<Vec<_>>()));
        self.report.same(&list.origin());
        Some(section)
    }

    fn check_section(&mut self, script: &Statement) -> Section {
        let origin = script.origin();
        let mut section = Section::named("[[check]]", &valid_name(script.word(1)), &origin);
        self.report.same(&origin);
        let line =
            script.all("script").last().map(|setting| setting.words[1..].join(" ")).unwrap_or_default();
        let line = redact_secret("command", &line, &origin, self.report);
        let words = split_words(line, "")
            .filter(|_| line.starts_with('/') && !line.contains(['|', '&', ';', '<', '>', '$']));
        section.set(
            "command",
            words.map_or_else(|| quoted_list(&["/bin/sh", "-c", line]), |words| quoted_list(&words)),
        );
        section.set_text("interval", "1s");
        for setting in &script.block {
            match (setting.word(0), setting.word(1).parse::<u32>()) {
                (key @ ("interval" | "timeout"), Ok(seconds)) => {
                    section.set_text(key, &format!("{seconds}s"));
                }
                (key @ ("fall" | "rise"), Ok(count)) => section.set(key, count),
                ("script" | "weight", _) => {}
                ("user", _) => {
                    self.report.differs(&origin, "the check runs as root; prefix it with /usr/sbin/runuser");
                }
                _ => self.report_omitted(setting),
            }
        }
        section
    }

    /// Builds a group. `parts` is either one instance, or a sync group followed by its instances.
    fn group_section(&mut self, parts: &[&Statement]) -> Section {
        let mut group = Section::named("[[group]]", &valid_name(parts[0].word(1)), &parts[0].origin());
        let preempts = parts.iter().all(|part| part.setting("nopreempt").is_none());
        group.set_text("failback", if preempts { "immediate" } else { "never" });
        for part in parts {
            self.report.same(&part.origin());
            for setting in &part.block {
                match setting.word(0) {
                    "virtual_ipaddress" | "virtual_ipaddress_excluded" => {
                        let addresses = setting.block.iter().map(|line| self.address_section(line, part.setting("interface")));
                        group.children.extend(addresses);
                    }
                    "track_script" => {
                        group.children.extend(setting.block.iter().filter_map(|line| self.tracking_rule(line)));
                    }
                    "priority" => self.report.differs(
                        &setting.origin(),
                        "this file describes only one node; add the priorities of all nodes to the group, such as \
                         scores = { n1 = 101, n2 = 100 }",
                    ),
                    "interface" | "nopreempt" | "preempt" | "group" => {}
                    _ => self.report_omitted(setting),
                }
            }
        }
        group
    }

    fn address_section(&mut self, line: &Statement, interface: Option<&str>) -> Section {
        let origin = line.origin();
        let (ip, bits) = line
            .word(0)
            .split_once('/')
            .unwrap_or((line.word(0), if line.word(0).contains(':') { "128" } else { "32" }));
        let mut section = Section::named("[[group.resource]]", &valid_name(&format!("ip-{ip}")), &origin);
        section.set_text("type", "ip-address");
        section.set_text("address", &format!("{ip}/{bits}"));
        if let Some(interface) = line.option("dev").or(interface) {
            section.set_text("interface", interface);
        }
        self.report.same(&origin);
        if line.words.len() > if line.option("dev").is_some() { 3 } else { 1 } {
            self.report.differs(&origin, "address options other than `dev` are not imported");
        }
        section
    }

    fn tracking_rule(&mut self, tracked: &Statement) -> Option<Section> {
        let origin = tracked.origin();
        let Some(script) = self.scripts.get(tracked.word(0)) else {
            self.report.no_equivalent(&origin, "no vrrp_script has this name");
            return None;
        };
        let weighted =
            [tracked].into_iter().chain(script.all("weight")).find(|line| line.option("weight").is_some());
        let Ok(weight) = weighted.and_then(|line| line.option("weight")).unwrap_or("0").parse::<i16>() else {
            self.report.no_equivalent(&origin, "the weight is not a number");
            return None;
        };
        let is_reversed = weighted.is_some_and(|line| line.option("reverse").is_some());
        let mut rule = Section::new("[[group.rule]]", &origin);
        rule.insert(
            "node",
            &valid_name(tracked.word(0)),
            quoted(if is_reversed { "ok" } else { "failed" }),
            &origin,
        );
        // A bonus for success ranks the nodes as the same penalty for failure does.
        rule.set("then", if weight == 0 { quoted("never") } else { format!("-{}", weight.unsigned_abs()) });
        self.report.same(&origin);
        Some(rule)
    }
}
