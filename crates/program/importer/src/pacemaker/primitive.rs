//! A primitive: its agent, its parameters and its operations.

use super::Translation;
use super::cib::{INFINITY, Pairs, parse_flag};
use crate::draft::Section;
use crate::secrets::printable;
use crate::words::{duration, milliseconds, valid_name};
use crate::xml::Element;

/// The span in which failures count, for a resource whose failures never expired.
const FAILURE_SPAN_MS: u64 = 86_400_000;

pub(super) struct Primitive<'c> {
    pub(super) id: &'c str,
    pub(super) kind: String,
    pub(super) meta: Pairs<'c>,
    /// Itself, its template, its group and its clone: parameters are looked for in this order.
    pub(super) sources: Vec<&'c Element>,
}

impl<'c> Translation<'c> {
    /// None, with a line in the report, if it does not become a resource.
    pub(super) fn primitive(
        &mut self,
        element: &'c Element,
        template: Option<&'c Element>,
        meta: Pairs<'c>,
    ) -> Option<Primitive<'c>> {
        let (id, origin, agent) = (element.text("id"), element.origin(), template.unwrap_or(element));
        let name = agent.text("type").rsplit('/').next().unwrap_or_default();
        let kind = match (agent.text("class"), agent.get("provider").unwrap_or("heartbeat"), name) {
            ("ocf", "pacemaker", "remote") => Err("there are no remote nodes; make the machine a full member".to_owned()),
            ("ocf", "pacemaker", "controld") => {
                self.report.differs(&origin, "the lock manager still needs Corosync, and fence devices of its own in dlm.conf; this is untested, so prefer a file system that one node mounts");
                Ok(format!("ocf:pacemaker:{name}"))
            }
            ("ocf", provider, _) => Ok(format!("ocf:{provider}:{name}")),
            ("systemd" | "service", ..) => Ok(format!("systemd:{name}")),
            ("lsb" | "upstart", ..) => {
                self.report.differs(&origin, format!("it is run as the unit of systemd `{name}`; check that each node has one"));
                Ok(format!("systemd:{name}"))
            }
            ("stonith", ..) => {
                self.fences.insert(id.to_owned());
                Err(format!("a fence device is no resource: write `agent={name}` and its options into a file, and name that in `fence` of its node"))
            }
            _ => Err("its class or its template is not known; wrap it in a unit of systemd, or use the type `process`".to_owned()),
        };
        let kind = kind.map_err(|why| self.report.no_equivalent(&origin, why)).ok()?;
        Some(Primitive { id, kind, meta, sources: [element].into_iter().chain(template).collect() })
    }

    pub(super) fn resource_section(&mut self, primitive: &Primitive<'c>) -> Section {
        let origin = primitive.sources[0].origin();
        let mut section = Section::named("[[group.resource]]", &valid_name(primitive.id), &origin);
        section.set_text("type", &primitive.kind);
        let span_ms = primitive.meta.get("failure-timeout").and_then(milliseconds).filter(|ms| *ms > 0);
        self.failure_timeouts_ms.extend(span_ms.map(|ms| (primitive.id.to_owned(), ms)));
        self.contained.extend(primitive.meta.0.get("container").map(|pair| (primitive.id, *pair)));
        match primitive.meta.score("migration-threshold") {
            Some(1) => section.set_text("restarts", "never"),
            Some(count @ 2..INFINITY) => {
                section.set_text(
                    "restarts",
                    &format!("{} in {}", count - 1, duration(span_ms.unwrap_or(FAILURE_SPAN_MS))),
                );
                if span_ms.is_none() {
                    self.report.differs(&origin, "its failures are forgotten after a day");
                }
            }
            _ => {}
        }
        self.add_operations(primitive, &mut section);
        let pairs = self.cib.pairs(primitive.sources.iter().copied(), "instance_attributes", self.report);
        let mut parameters = Section::new("[group.resource.parameters]", &origin);
        for (name, pair) in &pairs.0 {
            parameters.set_text(name, printable(name, pair.text("value"), &origin, self.report));
        }
        section.children.extend((!pairs.0.is_empty()).then_some(parameters));
        section
    }

    fn set_on_fail(&mut self, on_fail: Option<&str>, section: &mut Section) {
        match on_fail {
            Some(same @ ("ignore" | "block" | "stop" | "demote")) => section.set_text("on_fail", same),
            Some("standby") => section.set_text("on_fail", "drain"),
            Some("fence") => {
                section.set_text("on_fail", "drain");
                self.report.differs(
                    &section.origin(),
                    "a failure drains its node, which is fenced only if the resource cannot be stopped",
                );
            }
            _ => {}
        }
    }

    fn add_operations(&mut self, primitive: &Primitive<'c>, section: &mut Section) {
        let sets = primitive.sources.iter().flat_map(|source| source.all("operations"));
        let all =
            sets.filter_map(|set| self.cib.resolve_or_report(set, self.report)).flat_map(|set| &set.children);
        let all: Vec<_> =
            all.filter(|operation| parse_flag(operation.text("enabled")) != Some(false)).collect();
        let values = |name: &'static str, key: &'static str| {
            all.iter().filter(move |it| it.text("name") == name).filter_map(move |it| it.get(key))
        };
        let (origin, defaults) = (section.origin(), &self.operation_defaults);
        for (key, [plain, of_role]) in
            [("online_within", ["start", "promote"]), ("offline_within", ["stop", "demote"])]
        {
            let limit_ms = values(plain, "timeout").chain(defaults.get("timeout")).find_map(milliseconds);
            if let Some(ms) = limit_ms.max(values(of_role, "timeout").find_map(milliseconds)) {
                section.set_text(key, &duration(ms));
            }
        }
        match values("monitor", "interval").filter_map(milliseconds).filter(|ms| *ms > 0).min() {
            Some(ms) => {
                section.set_text("looks_alive", &duration(ms));
                if ms > 60_000 {
                    section.set_text("is_alive", &duration(ms));
                }
            }
            None => self.report.differs(&origin, "it was not monitored, and is checked every 5 s now"),
        }
        if values("monitor", "timeout").filter_map(milliseconds).any(|ms| ms > 40_000) {
            self.report.differs(
                &origin,
                "a check has failed after two tries of 20 s, which is sooner than its timeout",
            );
        }
        let on_fail = values("monitor", "on-fail").chain(defaults.get("on-fail")).next();
        self.set_on_fail(on_fail, section);
        let has_more = |it: &&Element| {
            !it.children.is_empty()
                || (it.text("name") != "monitor" && !["", "restart", "fence"].contains(&it.text("on-fail")))
        };
        if all.iter().any(has_more) {
            self.report.differs(
                &origin,
                "settings of single operations are ignored, except timeout, interval and a monitor's on-fail",
            );
        }
    }
}
