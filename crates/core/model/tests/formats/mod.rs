//! The golden test of the configuration and value types, which are stored and sent as parts of the types in `stored`.

use model::desired::*;
use model::{AbsolutePath, Endpoint, Network, Secret, Timestamp};

test_support::golden::formats!(
    "desired": ClusterSpec, Endpoint, Network, AbsolutePath, NodeSpec, TypeSpec, GroupSpec, Failback,
    ResourceSpec, ResourcePolicy, OnFail, Exclusive, Value, GroupHook, HookState, NotifySpec, Channel,
    WebhookSpec, WebhookFormat, CheckSpec, BuiltinCheck, InitialAttribute, AnyOf<Target>, Target, GroupPolicy,
    SeparationScope, FailureLimit, MultipleActivePolicy, Clones, Profile, WhenNoneReady, StallPolicy, Rule,
    Effect, Condition, TimeWindow, Day, Date, SecretReference, TextOrSecret, Secret, Timestamp, FormerName,
    DrillPolicy, WithoutQuorum,
    FileScope, OnPublish,
);
