//! The periodic maintenance of a server that accepts connections, and the state that it needs between its runs.

use super::control_data::ControlData;
use super::logical_slots::LogicalSlots;
use super::operation::{OperationResult, failed};
use super::physical_slots::PhysicalSlots;
use super::primary::Primary;
use super::probe::ServiceProbe;
use super::risks::{self, Risks};
use super::rollout::Rollout;
use super::server::Server;
use super::{archive, commits, preflight, roles, slots, source, standby, tls};
use crate::types::record_channel::RecordChannel;
use replica_supervision::{Duty, Findings, SourceSighting, StandbyDuty};
use resource_api::replication::ReplicationView;
use std::time::Duration;

/// The longest time for which its role's upkeep keeps a primary from maintaining the in-sync set.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(6);

/// The parts of an instance that are maintained.
#[derive(Debug, Default)]
pub(super) struct Upkeep {
    pub(super) rollout: Rollout,
    pub(super) primary: Primary,
    pub(super) logical_slots: LogicalSlots,
    /// The replication password has changed, and sessions that were opened with the previous one may remain.
    pub(super) has_outdated_sessions: bool,
    physical_slots: PhysicalSlots,
    risks: Risks,
    /// The replay offset at which the outside primary was found to be stopped.
    source_stopped_at: Option<u64>,
}

impl Upkeep {
    /// Forgets what was known about the previous server process and its data.
    pub(super) fn forget_server(&mut self) {
        self.primary = Primary::default();
        self.logical_slots.forget_server();
        self.physical_slots = PhysicalSlots::default();
        self.source_stopped_at = None;
    }

    /// Runs every part, also after a problem of an earlier one.
    pub(super) async fn maintain_server(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
        channel: &RecordChannel,
        probe: &ServiceProbe,
        duty: &Duty,
    ) -> Findings {
        let lack_of_space = preflight::check_free_space(&server.host).await.err().map(|full| full.text);
        let mut findings = Findings { lack_of_space, ..Findings::default() };
        let listed = probe.list_databases(server).await;
        let announced = tls::announce_tls(server).await;
        let maintained = match duty {
            Duty::Primary { durable_offset } => {
                let upkeep = self.maintain_primary(server, view, channel, *durable_offset, &mut findings);
                let result = tokio::time::timeout(PRIMARY_TIMEOUT, upkeep).await;
                result.unwrap_or_else(|_| Err(failed("the disk or the server responds slowly")))
            }
            Duty::Standby(own) => self.maintain_standby(server, view, own, &mut findings).await,
        };
        // After the primary's upkeep, which sets the password.
        let ended = self.end_outdated_sessions(server, view).await;
        let rolled_out =
            self.rollout.roll_out_settings(server, view, duty).await.map(|it| findings.restart = it);
        let other_rules = self.risks.compare_access_rules(server, view);
        findings.has_other_access_rules = other_rules.is_some();
        let scanned = self.risks.find_unreadable_file(server).await.map(|unreadable| {
            findings.risk =
                self.rollout.hba_error.clone().or(findings.risk.take()).or(other_rules).or(unreadable);
        });
        let results = [maintained, ended, announced, rolled_out, listed, scanned];
        findings.problem = results.into_iter().find_map(Result::err).map(|failure| failure.text);
        findings.logical_slots.clone_from(&self.logical_slots.names);
        findings
    }

    async fn end_outdated_sessions(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
    ) -> OperationResult<()> {
        if self.has_outdated_sessions {
            roles::end_outdated_sessions(server, view).await?;
            self.has_outdated_sessions = false;
        }
        Ok(())
    }

    async fn maintain_primary(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
        channel: &RecordChannel,
        durable_offset: Option<u64>,
        findings: &mut Findings,
    ) -> OperationResult<()> {
        let results = [
            self.primary
                .maintain_server(server, view, channel, &mut self.logical_slots, durable_offset)
                .await,
            self.physical_slots.announce_slots(server, view.record.epoch).await,
            risks::find_unsafe_subscription(server).await.map(|risk| findings.risk = risk),
        ];
        results.into_iter().collect()
    }

    /// Maintains the slots and the settings of the role, and undoes overrides.
    async fn maintain_standby(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
        own: &StandbyDuty,
        findings: &mut Findings,
    ) -> OperationResult<()> {
        slots::drop_replica_slots(server).await?;
        commits::reset_overrides(server, &mut false).await?;
        self.logical_slots.follow_logical_slots(server, view, own.is_streaming).await?;
        let settings =
            standby::standby_settings(server, view, own.upstream.as_ref(), self.logical_slots.is_copying);
        if settings.write(&server.host)? {
            server.reload_server();
        }
        let raised = &self.rollout.started.options.raised_limits;
        if !raised.is_empty() && own.is_verified {
            let needed = ControlData::read(&server.host).await?.limits;
            findings.has_needless_limits = !raised.iter().all(|limit| needed.contains(limit));
        }
        let Some(replayed) = own.replayed else { return Ok(()) };
        if let Some(source) = server.outside_source(view).cloned() {
            slots::retain_wal_from(server, replayed).await?;
            source.write_password(&server.host)?;
            let was_stopped = self.source_stopped_at.take() == Some(replayed);
            if !own.is_streaming {
                let examined = source::examine_source(server, &source, was_stopped).await;
                findings.source =
                    Some(examined.as_ref().map_or_else(|(it, _)| *it, |()| SourceSighting::Stopped));
                examined.map_err(|(_, problem)| failed(problem))?;
                self.source_stopped_at = Some(replayed);
            }
        } else if own.is_streaming {
            // Until a former primary streams, it may need its WAL for a rewind.
            let archived = archive::follow_archive(server, view).await?;
            slots::retain_wal_from(server, archived.min(replayed)).await?;
            self.physical_slots.follow_slots(server, view, replayed).await?;
        }
        Ok(())
    }
}
