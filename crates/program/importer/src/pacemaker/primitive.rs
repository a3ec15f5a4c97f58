//! A primitive: its agent, its parameters and its restart limit.

use super::Translation;
use super::cib::{INFINITY, Pairs};
use super::defaults::Subject;
use super::unique_clones::CloneInstance;
use crate::draft::Section;
use crate::words::{format_duration, parse_duration_ms, valid_name};
use crate::xml::Element;
use declaration::FAILURES_MAX;
use std::net::IpAddr;

/// The failure counting window for a resource whose failures never expired in Pacemaker.
const FAILURE_WINDOW_MS: u64 = 86_400_000;

const ADDRESS_AGENTS: [&str; 3] = ["ocf:heartbeat:IPaddr", "ocf:heartbeat:IPaddr2", "ocf:heartbeat:IPv6addr"];

/// The parameters in which [`ADDRESS_AGENTS`] expect the address.
const ADDRESS_PARAMETERS: [&str; 2] = ["ip", "ipv6addr"];

#[derive(Clone)]
pub(super) struct Primitive<'c> {
    pub(super) id: &'c str,
    pub(super) kind: String,
    pub(super) meta: Pairs<'c>,
    /// The primitive, its template, its group and its clone. Parameters are looked up in this order.
    pub(super) sources: Vec<&'c Element>,
    /// Set if the primitive belongs to a clone that is split into groups.
    pub(super) instance: Option<CloneInstance>,
}

impl Primitive<'_> {
    pub(super) fn is_address(&self) -> bool {
        ADDRESS_AGENTS.contains(&self.kind.as_str())
    }

    pub(super) fn is_in_unique_clone(&self) -> bool {
        self.sources.iter().any(|source| ["clone", "master", "master_slave"].contains(&source.name.as_str()))
            && self.meta.flag("globally-unique") == Some(true)
    }

    /// Whether the primitive is in a group, but is not its first member.
    pub(super) fn is_later_member(&self) -> bool {
        let group = self.sources.iter().find(|source| source.name == "group");
        let first = group.and_then(|group| group.children_named("primitive").next());
        first.is_some_and(|first| first.peek_text("id") != self.id)
    }

    /// The name that Pacemaker passes to the agent.
    pub(super) fn instance_name(&self) -> String {
        self.instance
            .map_or_else(|| self.id.to_owned(), |instance| format!("{}:{}", self.id, instance.number))
    }
}

/// The manual step for an agent whose service depends on Pacemaker or Corosync.
fn agent_remark(provider: &str, name: &str) -> Option<&'static str> {
    match (provider, name) {
        ("pacemaker", "controld") => Some(
            "the lock manager still needs Corosync and its own fence devices in dlm.conf; this is untested, so prefer \
             a file system that one node mounts at a time",
        ),
        (_, "drbd") => Some(
            "DRBD's handlers crm-fence-peer and crm-unfence-peer write to Pacemaker's configuration and fail without \
             it; replace them with Steadfast's handlers as docs/drbd.md describes, and switch only while all replicas \
             are UpToDate",
        ),
        _ => None,
    }
}

impl<'c> Translation<'c> {
    /// Translates a primitive. Returns `None`, and adds a finding, if it does not become a resource.
    pub(super) fn translate_primitive(
        &mut self,
        element: &'c Element,
        template: Option<&'c Element>,
        meta: Pairs<'c>,
    ) -> Option<Primitive<'c>> {
        let (id, origin, agent) = (element.text("id"), element.origin(), template.unwrap_or(element));
        let defaults = self.defaults_for("rsc_defaults", Subject { agent: Some(agent), operation: None });
        self.report_unsupported_meta(&defaults);
        let meta = meta.with_defaults(&defaults);
        let name = agent.text("type").rsplit('/').next().unwrap_or_default();
        let kind = match (agent.text("class"), agent.get("provider").unwrap_or("heartbeat"), name) {
            ("ocf", "pacemaker", "remote") => {
                Err("remote nodes are not supported; make the machine a full member".to_owned())
            }
            ("ocf", provider, _) => {
                agent_remark(provider, name).into_iter().for_each(|text| self.report.differs(&origin, text));
                Ok(format!("ocf:{provider}:{name}"))
            }
            ("systemd" | "service", ..) => Ok(format!("systemd:{name}")),
            ("lsb" | "upstart", ..) => {
                let text =
                    format!("runs as the systemd unit `{name}`; check that the unit exists on every node");
                self.report.differs(&origin, text);
                Ok(format!("systemd:{name}"))
            }
            ("stonith", ..) => {
                self.fences.insert(id.to_owned());
                self.add_fence_device(element, template, &meta);
                return None;
            }
            _ => Err(
                "unknown class or template; wrap the service in a systemd unit, or use the type `process`"
                    .to_owned(),
            ),
        };
        let kind = kind
            .map_err(|why| self.report.lost(&origin, why))
            .inspect_err(|()| element.mark_omitted())
            .ok()?;
        Some(Primitive {
            id,
            kind,
            meta,
            sources: [element].into_iter().chain(template).collect(),
            instance: None,
        })
    }

    pub(super) fn resource_section(&mut self, primitive: &Primitive<'c>) -> Section {
        let origin = primitive.sources[0].origin();
        let mut section = Section::named("[[group.resource]]", &valid_name(primitive.id), &origin);
        let pairs = self.cib.pairs(primitive.sources.iter().copied(), "instance_attributes", self.report);
        let is_built_in = self.set_load_balancer_probe(primitive, &pairs, &mut section);
        if !is_built_in {
            section.set_text("type", &primitive.kind);
        }
        if !is_built_in && primitive.kind.starts_with("ocf:") {
            section.set_text("instance_name", &primitive.instance_name());
            self.health_attributes.extend(super::health::attribute_of_agent(&primitive.kind, primitive.id));
            self.agent_ids.push(primitive.id);
        }
        self.contained.extend(primitive.meta.0.get("container").map(|pair| (primitive.id, *pair)));
        self.set_restarts(primitive, &mut section);
        self.add_operations(primitive, &mut section);
        if is_built_in {
            return section;
        }
        for name in ADDRESS_PARAMETERS.into_iter().filter(|_| primitive.is_address()) {
            if pairs.get(name).is_some_and(|address| address.parse::<IpAddr>().is_err()) {
                let text =
                    format!("`{name}` is not a valid IP address; correct it before you apply the file");
                self.report.differs(&origin, text);
            }
        }
        let mut parameters = Section::new("[group.resource.parameters]", &origin);
        for (name, pair) in &pairs.0 {
            parameters.set_text(name, &self.parameter_value(name, pair.text("value"), &origin));
        }
        primitive.instance.into_iter().for_each(|instance| instance.add_parameters(&mut parameters));
        section.children.extend((!pairs.0.is_empty() || primitive.instance.is_some()).then_some(parameters));
        section
    }

    fn set_restarts(&mut self, primitive: &Primitive<'c>, section: &mut Section) {
        let origin = section.origin();
        let span_ms = primitive.meta.peek_as("failure-timeout", parse_duration_ms).filter(|ms| *ms > 0);
        self.failure_timeouts_ms.extend(span_ms.map(|ms| (primitive.id.to_owned(), ms)));
        let restarts = match primitive.meta.score("migration-threshold") {
            Some(1) => return section.set_text("restarts", "never"),
            Some(threshold @ 2..) => threshold - 1,
            // 0 disables the threshold.
            Some(_) => INFINITY,
            None => {
                return self.report.differs(
                    &self.cluster.origin(),
                    "resources without a `migration-threshold` were restarted on their node without limit; they now \
                     fail over after 3 restarts in 15 minutes (see `restarts`)",
                );
            }
        };
        primitive.meta.mark_read("failure-timeout");
        let (count, span) =
            (restarts.min(FAILURES_MAX.into()), format_duration(span_ms.unwrap_or(FAILURE_WINDOW_MS)));
        section.set_text("restarts", &format!("{count} in {span}"));
        if count < restarts {
            self.report.differs(
                &origin,
                format!("`restarts` is {count} in {span}, because no higher count is allowed"),
            );
        } else if span_ms.is_none() {
            self.report.differs(&origin, "failures of the resource now expire after one day");
        }
    }
}
