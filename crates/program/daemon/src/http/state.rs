//! The subsystems that the API exposes.

use axum::extract::{FromRef, State};
use monitor_supervisor::Monitors;
use node_data::PlanRecord;
use node_runtime::drills::Drills;
use node_runtime::enter::Bootstrap;
use node_runtime::files::GroupFiles;
use node_runtime::force::QuorumForcing;
use node_runtime::forecast::Forecaster;
use node_runtime::hello::Hellos;
use node_runtime::hooks::incidents::Notifier;
use node_runtime::leader_state::LeaderState;
use node_runtime::leases::Leases;
use node_runtime::manual_fence::FenceTests;
use node_runtime::member::LocalMember;
use node_runtime::outages::OutageHistory;
use node_runtime::planning::Planning;
use node_runtime::reachability::ReachabilityWatch;
use node_runtime::running::LocalResources;
use node_runtime::shutdown_progress::ShutdownProgress;
use node_runtime::status::StatusSources;
use node_runtime::subsystems::Subsystems;
use node_runtime::tiebreaker::Tiebreaker;
use node_runtime::types::TypeDirectory;
use std::sync::Arc;

impl ApiState {
    /// The state for a direct call of a handler.
    pub(crate) fn extract<H: FromRef<Self>>(&self) -> State<H> {
        State(H::from_ref(self))
    }
}

macro_rules! api_state {
    ($($name:ident: $handle:ty,)*) => {
        /// The state of the router. A handler that needs only one subsystem extracts its handle instead, as
        /// `State<Arc<LocalMember>>` does.
        #[derive(Clone)]
        pub struct ApiState {
            $(pub(crate) $name: Arc<$handle>,)*
        }

        impl ApiState {
            pub(crate) fn new(all: &Subsystems) -> Self {
                Self { $($name: all.$name.clone(),)* }
            }
        }

        $(impl FromRef<ApiState> for Arc<$handle> {
            fn from_ref(api: &ApiState) -> Self {
                api.$name.clone()
            }
        })*
    };
}

api_state! {
    node: LocalMember,
    leading: LeaderState,
    monitors: Monitors,
    plan_record: PlanRecord,
    shutdown: ShutdownProgress,
    hellos: Hellos,
    bootstrap: Bootstrap,
    tiebreaker: Tiebreaker,
    forcing: QuorumForcing,
    type_directory: TypeDirectory,
    reachability: ReachabilityWatch,
    running: LocalResources,
    leases: Leases,
    planning: Planning,
    forecaster: Forecaster,
    drills: Drills,
    files: GroupFiles,
    outages: OutageHistory,
    overview: StatusSources,
    fence_tests: FenceTests,
    notifier: Notifier,
}

/// Declares a part of [`ApiState`] for work that outlives a request. It can be taken from each of the listed states.
macro_rules! partial_state {
    ($(#[$doc:meta])* $vis:vis $state:ident from $($whole:ty),+ => $fields:tt) => {
        partial_state!(@declare $(#[$doc])* $vis $state $fields);
        $(partial_state!(@from $state, $whole, $fields);)+
    };
    (@declare $(#[$doc:meta])* $vis:vis $state:ident { $($name:ident: $handle:ty,)* }) => {
        $(#[$doc])*
        #[derive(Clone)]
        $vis struct $state {
            $(pub(crate) $name: Arc<$handle>,)*
        }

        impl FromRef<ApiState> for $state {
            fn from_ref(api: &ApiState) -> Self {
                api.into()
            }
        }
    };
    (@from $state:ident, $whole:ty, { $($name:ident: $handle:ty,)* }) => {
        impl From<&$whole> for $state {
            fn from(whole: &$whole) -> Self {
                Self { $($name: whole.$name.clone(),)* }
            }
        }
    };
}

partial_state! {
    /// Gathers the planner's input.
    pub(crate) PlanSources from ApiState, ConfigState, WatchedState => {
        node: LocalMember,
        forecaster: Forecaster,
    }
}

partial_state! {
    /// Validates and applies a cluster configuration, and follows its progress.
    pub ConfigState from ApiState => {
        node: LocalMember,
        forecaster: Forecaster,
        leading: LeaderState,
        planning: Planning,
        type_directory: TypeDirectory,
        monitors: Monitors,
        running: LocalResources,
        drills: Drills,
    }
}

partial_state! {
    /// Provides the data of the console's pages.
    pub(crate) WatchedState from ApiState => {
        node: LocalMember,
        forecaster: Forecaster,
        outages: OutageHistory,
        overview: StatusSources,
    }
}
