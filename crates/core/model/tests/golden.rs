//! Compatibility tests for stored types, with one file per type and version in `golden/`.
//!
//! Each file contains values of one type, with every variant at least once, as this version writes them. The test reads
//! the values, compares them, and writes them back byte for byte. `UPDATE_GOLDEN=1` regenerates the files, which is
//! appropriate for a new type or a new *optional* field. Any other change to an existing line means that older software
//! can no longer read the output: raise the version, keep the old file (it must stay readable), and record the change
//! in CHANGELOG.md.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]
#![allow(clippy::disallowed_methods, reason = "the tests read golden files")]

mod formats;
mod samples;

use model::Incarnation;
use model::stored::{DOCUMENT_VERSION, HEARTBEAT_BODY_LEN, Heartbeat, JoinToken, Versioned};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::path::PathBuf;

fn golden_dir() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden")
}

/// Asserts that the golden file `name` has the expected contents, and returns them.
fn assert_golden(name: &str, current: &str) -> String {
    test_support::golden::assert_current(golden_dir().join(name), current);
    current.to_owned()
}

/// Checks the samples of one type against its golden file.
fn check_samples<T: Serialize + DeserializeOwned + PartialEq + Debug + Clone>(name: &str, samples: &[T]) {
    let documents: Vec<Versioned<T>> =
        samples.iter().map(|body| Versioned { version: DOCUMENT_VERSION, body: body.clone() }).collect();
    let mut text = serde_json::to_string_pretty(&documents).unwrap();
    text.push('\n');
    let file = assert_golden(&format!("{name}.v{DOCUMENT_VERSION}.json"), &text);

    let read: Vec<Versioned<T>> = serde_json::from_str(&file).unwrap();
    assert_eq!(read, documents, "{name}");
    for body in samples {
        assert_eq!(&Versioned::<T>::decode(&Versioned::encode(body)).unwrap(), body, "{name}");
        // Unknown fields must be ignored.
        let mut json = serde_json::to_value(body).unwrap();
        if let Some(fields) = json.as_object_mut().filter(|_| is_struct::<T>()) {
            fields.insert("from_the_future".to_owned(), Value::from(1));
            assert_eq!(&serde_json::from_value::<T>(json).unwrap(), body, "{name}");
        }
    }
    for version in (1..=DOCUMENT_VERSION).filter(|version| *version != DOCUMENT_VERSION) {
        let older = std::fs::read_to_string(golden_dir().join(format!("{name}.v{version}.json")));
        // A type introduced after that version has no file.
        if let Ok(older) = older {
            serde_json::from_str::<Vec<Versioned<T>>>(&older).unwrap();
        }
    }
}

/// Whether `T` is a struct. An enum is serialized under its variant name, so no field can be added beside it.
fn is_struct<T>() -> bool {
    let name = std::any::type_name::<T>();
    ![
        "Actor",
        "Command",
        "Outcome",
        "Rejection",
        "CredentialKind",
        "HelloAnswer",
        "GroupChange",
        "MigrationResult",
        "FencingChange",
        "ReplicaChange",
        "ReservationChange",
        "BaselineOrigin",
        "GuardDeed",
        "RolloutPurpose",
        "RolloutState",
        "RolloutChange",
        "Content",
        "DeltaPart",
        "ImageRecord",
        "RuntimeNames",
    ]
    .iter()
    .any(|e| name.ends_with(e))
}

macro_rules! types {
    ($($name:ident)*) => {
        /// The types that have a golden file.
        const TYPES: &[&str] = &[$(stringify!($name)),*];

        #[test]
        fn every_stored_type_is_read_and_written_back_byte_for_byte() {
            $( check_samples(&to_kebab_case(stringify!($name)), &<model::stored::$name as samples::Samples>::samples()); )*
        }
    };
}

types! {
    Proposal Actor Command NewNode Outcome Rejection
    EventRecord
    Identity MemberHint
    JoinRequest JoinAnswer Hello HelloAnswer WitnessBriefing
    LeaseRequest LeaseGrant
    ClusterState ClusterRecord NodeRecord EvictedRecord TokenRecord Role CredentialKind CredentialRecord
    TypeProblem VotePlace
    ConfigVersion DeltaPart
    SecretRecord
    KeyRotation RotationProgress RotationStage NewKeys NewSigningKey SharedKeys
    FileRecord FileVersion FileContents FileSet CertificateValidity NodeFiles
    FencingRecord BootRecord FenceDeviceRecord FenceDeviceCheck FencingChange
    GroupRecord OwnershipRecord OwnershipStage NeedRecord NewOwner FailureRecord FormerResource Withdrawal NodeIntent NodeCapabilities GateKind WatchdogRecord
    GateHole StorageReach ImageRecord StartedImage
    Backup RestoreRecord
    RestartGrace
    RuntimeNames RuntimeGroup RemovedData
    ReplicaRecord DataIdentity LogPosition Lineage ReplicaRequest ReplicaChange ReplicationReport ReplicationState
    SourceState
    Reservations ReservationRecord FormerDiskOwner ReservationChange
    GroupChange
    MigrationRecord MigrationStage MigrationResult FailedMigration
    Baseline BaselineOrigin Component Content PackageVersion PackageScheme SymbolSet KnownContent Floor OrderRule
    Waiver Subject SignedBaseline BaselineSignature SignerRecord
    OsUpdate OsUpdateAttempt RebootPolicy
    RolloutRecord RolloutPurpose BundledPackage RolloutTurn RolloutStage RolloutFailure RolloutState RolloutChange
    RolloutControl FileBefore RolloutJournal
    Bundle BundledFile BundledArchive SignedBundle
    GuardPolicy GuardNote GuardDeed Permit Permits
    ReadinessRecord ReadinessVerdict ReadinessDegree FindingRecord NodeInventory NodeSubject
    ProtocolRange SoftwareVersion
}

fn to_kebab_case(name: &str) -> String {
    let mut out = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !out.is_empty() {
            out.push('-');
        }
        out.push(c.to_ascii_lowercase());
    }
    out
}

/// The commands that version 0.1.0 can read. Any other command would halt its database.
const FIRST_COMMANDS: [&str; 30] = [
    "form",
    "configure",
    "create-token",
    "admit",
    "confirm",
    "update-node",
    "report-types",
    "evict",
    "create-credential",
    "revoke-credential",
    "own",
    "release",
    "revoke",
    "set-primary",
    "record-failure",
    "clear-failures",
    "set-node-intent",
    "set-group",
    "set-maintenance",
    "report-means",
    "confirm-down",
    "settle-profile",
    "add-signer",
    "install-baseline",
    "remove-signer",
    "report-readiness",
    "start-rollout",
    "record-use",
    "advance-rollout",
    "control-rollout",
];

#[test]
fn new_commands_declare_their_protocol_version() {
    for command in <model::stored::Command as samples::Samples>::samples() {
        let json = serde_json::to_value(&command).unwrap();
        let name = json.as_object().and_then(|fields| fields.keys().next()).unwrap().clone();
        // Version 0.1.0 would drop this field and admit a data node with the token.
        let has_new_field = json.pointer("/create-token/witness").is_some();
        let is_of_os_update = |change| json.pointer(&format!("/advance-rollout/change/{change}")).is_some();
        let has_new_field =
            has_new_field || ["confirm", "postpone", "finish-os-update"].into_iter().any(is_of_os_update);
        let is_first = FIRST_COMMANDS.contains(&name.as_str()) && !has_new_field;
        assert_eq!(command.since_version() == 1, is_first, "{name}");
    }
}

#[test]
fn replica_commands_and_records_round_trip() {
    let commands = samples::replication::commands();
    assert!(commands.iter().all(|command| command.since_version() == 3));
    check_samples("replica-commands", &commands);
    let restart = model::stored::Command::RestartInstances { group: "db".parse().unwrap() };
    assert_eq!(restart.since_version(), 4);
    check_samples("restart-commands", &[restart]);
    check_samples("cluster-state-with-replicas", &[samples::replication::cluster_state()]);
}

#[test]
fn command_for_failed_starts_matches_golden_file() {
    let (group, resource) = ("web".parse().unwrap(), "site".parse().unwrap());
    let (node, until) = (model::NodeId(2), model::Timestamp::from_unix_ms(1_800_000_000_000));
    let clear = model::stored::Command::ClearFailedStarts { group, resource, node, until };
    assert_eq!(clear.since_version(), 5);
    check_samples("failed-start-commands", &[clear]);
}

#[test]
fn withdrawal_and_its_command_match_golden_files() {
    let (node, as_of) = (model::NodeId(2), model::Revision(7));
    let confirm = model::stored::Command::ConfirmWithdrawals { node, as_of };
    assert_eq!(confirm.since_version(), 5);
    check_samples("withdrawal-commands", &[confirm]);
    let withdrawal = <model::stored::Withdrawal as samples::Samples>::samples().remove(0);
    let withdrawals = [("web".parse().unwrap(), withdrawal)].into();
    check_samples(
        "cluster-state-with-withdrawals",
        &[model::stored::ClusterState { withdrawals, ..Default::default() }],
    );
}

#[test]
fn file_commands_and_records_round_trip() {
    let commands = samples::files::commands();
    assert!(commands.iter().all(|command| command.since_version() == 4));
    check_samples("file-commands", &commands);
    check_samples("file-rejections", &samples::files::rejections());
    check_samples("cluster-state-with-files", &[samples::files::cluster_state()]);
}

#[test]
fn rotation_commands_and_records_round_trip() {
    let commands = samples::rotation::commands();
    assert!(commands.iter().all(|command| command.since_version() == 4));
    check_samples("rotation-commands", &commands);
    check_samples("documents-with-rotation", &[samples::rotation::documents()]);
}

#[test]
fn records_of_edits_round_trip() {
    check_samples("cluster-state-with-edits", &[samples::continuity::cluster_state()]);
}

#[test]
fn reservation_commands_round_trip() {
    let commands = samples::reservations::commands();
    assert!(commands.iter().all(|command| command.since_version() == 3));
    check_samples("reservation-commands", &commands);
}

#[test]
fn cluster_stop_round_trips() {
    let command = model::stored::Command::SetStopped { stopped: true };
    assert_eq!(command.since_version(), 3);
    check_samples("cluster-stop-command", &[command]);
}

#[test]
fn restore_commands_round_trip() {
    let commands = samples::backups::commands();
    assert!(commands.iter().all(|command| command.since_version() == 3));
    check_samples("restore-commands", &commands);
}

/// `incarnations.json` lists the incarnations that have used a data directory.
#[test]
fn incarnation_list_round_trips() {
    check_samples("incarnations", &[vec![Incarnation([1; 8]), Incarnation([2; 8])]]);
}

#[test]
fn secrets_and_their_references_round_trip() {
    use model::stored::{ClusterState, Command, Rejection};
    let reference = serde_json::json!({"secret": "db", "prefix": "a", "suffix": "b"});
    let parameters = serde_json::json!({"password": reference, "environment": ["A=b", reference]});
    let webhook = serde_json::json!({"url": reference, "format": "pagerduty", "headers": {"A": "b"},
        "routing_key": {"secret": "db"}, "proxy": "http://a"});
    let spec = serde_json::json!({
        "groups": [{"name": "a", "resources": [
            {"name": "b", "type": "dummy", "exclusive": "none", "parameters": parameters}]}],
        "notify": [{"name": "ops", "channel": {"extended-webhook": webhook}, "events": [], "groups": []}],
    });
    let name = || "db".parse::<model::SecretName>().unwrap();
    let secrets = [(name(), <model::stored::SecretRecord as samples::Samples>::samples().remove(0))];
    let (spec, secrets) =
        (serde_json::from_value(spec).unwrap(), model::stored::Secrets::from(secrets).into());
    let state = ClusterState { spec, secrets, ..ClusterState::default() };
    assert_eq!(state.spec.secret_users()[&name()].len(), 2);
    let commands =
        [Some(model::Secret::new("hunter2")), None].map(|value| Command::SetSecret { name: name(), value });
    let rejections = [
        Rejection::UnknownSecret { name: name() },
        Rejection::SecretInUse { name: name(), user: "notify ops".into() },
    ];
    #[derive(Debug, Clone, PartialEq, Serialize, serde::Deserialize)]
    struct Sample {
        state: ClusterState,
        commands: [Command; 2],
        rejections: [Rejection; 2],
    }
    check_samples("secrets", &[Sample { state, commands, rejections }]);
}

#[test]
fn hooks_round_trip() {
    use model::desired::{Channel, CheckSpec, ClusterSpec, NotifySpec};
    let (name, command) = (|| "ops".parse().unwrap(), || vec!["/bin/true".to_owned()]);
    let channels = [
        Channel::Command(command()),
        Channel::Mail(vec!["root".into()]),
        Channel::Webhook("http://a".into()),
    ];
    let groups = || vec!["web".parse().unwrap()];
    let notify = channels.map(|channel| NotifySpec {
        name: name(),
        channel,
        level: Some("error".into()),
        events: vec![1135],
        groups: groups(),
    });
    let checks = vec![CheckSpec {
        name: name(),
        command: command(),
        builtin: None,
        user: None,
        nodes: Vec::new(),
        interval_ms: 5_000,
        timeout_ms: 10_000,
        fall: 2,
        rise: 3,
    }];
    check_samples("hooks", &[ClusterSpec { notify: notify.into(), checks, ..ClusterSpec::default() }]);
}

#[test]
fn group_hooks_and_builtin_checks_are_stable() {
    use model::desired::{
        BuiltinCheck, CheckSpec, ClusterSpec, GroupHook, GroupPolicy, GroupSpec, HookState,
    };
    let (user, nodes) = (Some("nobody".to_owned()), vec!["n1".parse::<model::NodeName>().unwrap()]);
    let check = |builtin| CheckSpec {
        name: "alive".parse().unwrap(),
        command: Vec::new(),
        builtin: Some(builtin),
        user: user.clone(),
        nodes: nodes.clone(),
        interval_ms: 1_000,
        timeout_ms: 10_000,
        fall: 1,
        rise: 1,
    };
    let checks = [BuiltinCheck::Interface("eth0".into()), BuiltinCheck::Process("haproxy".into())].map(check);
    let (on, command) = (HookState::ALL.into(), vec!["/bin/true".to_owned()]);
    let hooks = vec![GroupHook { on, command, user, nodes, timeout_ms: 30_000 }];
    let groups = vec![GroupSpec {
        name: "web".parse().unwrap(),
        description: None,
        preferred_owners: Vec::new(),
        possible_owners: Vec::new(),
        anti_affinity: Vec::new(),
        failback: model::desired::Failback::Immediate,
        policy: GroupPolicy { failback_delay_ms: Some(300_000), hooks, ..GroupPolicy::default() },
        resources: Vec::new(),
    }];
    check_samples("group_hooks", &[ClusterSpec { groups, checks: checks.into(), ..ClusterSpec::default() }]);
}

#[test]
fn heartbeat_layout_is_stable() {
    let hex: String = samples::heartbeat().encode().iter().map(|byte| format!("{byte:02x}")).collect();
    let file = assert_golden("heartbeat.v1.hex", &format!("{hex}\n"));
    let bytes: Vec<u8> = file
        .trim()
        .as_bytes()
        .chunks(2)
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect();
    assert_eq!(bytes.len(), HEARTBEAT_BODY_LEN);
    assert_eq!(Heartbeat::decode(&bytes).unwrap(), samples::heartbeat());
}

#[test]
fn join_token_format_is_stable() {
    let file = assert_golden("join-token.v1.txt", &format!("{}\n", samples::join_token()));
    assert_eq!(file.parse::<JoinToken>().unwrap(), samples::join_token());
}

#[test]
fn every_stored_type_has_golden_file() {
    let source = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src/stored");
    let mut found = BTreeSet::new();
    for file in std::fs::read_dir(source).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        let mut serializable = false;
        for line in text.lines().map(str::trim) {
            if line.starts_with("#[derive(") {
                serializable = line.contains("Serialize");
            } else if let Some(rest) =
                line.strip_prefix("pub struct ").or_else(|| line.strip_prefix("pub enum "))
            {
                if serializable {
                    found.insert(rest.split(|c: char| !c.is_alphanumeric()).next().unwrap().to_owned());
                }
                serializable = false;
            }
        }
    }
    // The envelope is covered by every file.
    found.remove("Versioned");
    let known: BTreeSet<String> = TYPES.iter().map(|name| (*name).to_owned()).collect();
    assert_eq!(found, known, "add the type to `types!` above, and provide samples for it");
}
