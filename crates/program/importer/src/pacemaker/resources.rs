//! Top-level resources, groups and clones, with their meta attributes.

use super::cib::{INFINITY, Pairs, add_scores, is_unpromoted, parse_flag, parse_score};
use super::primitive::Primitive;
use super::{Group, Translation};
use crate::draft::{Section, quoted_list};
use crate::limits;
use crate::report::ParseError;
use crate::secrets::redact_secret;
use crate::words::valid_name;
use crate::xml::Element;

/// Meta attributes that are translated where they apply. The final pass reports them elsewhere.
const KNOWN_META: &str = "resource-stickiness priority target-role is-managed maintenance migration-threshold \
    failure-timeout multiple-active critical clone-max clone-min promoted-max promoted-node-max promotable interleave \
    ordered container notify allow-migrate allow-unhealthy-nodes globally-unique \
    clone-node-max description comment";

impl<'c> Translation<'c> {
    pub(super) fn report_unsupported_meta(&mut self, meta: &Pairs<'c>) {
        let is_known = |name: &str| KNOWN_META.split_whitespace().any(|known| known == name);
        for (name, pair) in meta.0.iter().filter(|(name, _)| !is_known(name)) {
            let origin = pair.origin();
            match name.as_str() {
                "collocated" if meta.flag(name) != Some(false) => {}
                "collocated" => {
                    self.report.differs(&origin, "the resources of a group always run on the same node");
                }
                "remote-node" => self
                    .report
                    .no_equivalent(&origin, "guest nodes are not supported; make the guest a full member"),
                _ if is_known(&name.replace('_', "-")) => self
                    .report
                    .differs(&origin, "omitted because Pacemaker ignores this name; it expects hyphens"),
                _ => self.report.no_equivalent(&origin, "Steadfast has no equivalent resource setting"),
            }
        }
    }

    fn report_unknown_resource(&mut self, element: &Element) {
        let text = match element.name.as_str() {
            "bundle" => {
                "Pacemaker bundles are not supported; use a group with ocf:heartbeat:podman and its address"
                    .to_owned()
            }
            other => format!("unknown resource kind <{other}>"),
        };
        element.mark_omitted();
        self.report.lost(&element.origin(), text);
    }

    /// Collects the primitives below an element with their inherited meta attributes. Appends all visited IDs to `ids`.
    fn collect_primitives(
        &mut self,
        element: &'c Element,
        inherited: &Pairs<'c>,
        ids: &mut Vec<&'c str>,
    ) -> Vec<Primitive<'c>> {
        let (id, origin) = (element.text("id"), element.origin());
        let template = element.get("template").and_then(|name| self.cib.find("template", name));
        let own = self.cib.pairs([element].into_iter().chain(template), "meta_attributes", self.report);
        let meta = own.clone().inheriting(inherited);
        let primitives: Vec<_> = match element.name.as_str() {
            "primitive" => self.translate_primitive(element, template, meta).into_iter().collect(),
            "group" | "clone" | "master" | "master_slave" => {
                let is_part = |child: &&Element| {
                    !["meta_attributes", "instance_attributes", "utilization"].contains(&child.name.as_str())
                };
                let mut all: Vec<_> = element
                    .children
                    .iter()
                    .filter(is_part)
                    .flat_map(|child| self.collect_primitives(child, &meta, ids))
                    .collect();
                all.iter_mut().for_each(|primitive| primitive.sources.push(element));
                all
            }
            "template" => Vec::new(),
            _ => {
                self.report_unknown_resource(element);
                Vec::new()
            }
        };
        if !primitives.is_empty() {
            self.report_unsupported_meta(&own);
            self.report.same(&origin);
            ids.extend([id].into_iter().chain(element.get("template")));
        } else if element.children.iter().any(|child| self.fences.contains(child.text("id"))) {
            self.fences.insert(id.to_owned());
        }
        self.primitives
            .insert(id.to_owned(), primitives.iter().map(|primitive| primitive.id.to_owned()).collect());
        primitives
    }

    pub(super) fn add_resource(&mut self, top: &'c Element) -> Result<(), ParseError> {
        let mut ids = Vec::new();
        let primitives = self.collect_primitives(top, &Pairs::default(), &mut ids);
        if primitives.is_empty() {
            return Ok(());
        }
        let name = valid_name(top.text("id"));
        if name != top.text("id") {
            self.report.differs(&top.origin(), format!("renamed to {name}"));
        }
        ids.dedup();
        let instances = self.split_clone(top, &primitives, &ids);
        if instances.is_empty() {
            self.add_group(top, name.clone(), &primitives, &ids)?;
        }
        for instance in instances {
            let of_instance =
                |primitive: &Primitive<'c>| Primitive { instance: Some(instance), ..primitive.clone() };
            let primitives: Vec<_> = primitives.iter().map(of_instance).collect();
            self.add_group(top, format!("{name}-{}", instance.number), &primitives, &ids)?;
        }
        Ok(())
    }

    /// Adds a group, to which constraints refer by any of `ids`.
    fn add_group(
        &mut self,
        top: &'c Element,
        name: String,
        primitives: &[Primitive<'c>],
        ids: &[&'c str],
    ) -> Result<(), ParseError> {
        let (origin, Some(first)) = (top.origin(), primitives.first()) else { return Ok(()) };
        let thresholds =
            primitives.iter().filter_map(|p| p.meta.score("migration-threshold")).filter(|count| *count > 0);
        let mut group = Group {
            section: Section::named("[[group]]", &name, &origin),
            name,
            members: primitives.iter().map(Primitive::instance_name).collect(),
            failures_max: thresholds.min().unwrap_or(INFINITY),
            priority: highest_priority(primitives),
            has_only_addresses: primitives.iter().all(Primitive::is_address),
            ignores_health: first.meta.flag("allow-unhealthy-nodes") == Some(true),
            ..Group::default()
        };
        if let Some(description) = top.get("description") {
            group
                .section
                .set_text("description", redact_secret("description", description, &origin, self.report));
        }
        match first.instance {
            Some(instance) => instance.configure(&mut group, top),
            None => self.add_instances(&mut group, top, primitives),
        }
        self.add_policies(&mut group, primitives, &first.meta);
        self.add_members(&mut group, primitives)?;
        ids.iter().for_each(|id| self.by_id.entry((*id).to_owned()).or_default().push(self.groups.len()));
        self.groups.push(group);
        Ok(())
    }

    fn add_instances(&mut self, group: &mut Group, top: &'c Element, primitives: &[Primitive<'c>]) {
        if ["primitive", "group"].contains(&top.name.as_str()) {
            return;
        }
        if primitives.iter().all(|primitive| primitive.kind == "ocf:heartbeat:IPaddr2") {
            return self.report.differs(
                &top.origin(),
                "a virtual IP cannot be cloned; one node at a time has the address and receives all its traffic",
            );
        }
        let meta =
            self.cib.pairs([top], "meta_attributes", self.report).with_defaults(&self.resource_defaults);
        add_clones(group, &meta, top.name != "clone");
        if let Some(max) = group.instances_max.filter(|max| (1..*max).contains(&self.nodes.len())) {
            let text =
                format!("`clone-max={max}` is reduced to the number of nodes; raise `max` when you add one");
            self.report.differs(&top.origin(), text);
        }
    }

    fn add_policies(&mut self, group: &mut Group, primitives: &[Primitive<'c>], meta: &Pairs<'c>) {
        let origin = group.section.origin();
        let is_clone =
            group.clones.is_some() || primitives.iter().any(|primitive| primitive.instance.is_some());
        let default = || self.properties.score("default-resource-stickiness").unwrap_or(is_clone.into());
        group.stickiness = primitives
            .iter()
            .map(|primitive| primitive.meta.score("resource-stickiness").unwrap_or_else(default))
            .fold(0, add_scores);
        match meta.get_keyword("multiple-active", &["block", "stop_unexpected", "stop_start", "stop_only"]) {
            Some("block") => group.section.set_text("found_twice", "block"),
            Some("stop_unexpected") => group.section.set_text("found_twice", "keep_owner"),
            Some("stop_start") => group.section.set_text("found_twice", "stop_all"),
            Some(_) => self.report.differs(
                &origin,
                "if the group is found on two nodes, one keeps running it; see `found_twice`",
            ),
            None => {}
        }
        for (key, amount) in primitives.iter().flat_map(|primitive| self.utilization(&primitive.sources)) {
            *group.uses.entry(key).or_default() += amount;
        }
        group.uses.iter().for_each(|(key, amount)| group.section.insert("uses", key, amount, &origin));
        if group.has_primaries && meta.target_role().is_some_and(is_unpromoted) {
            group.forbid(true, "target-role was Unpromoted");
        }
    }

    /// Returns the index of the first member that was stopped. If that is the first member, bans the whole group.
    fn find_stopped_member(&mut self, group: &mut Group, primitives: &[Primitive<'c>]) -> Option<usize> {
        let is_stopped = |primitive: &Primitive<'_>| primitive.meta.target_role() == Some("stopped");
        let stops_all = self.properties.flag("stop-all-resources") == Some(true)
            || group.instances_max.take_if(|max| *max == 0).is_some();
        let first_stopped = if stops_all { Some(0) } else { primitives.iter().position(is_stopped) };
        if first_stopped == Some(0) {
            group.forbid(false, "the group was stopped; remove this rule to start it");
            self.report.differs(
                &group.section.origin(),
                "the group was stopped, so a generated rule bans it from every node",
            );
        }
        first_stopped
    }

    fn add_members(&mut self, group: &mut Group, primitives: &[Primitive<'c>]) -> Result<(), ParseError> {
        let first_stopped = self.find_stopped_member(group, primitives);
        let is_unmanaged = |primitive: &Primitive<'_>| {
            primitive.meta.flag("is-managed") == Some(false)
                || primitive.meta.flag("maintenance") == Some(true)
        };
        let are_all_unmanaged = primitives.iter().all(is_unmanaged);
        group.is_unmanaged = are_all_unmanaged || self.properties.flag("maintenance-mode") == Some(true);
        if are_all_unmanaged {
            group.section.set("unmanaged", true);
        }
        for (index, primitive) in primitives.iter().enumerate() {
            let mut section = self.resource_section(primitive);
            // On a clone, `ordered` applies to the instances.
            let is_ordered = group.clones.is_some() || primitive.meta.flag("ordered") != Some(false);
            let before =
                primitives[..index].last().filter(|_| is_ordered).map(|previous| valid_name(previous.id));
            if primitives.len() > 1 {
                section.set("depends_on", quoted_list(before.as_slice()));
            }
            if is_unmanaged(primitive) && !are_all_unmanaged {
                section.set("unmanaged", true);
            }
            // Pacemaker never migrates the instances of a clone.
            if group.clones.is_none()
                && primitive.instance.is_none()
                && primitive.meta.flag("allow-migrate") == Some(true)
            {
                section.set("live_migration", true);
            }
            if index > 0 && primitive.meta.flag("critical") == Some(false) {
                section.set("optional", true);
            }
            self.resource_bytes += section.size_bytes();
            if self.resource_bytes > limits::RESOURCE_BYTES_MAX {
                return Err(limits::output_too_large(section.origin().line));
            }
            group.section.children.push(section);
        }
        if let Some(first @ 1..) = first_stopped {
            group.omit_members(first, "the resource was stopped while its group ran", self.report);
        }
        Ok(())
    }
}

/// The priority of a group. The priorities of its other members are not marked as read.
fn highest_priority(primitives: &[Primitive<'_>]) -> i64 {
    let priority = |primitive: &Primitive<'_>| primitive.meta.peek_as("priority", parse_score);
    let highest = primitives.iter().filter_map(priority).max();
    for primitive in primitives.iter().filter(|primitive| priority(primitive) == highest) {
        primitive.meta.mark_read("priority");
    }
    highest.unwrap_or(0)
}

fn add_clones(group: &mut Group, meta: &Pairs<'_>, is_master: bool) {
    let mut clones = Section::new("[group.clones]", &group.section.origin());
    group.instances_max = meta.get_as("clone-max", |max| max.parse().ok());
    // Agents are always notified, and a node has at most one primary.
    for name in ["notify", "promoted-node-max"] {
        if meta.peek_as(name, Some).and_then(parse_flag) == Some(true) {
            meta.mark_read(name);
        }
    }
    let primaries = meta.score("promoted-max").unwrap_or(1);
    group.has_primaries = (meta.flag("promotable") == Some(true) || is_master) && primaries > 0;
    if group.has_primaries {
        clones.set("primaries", primaries);
    }
    if let Some(min) = meta.score("clone-min").filter(|min| *min > 1) {
        clones.set("min", min);
        group.instances_min = usize::try_from(min).unwrap_or_default();
    }
    if meta.flag("ordered") == Some(true) {
        clones.set("one_by_one", true);
    }
    group.is_interleaved = meta.flag("interleave") == Some(true);
    group.clones = Some(clones);
}
