//! Keeps the replica record for `ocf:linbit:drbd`, whose agent would promote a disconnected, stale replica.
//!
//! With `fencing resource-and-stonith`, a primary that loses a peer suspends its I/O and calls the `fence-peer`
//! handler. The handler asks this monitor, which responds once the cluster has committed a set without that peer.
//!
//! Every request for a set follows the same order: read the record's version, read DRBD's status, and request the set
//! on condition of that version. A fence always raises the version, so no set that was observed before it can be
//! committed after it.
//!
//! * [`status`] and [`settings`] parse the output of DRBD's tools, which [`utilities`] runs.
//! * [`assessment`] derives the in-sync set and the report from them.
//! * [`supervisor`] polls DRBD and changes the record.
//! * [`demotion`] refuses the demotion of a device that is in use.
//! * [`handlers`] are the commands that DRBD calls, and [`socket`] connects them to the supervisor.

mod assessment;
mod demotion;
pub mod handlers;
mod selinux;
mod settings;
mod socket;
mod status;
mod supervisor;
#[cfg(test)]
mod tests;
mod utilities;

pub(in crate::types) use socket::is_managed_primary;

use crate::kind::MonitorContext;
use resource_api::instance::as_text;
use resource_api::outcome::Role;
use resource_api::{CallVerdict, Failure, Instance, Outcome, Verb};
use std::sync::Arc;
use supervisor::Supervisor;
use tokio::task::JoinHandle;
use utilities::Utilities;

/// The supervision of one DRBD resource. It does not depend on health checks, because DRBD also needs its handler in
/// maintenance mode and while the file system is being unmounted.
pub(super) struct Drbd {
    supervisor: Arc<Supervisor>,
    task: JoinHandle<()>,
}

impl Drop for Drbd {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Drbd {
    /// `None` for any other agent, and without the parameter `drbd_resource`, which the agent reports.
    pub(super) fn for_instance(instance: &Instance, context: &Arc<MonitorContext>) -> Option<Self> {
        let parameter =
            |name: &str| instance.parameters.get(name).map(as_text).filter(|text| !text.is_empty());
        let resource =
            parameter("drbd_resource").filter(|_| instance.kind.as_str() == model::catalogue::DRBD_AGENT)?;
        let utilities = Utilities { resource, config_file: parameter("drbdconf") };
        let supervisor = Arc::new(Supervisor::new(instance.id.clone(), context.clone(), utilities));
        Some(Self { task: scheduling::spawn(supervisor.clone().run()), supervisor })
    }

    /// Runs a call of the agent.
    pub(super) async fn supervise_call(&self, verb: Verb, call: impl Future<Output = Outcome>) -> Outcome {
        let outcome = match verb {
            Verb::Promote => self.supervisor.promote(call).await.unwrap_or_else(|why| {
                Outcome::failed(Failure::Generic, format!("the DRBD resource cannot be promoted: {why}"))
            }),
            Verb::Demote => match self.supervisor.prepare_demotion().await {
                Ok(()) => call.await,
                Err(text) => Outcome { text, ..Outcome::new(CallVerdict::Running { role: Role::Primary }) },
            },
            Verb::Probe | Verb::LooksAlive | Verb::IsAlive => match call.await {
                outcome if outcome.is_success() => outcome,
                outcome => match self.supervisor.find_role_without_configuration().await {
                    Some(role) => Outcome::new(CallVerdict::Running { role }),
                    None => outcome,
                },
            },
            Verb::Terminate => match call.await {
                outcome if outcome.is_success() => outcome,
                outcome => match self.supervisor.take_down().await {
                    Some(text) => Outcome { text, ..outcome },
                    None => outcome,
                },
            },
            _ => call.await,
        };
        self.supervisor.note_call(verb);
        outcome
    }
}
