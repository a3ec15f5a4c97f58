//! The resources that answer the health probes of load balancers.

use super::{ResourceSpec, Value};
use crate::catalogue::Layer;

impl ResourceSpec {
    /// Whether the resource answers the health probes of load balancers.
    pub fn is_load_balancer_probe(&self) -> bool {
        self.kind.facts().layer == Layer::Probe
    }

    /// The TCP port of a load balancer probe; `None` for other types.
    pub fn probe_port(&self) -> Option<u16> {
        match self.parameters.get(self.kind.facts().port?.parameter) {
            Some(Value::Number(port)) if self.is_load_balancer_probe() => u16::try_from(*port).ok(),
            _ => None,
        }
    }
}
