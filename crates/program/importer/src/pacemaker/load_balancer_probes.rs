//! The agents `azure-lb` and `gcp-ilb`, which become resources of the type `load-balancer-probe`.
//!
//! Both only keep `nc` or `socat` listening on a port. As agents they would need a fence device or a watchdog before a
//! takeover, and a port conflict on a standby would not be reported.

use super::Translation;
use super::cib::Pairs;
use super::primitive::Primitive;
use crate::draft::Section;
use model::catalogue::LOAD_BALANCER_PROBE;
use std::num::NonZeroU16;

/// Each agent with its default port, and the parameter that selects `nc` or `socat`.
const AGENTS: [(&str, &str, &str); 2] =
    [("ocf:heartbeat:azure-lb", "61000", "nc"), ("ocf:heartbeat:gcp-ilb", "60000", "cat")];

impl<'c> Translation<'c> {
    /// Sets the type and the port if the primitive can be replaced by a built-in probe. Returns whether it can.
    pub(super) fn set_load_balancer_probe(
        &mut self,
        primitive: &Primitive<'c>,
        parameters: &Pairs<'c>,
        section: &mut Section,
    ) -> bool {
        let agent =
            AGENTS.into_iter().find(|(kind, ..)| *kind == primitive.kind && primitive.instance.is_none());
        let Some((kind, default_port, listener)) = agent else { return false };
        // `nc` also accepts a service name, which only the nodes can resolve.
        let Ok(port) = parameters.get("port").unwrap_or(default_port).parse::<NonZeroU16>() else {
            return false;
        };
        section.set_text("type", LOAD_BALANCER_PROBE);
        section.set("port", i64::from(port.get()));
        parameters.mark_read(listener);
        let text = format!(
            "`{kind}` is replaced by the type `{LOAD_BALANCER_PROBE}`, which cannot adopt the agent's listener; when \
             you switch, stop the `nc` or `socat` process on port {port}"
        );
        self.report.differs(&section.origin(), text);
        for (name, pair) in
            parameters.0.iter().filter(|(name, _)| !["port", listener].contains(&name.as_str()))
        {
            let text = format!("the type `{LOAD_BALANCER_PROBE}` has no equivalent of `{name}`");
            self.report.no_equivalent(&pair.origin(), text);
        }
        true
    }
}
