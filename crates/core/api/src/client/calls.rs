//! The client's calls, one method per path.
//!
//! Every method may fail with any [`ClientError`].

use super::exchange::Ask;
use super::query::with_query;
use super::stream::EventStream;
use super::{Client, ClientError};
use crate::paths;
use crate::{
    ApplyAnswer, ApplyRequest, Attribute, BaselineDiff, BaselineDiffQuery, BaselineDraft, BaselineInstall,
    BaselineQuery, BaselineShown, BaselineSummary, BaselineWish, BundleInstall, BundleOffered, Changed,
    Components, ConsoleLink, CredentialMade, CredentialRequest, CredentialShown, EventQuery, Events, Export,
    GroupShown, InitAnswer, InitRequest, Intent, JoinCommand, JoinDone, MaintenanceRequest, MoveRequest,
    NodeProgram, NodeShown, PlanInputs, PlanInputsQuery, PlansMade, PlansQuery, Preview, QuorumForce,
    ResourceVerb, RestartRequest, RolloutRequest, RolloutShown, RolloutStarted, SessionShown, SignerRequest,
    SignerShown, Status, ThirdVoteRequest, ThirdVoteShown, TokenMade, TokenRequest, TokenShown, TypeShown,
    Types, Upgraded, Used,
};
use model::{CredentialName, GroupName, NodeName, TypeName};
use std::path::PathBuf;
use std::time::Duration;

/// Timeout for reads that a node serves from memory. These take milliseconds, so ten seconds without a
/// response indicate a frozen daemon, not a busy one.
const READ_MAX: Duration = Duration::from_secs(10);

/// Timeout for requests that are forwarded to the leader or to every node. A write without quorum is rejected
/// immediately and an election takes less than a second; the 30 s allow for failing disks.
const CLUSTER_MAX: Duration = Duration::from_secs(30);

/// Timeout for creating or joining a cluster. A join waits until the new node has the complete database and is
/// a voter, and the daemon aborts it after about a minute. This timeout covers a daemon that fails to do so.
const JOIN_MAX: Duration = Duration::from_secs(180);

/// Timeout for requests that run every agent on a node to read its metadata: hundreds, possibly under load.
const DESCRIBED_MAX: Duration = Duration::from_secs(120);

/// Upload timeout: enough for a bundle of the maximum size at 20 Mbit/s.
const BUNDLE_MAX: Duration = Duration::from_secs(3_600);

/// Timeout for every node to fetch the packages of a bundle.
const PROVIDED_MAX: Duration = Duration::from_secs(900);

impl Client {
    /// Returns the cluster status as seen by the responding node.
    pub async fn status(&self) -> Result<Status, ClientError> {
        self.ask(Ask::get(paths::STATUS, READ_MAX)).await
    }

    /// Returns the effect that a change would have, without making it.
    pub async fn preview(&self, intent: &Intent) -> Result<Preview, ClientError> {
        self.ask(Ask::get(with_query(paths::PREVIEW, intent), DESCRIBED_MAX)).await
    }

    /// Returns the state of the daemon binary on each node that reports it.
    pub async fn node_programs(&self) -> Result<Vec<NodeProgram>, ClientError> {
        self.ask(Ask::get(paths::UPGRADE, READ_MAX)).await
    }

    /// Shuts down a node's daemon gracefully and restarts it from the installed binary.
    pub async fn restart_node(&self, node: &str, request: &RestartRequest) -> Result<Changed, ClientError> {
        self.ask(Ask::post(format!("{}/{node}/restart", paths::NODES), request, CLUSTER_MAX)).await
    }

    /// Lists the attributes in the cluster database.
    pub async fn attributes(&self) -> Result<Vec<Attribute>, ClientError> {
        self.ask(Ask::get(paths::ATTRIBUTES, READ_MAX)).await
    }

    /// Sets or removes an attribute.
    pub async fn set_attribute(&self, attribute: &Attribute) -> Result<Changed, ClientError> {
        self.ask(Ask::post(paths::ATTRIBUTES, attribute, CLUSTER_MAX)).await
    }

    /// Makes every node send a test event to a notification recipient.
    pub async fn test_notification(&self, name: &model::HookName) -> Result<Changed, ClientError> {
        self.ask(Ask::act(format!("{}/notify/{name}/test", paths::V1), CLUSTER_MAX)).await
    }

    /// Lists the web console sessions.
    pub async fn sessions(&self) -> Result<Vec<SessionShown>, ClientError> {
        self.ask(Ask::get(paths::SESSIONS, CLUSTER_MAX)).await
    }

    /// Ends all web console sessions.
    pub async fn end_sessions(&self) -> Result<Changed, ClientError> {
        self.ask(Ask::delete(paths::SESSIONS, CLUSTER_MAX)).await
    }

    /// Creates a cluster on the responding node.
    pub async fn init(&self, request: &InitRequest) -> Result<InitAnswer, ClientError> {
        self.ask(Ask::post(paths::INIT, request, JOIN_MAX)).await
    }

    /// Joins the responding node to a cluster. Returns when the node is a full member.
    pub async fn join(&self, request: &JoinCommand) -> Result<JoinDone, ClientError> {
        self.ask(Ask::post(paths::JOIN, request, JOIN_MAX)).await
    }

    /// Returns the current or most recent rollout.
    pub async fn rollout(&self) -> Result<Option<RolloutShown>, ClientError> {
        self.ask(Ask::get(paths::ROLLOUT, READ_MAX)).await
    }

    /// Starts a rollout or, in a dry run, reports what it would do.
    pub async fn rollout_start(&self, request: &RolloutRequest) -> Result<RolloutStarted, ClientError> {
        self.ask(Ask::post(paths::ROLLOUT, request, CLUSTER_MAX)).await
    }

    /// Pauses, resumes or aborts the current rollout.
    pub async fn rollout_control(&self, verb: &str) -> Result<Changed, ClientError> {
        self.ask(Ask::post(format!("{}/{verb}", paths::ROLLOUT), &(), CLUSTER_MAX)).await
    }

    /// Uploads a bundle file to the responding node and returns the changes that it would make.
    pub async fn bundle_offer(&self, file: PathBuf) -> Result<BundleOffered, ClientError> {
        self.ask(Ask::send(paths::BUNDLES, file, BUNDLE_MAX)).await
    }

    /// Starts the rollout of a bundle that was uploaded to the responding node.
    pub async fn bundle_install(&self, request: &BundleInstall) -> Result<RolloutStarted, ClientError> {
        self.ask(Ask::post(paths::BUNDLES_INSTALL, request, PROVIDED_MAX)).await
    }

    /// Creates a sign-in link for the web console of the responding node.
    pub async fn console_link(&self) -> Result<ConsoleLink, ClientError> {
        self.ask(Ask::act(paths::CONSOLE, READ_MAX)).await
    }

    /// Creates a join token.
    pub async fn token_create(&self, request: &TokenRequest) -> Result<TokenMade, ClientError> {
        self.ask(Ask::post(paths::TOKENS, request, CLUSTER_MAX)).await
    }

    /// Lists the join tokens.
    pub async fn token_list(&self) -> Result<Vec<TokenShown>, ClientError> {
        self.ask(Ask::get(paths::TOKENS, READ_MAX)).await
    }

    /// Applies a cluster configuration or, in a dry run, reports what would change.
    pub async fn apply(&self, request: &ApplyRequest) -> Result<ApplyAnswer, ClientError> {
        self.ask(Ask::post(paths::APPLY, request, CLUSTER_MAX)).await
    }

    /// Returns the cluster configuration as it was applied.
    pub async fn export(&self) -> Result<Export, ClientError> {
        self.ask(Ask::get(paths::EXPORT, READ_MAX)).await
    }

    /// Lists the nodes.
    pub async fn nodes(&self) -> Result<Vec<NodeShown>, ClientError> {
        self.ask(Ask::get(paths::NODES, READ_MAX)).await
    }

    /// Returns the status of one node.
    pub async fn node(&self, name: &NodeName) -> Result<NodeShown, ClientError> {
        self.ask(Ask::get(format!("{}/{name}", paths::NODES), READ_MAX)).await
    }

    /// Removes a node from the cluster permanently.
    pub async fn evict(&self, name: &NodeName) -> Result<Changed, ClientError> {
        self.ask(Ask::act(format!("{}/{name}/evict", paths::NODES), CLUSTER_MAX)).await
    }

    /// Drains, pauses or resumes a node, or confirms that it is down.
    pub async fn node_act(&self, name: &NodeName, verb: &str) -> Result<Changed, ClientError> {
        self.ask(Ask::act(format!("{}/{name}/{verb}", paths::NODES), CLUSTER_MAX)).await
    }

    /// Drains a node, fences it, verifies its reboot and resumes it.
    pub async fn fence_node(
        &self,
        name: &NodeName,
        request: &crate::FenceRequest,
    ) -> Result<Changed, ClientError> {
        // The node enforces the timeout of each step. This one allows for the longest drain, fence and boot.
        let timeout = Duration::from_secs(2 * crate::FenceRequest::MAX_TIMEOUT_S);
        self.ask(Ask::post(format!("{}/{name}/fence", paths::NODES), request, timeout)).await
    }

    /// Lists the groups with their owners and resource states.
    pub async fn groups(&self) -> Result<Vec<GroupShown>, ClientError> {
        self.ask(Ask::get(paths::GROUPS, READ_MAX)).await
    }

    /// Sets the desired state of a group to online or offline.
    pub async fn group_want(&self, name: &GroupName, online: bool) -> Result<Changed, ClientError> {
        let verb = if online { "online" } else { "offline" };
        self.ask(Ask::act(format!("{}/{name}/{verb}", paths::GROUPS), CLUSTER_MAX)).await
    }

    /// Moves a group. The `text` of the response is the target node.
    pub async fn group_move(&self, name: &GroupName, request: &MoveRequest) -> Result<Changed, ClientError> {
        self.ask(Ask::post(format!("{}/{name}/move", paths::GROUPS), request, CLUSTER_MAX)).await
    }

    /// Turns maintenance mode on or off for a group or, if `group` is `None`, for the cluster.
    pub async fn maintenance(&self, group: Option<&GroupName>, on: bool) -> Result<Changed, ClientError> {
        let path = match group {
            Some(name) => format!("{}/{name}/maintenance", paths::GROUPS),
            None => paths::MAINTENANCE.to_owned(),
        };
        self.ask(Ask::post(path, &MaintenanceRequest { on }, CLUSTER_MAX)).await
    }

    /// Upgrades the cluster to the newest protocol version that every node supports.
    pub async fn upgrade(&self) -> Result<Upgraded, ClientError> {
        self.ask(Ask::act(paths::UPGRADE, CLUSTER_MAX)).await
    }

    /// Forces quorum: makes the responding node the only voter and drops the permanently lost nodes.
    pub async fn quorum_force(&self, request: &QuorumForce) -> Result<Changed, ClientError> {
        self.ask(Ask::post(paths::QUORUM_FORCE, request, JOIN_MAX * if request.fence { 10 } else { 1 })).await
    }

    /// Configures the tiebreaker.
    pub async fn third_vote_set(&self, request: &ThirdVoteRequest) -> Result<Changed, ClientError> {
        self.ask(Ask::post(paths::THIRD_VOTE, request, JOIN_MAX)).await
    }

    /// Returns the status of the tiebreaker, if one is configured.
    pub async fn third_vote(&self) -> Result<Option<ThirdVoteShown>, ClientError> {
        self.ask(Ask::get(paths::THIRD_VOTE, CLUSTER_MAX)).await
    }

    /// Removes the tiebreaker.
    pub async fn third_vote_clear(&self) -> Result<Changed, ClientError> {
        self.ask(Ask::delete(paths::THIRD_VOTE, CLUSTER_MAX)).await
    }

    /// Fails, clears or restarts a resource.
    pub async fn resource_act(
        &self,
        group: &str,
        resource: &str,
        verb: ResourceVerb,
    ) -> Result<Changed, ClientError> {
        self.ask(Ask::act(format!("{}/{group}/{resource}/{verb}", paths::RESOURCES), CLUSTER_MAX)).await
    }

    /// Returns the events of all responding nodes, oldest first.
    pub async fn events(&self, query: &EventQuery) -> Result<Events, ClientError> {
        self.ask(Ask::get(with_query(paths::EVENTS, query), CLUSTER_MAX)).await
    }

    /// Streams the past events that match `query`, followed by new events as they occur.
    pub async fn events_stream(&self, query: &EventQuery) -> Result<EventStream, ClientError> {
        let ask = Ask::stream(with_query(paths::EVENTS_STREAM, query), CLUSTER_MAX);
        Ok(EventStream::new(self.open(ask).await?))
    }

    /// Lists the resource types of all responding nodes, including their metadata if `described` is set.
    pub async fn types(&self, described: bool) -> Result<Types, ClientError> {
        self.ask(Ask::get(format!("{}?described={described}", paths::TYPES), DESCRIBED_MAX)).await
    }

    /// Returns one resource type, including its metadata.
    pub async fn resource_type(&self, name: &TypeName) -> Result<TypeShown, ClientError> {
        self.ask(Ask::get(format!("{}/{name}", paths::TYPES), CLUSTER_MAX)).await
    }

    /// Returns the current planner inputs, or those of an earlier plan.
    pub async fn plan_inputs(&self, query: &PlanInputsQuery) -> Result<PlanInputs, ClientError> {
        self.ask(Ask::get(with_query(paths::PLAN_INPUTS, query), CLUSTER_MAX)).await
    }

    /// Returns the plan history, oldest first.
    pub async fn plans(&self, query: &PlansQuery) -> Result<PlansMade, ClientError> {
        self.ask(Ask::get(with_query(paths::PLANS, query), CLUSTER_MAX)).await
    }

    /// Lists the components of all responding nodes. If `fresh` is set, the nodes rescan all files first.
    pub async fn components(&self, fresh: bool) -> Result<Components, ClientError> {
        self.ask(Ask::get(format!("{}?fresh={fresh}", paths::COMPONENTS), DESCRIBED_MAX)).await
    }

    /// Returns the baseline of the given generation; by default, the current one.
    pub async fn baseline(&self, query: &BaselineQuery) -> Result<BaselineShown, ClientError> {
        self.ask(Ask::get(with_query(paths::BASELINE, query), READ_MAX)).await
    }

    /// Reports the files that a running resource was observed to use.
    pub async fn components_used(&self, used: &Used) -> Result<Changed, ClientError> {
        self.ask(Ask::post(paths::COMPONENTS_USED, used, CLUSTER_MAX)).await
    }

    /// Lists the retained baselines, oldest first.
    pub async fn baseline_history(&self) -> Result<Vec<BaselineSummary>, ClientError> {
        self.ask(Ask::get(paths::BASELINE_HISTORY, READ_MAX)).await
    }

    /// Returns the differences between two baselines.
    pub async fn baseline_diff(&self, query: &BaselineDiffQuery) -> Result<BaselineDiff, ClientError> {
        self.ask(Ask::get(with_query(paths::BASELINE_DIFF, query), READ_MAX)).await
    }

    /// Creates an unsigned draft of a baseline.
    pub async fn baseline_draft(&self, request: &BaselineWish) -> Result<BaselineDraft, ClientError> {
        self.ask(Ask::post(paths::BASELINE_DRAFT, request, DESCRIBED_MAX)).await
    }

    /// Installs a baseline. Nodes are compared with it from then on.
    pub async fn baseline_install(&self, install: &BaselineInstall) -> Result<Changed, ClientError> {
        self.ask(Ask::post(paths::BASELINE, install, CLUSTER_MAX)).await
    }

    /// Lists the baseline signers.
    pub async fn signers(&self) -> Result<Vec<SignerShown>, ClientError> {
        self.ask(Ask::get(paths::SIGNERS, READ_MAX)).await
    }

    /// Enrols a baseline signer.
    pub async fn signer_add(&self, request: &SignerRequest) -> Result<Changed, ClientError> {
        self.ask(Ask::post(paths::SIGNERS, request, CLUSTER_MAX)).await
    }

    /// Removes a baseline signer.
    pub async fn signer_remove(&self, name: &str) -> Result<Changed, ClientError> {
        self.ask(Ask::delete(format!("{}/{name}", paths::SIGNERS), CLUSTER_MAX)).await
    }

    /// Creates a credential. Its secret appears only in this response.
    pub async fn credential_create(
        &self,
        request: &CredentialRequest,
    ) -> Result<CredentialMade, ClientError> {
        self.ask(Ask::post(paths::CREDENTIALS, request, CLUSTER_MAX)).await
    }

    /// Lists the credentials, without their secrets.
    pub async fn credential_list(&self) -> Result<Vec<CredentialShown>, ClientError> {
        self.ask(Ask::get(paths::CREDENTIALS, READ_MAX)).await
    }

    /// Revokes a credential.
    pub async fn credential_revoke(&self, name: &CredentialName) -> Result<Changed, ClientError> {
        self.ask(Ask::delete(format!("{}/{name}", paths::CREDENTIALS), CLUSTER_MAX)).await
    }
}
