//! The parameters of the type `load-balancer-probe`, which exists since protocol 3.

use super::{ResourceSpec, Value};
use crate::catalogue::Feature;

impl ResourceSpec {
    /// Whether the resource has the type `load-balancer-probe`.
    pub fn is_load_balancer_probe(&self) -> bool {
        self.kind.has(Feature::LoadBalancerProbe)
    }

    /// The TCP port of a load balancer probe; `None` for other types.
    pub fn probe_port(&self) -> Option<u16> {
        match self.parameters.get("port") {
            Some(Value::Number(port)) if self.is_load_balancer_probe() => u16::try_from(*port).ok(),
            _ => None,
        }
    }
}
