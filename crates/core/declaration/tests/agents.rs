//! Validation of agent and plug-in parameters against their metadata, including error locations.

use declaration::{Severity, TypeDescriptions, check_agents, check_agents_offline, parse};
use resource_api::{Kind, Parameter, TypeDescription, Verb};
use std::collections::BTreeMap;

const FILE: &str = "\
[cluster]
name = \"shop\"
[[group]]
name = \"web\"
[[group.resource]]
name = \"vip\"
type = \"ocf:heartbeat:IPaddr2\"
[group.resource.parameters]
ip = \"10.99.0.101\"
cidr_netmsk = \"24\"
arp_count = \"many\"
[[group.resource]]
name = \"unit\"
type = \"systemd:nginx.service\"
";

fn metadata_for(kind: &str, parameters: &[(&str, Kind, bool)]) -> TypeDescriptions {
    let parameter = |(name, kind, required): &(&str, Kind, bool)| Parameter {
        name: (*name).to_owned(),
        kind: kind.clone(),
        required: *required,
        default: None,
        unique: false,
        reloadable: false,
        summary: String::new(),
        replaced_by: None,
    };
    let description = TypeDescription {
        name: kind.to_owned(),
        version: String::new(),
        summary: String::new(),
        description: String::new(),
        parameters: parameters.iter().map(parameter).collect(),
        verbs: BTreeMap::new(),
        promotable: false,
        unanswered: Vec::new(),
    };
    BTreeMap::from([(kind.parse().expect("a name"), Ok(description))])
}

fn ipaddr2_metadata() -> TypeDescriptions {
    let parameters =
        [("ip", Kind::Text, true), ("cidr_netmask", Kind::Text, false), ("arp_count", Kind::Number, false)];
    metadata_for("ocf:heartbeat:IPaddr2", &parameters)
}

#[test]
fn invalid_parameters_are_reported_with_location_and_suggestion() {
    let found = check_agents(&parse(FILE).unwrap(), &ipaddr2_metadata());
    let actual: Vec<_> = found
        .iter()
        .map(|finding| {
            (finding.line, finding.column, finding.message.as_str(), finding.suggestion.as_deref())
        })
        .collect();
    let expected = [
        (
            10,
            1,
            "unknown parameter `cidr_netmsk` in resource `vip` (type `ocf:heartbeat:IPaddr2`)",
            Some("cidr_netmask"),
        ),
        (11, 13, "`arp_count` of resource `vip` must be an integer, not `many`", None),
    ];
    assert_eq!(actual, expected);
    assert!(found.iter().all(|finding| finding.severity == Severity::Error));
}

#[test]
fn missing_parameter_is_reported_at_type() {
    let found =
        check_agents(&parse(&FILE.replace("ip = \"10", "arp_count2 = \"10")).unwrap(), &ipaddr2_metadata());
    let missing = found.iter().find(|finding| finding.message.contains("is missing")).unwrap();
    assert_eq!((missing.line, missing.column), (7, 8));
    assert!(missing.message.ends_with("the required parameter `ip`"), "{}", missing.message);
}

#[test]
fn agent_that_needs_pacemaker_tools_is_rejected() {
    let mut metadata =
        metadata_for("ocf:heartbeat:IPaddr2", &[("ip", Kind::Text, true), ("arp_count", Kind::Text, false)]);
    for description in metadata.values_mut().flatten() {
        description.unanswered = vec!["crm_simulate".to_owned(), "crm_mon -d".to_owned()];
    }
    let found = check_agents(&parse(&FILE.replace("cidr_netmsk = 24\n", "")).unwrap(), &metadata);
    let refused = found.iter().find(|finding| finding.message.contains("cannot run under")).unwrap();
    assert_eq!((refused.severity, refused.line, refused.column), (Severity::Error, 7, 8));
    assert!(refused.message.contains("calls `crm_simulate`, `crm_mon -d`, which"), "{}", refused.message);
}

#[test]
fn uninstalled_agent_is_warning_and_unit_is_not() {
    let parsed = parse(FILE).unwrap();
    let requested: Vec<_> =
        parsed.types_to_describe().into_iter().map(|(kind, library)| (kind.as_str(), library)).collect();
    assert_eq!(requested, [("ocf:heartbeat:IPaddr2", None)]);
    let not_installed =
        BTreeMap::from([("ocf:heartbeat:IPaddr2".parse().unwrap(), Err("nobody".to_owned()))]);
    let found = check_agents(&parsed, &not_installed);
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!((found[0].severity, found[0].line), (Severity::Warning, 7));
    assert!(found[0].message.contains("stored without validation"));
}

const PLUGIN: &str = "\
[cluster]
name = \"shop\"
[[type]]
name = \"vendor-disk\"
library = \"/usr/lib/vendor/vendor_disk.so\"
[[group]]
name = \"db\"
[[group.resource]]
name = \"disk\"
type = \"vendor-disk\"
[group.resource.parameters]
devise = \"/dev/sdb\"
";

#[test]
fn plug_in_parameters_are_checked_like_those_of_agents() {
    let parsed = parse(PLUGIN).unwrap();
    let requested: Vec<_> =
        parsed.types_to_describe().into_iter().map(|(kind, library)| (kind.as_str(), library)).collect();
    assert_eq!(requested, [("vendor-disk", Some(&"/usr/lib/vendor/vendor_disk.so".parse().unwrap()))]);
    let found = check_agents(&parsed, &metadata_for("vendor-disk", &[("device", Kind::Text, true)]));
    let actual: Vec<_> = found
        .iter()
        .map(|finding| (finding.line, finding.message.as_str(), finding.suggestion.as_deref()))
        .collect();
    let expected = [
        (10, "resource `disk` (type `vendor-disk`) is missing the required parameter `device`", None),
        (12, "unknown parameter `devise` in resource `disk` (type `vendor-disk`)", Some("device")),
    ];
    assert_eq!(actual, expected);
}

#[test]
fn unloadable_type_warns_only_at_its_registration() {
    let not_installed =
        BTreeMap::from([("vendor-disk".parse().unwrap(), Err("n1: no libvendor.so".to_owned()))]);
    let found = check_agents(&parse(PLUGIN).unwrap(), &not_installed);
    let [finding] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!((finding.severity, finding.line, finding.column), (Severity::Warning, 4, 8));
    assert!(finding.message.ends_with("without validation: n1: no libvendor.so"), "{}", finding.message);
}

/// Builds a file with one group and one resource of type `kind`, plus extra resource keys and clone keys.
fn file_with_type(kind: &str, resource: &str, clones: &str) -> String {
    format!(
        "[cluster]\nname = \"shop\"\n[[group]]\nname = \"g\"\n[[group.resource]]\nname = \"r\"\n\
         type = \"{kind}\"\n{resource}\n[group.clones]\n{clones}\n"
    )
}

#[test]
fn live_migration_requires_agent_support() {
    let kind = "ocf:heartbeat:VirtualDomain";
    let text = file_with_type(kind, "live_migration = true", "").replace("[group.clones]\n", "");
    let parsed = parse(&text).unwrap();
    let mut metadata = metadata_for(kind, &[]);
    let found = check_agents(&parsed, &metadata);
    let [finding] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!((finding.severity, finding.line), (Severity::Error, 8));
    assert!(
        finding.message.ends_with("`ocf:heartbeat:VirtualDomain` does not support it"),
        "{}",
        finding.message
    );
    for description in metadata.values_mut().flatten() {
        description.verbs.extend([(Verb::MigrateTo, None), (Verb::MigrateFrom, None)]);
    }
    assert_eq!(check_agents(&parsed, &metadata), []);
}

#[test]
fn primaries_require_promotable_resource() {
    let kind = "ocf:heartbeat:pgsql";
    let parsed = parse(&file_with_type(kind, "", "primaries = 1")).unwrap();
    let mut metadata = metadata_for(kind, &[]);
    let found = check_agents(&parsed, &metadata);
    let [finding] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!((finding.severity, finding.line, finding.column), (Severity::Error, 10, 13));
    assert!(finding.message.contains("no promotable resource"), "{}", finding.message);
    metadata.values_mut().flatten().for_each(|description| description.promotable = true);
    assert_eq!(check_agents(&parsed, &metadata), []);
    assert_eq!(check_agents(&parsed, &TypeDescriptions::new()), [], "no metadata is available");
    let builtin = parse(&file_with_type("dummy", "", "primaries = 1")).unwrap();
    assert_eq!(check_agents_offline(&builtin), [], "offline planning accepts any type");
    assert_eq!(check_agents(&builtin, &TypeDescriptions::new()).len(), 1);
    let database =
        file_with_type("postgresql", "data_directory = \"/var/lib/postgresql/shop\"", "primaries = 1");
    assert_eq!(check_agents(&parse(&database).unwrap(), &TypeDescriptions::new()), []);
}

#[test]
fn wrong_case_in_agent_name_is_rejected_online_and_offline() {
    let kind = "ocf:heartbeat:ipaddr2";
    let parsed = parse(&file_with_type(kind, "", "").replace("[group.clones]\n", "")).unwrap();
    let not_installed = TypeDescriptions::from([(kind.parse().unwrap(), Err("nobody".to_owned()))]);
    for metadata in [TypeDescriptions::new(), not_installed] {
        let found = check_agents(&parsed, &metadata);
        let [finding] = found.as_slice() else { panic!("{found:?}") };
        assert_eq!((finding.severity, finding.line, finding.column), (Severity::Error, 7, 8));
        assert_eq!(finding.suggestion.as_deref(), Some("ocf:heartbeat:IPaddr2"));
    }
    assert_eq!(check_agents_offline(&parsed), check_agents(&parsed, &TypeDescriptions::new()));
    assert_eq!(
        check_agents(&parsed, &metadata_for(kind, &[])),
        [],
        "a node has an agent with exactly this name"
    );
}

#[test]
fn typo_in_agents_name_is_warning_until_nodes_are_queried() {
    let kind = "ocf:heartbeat:Filesytem";
    let parsed = parse(&file_with_type(kind, "", "").replace("[group.clones]\n", "")).unwrap();
    let not_installed = TypeDescriptions::from([(kind.parse().unwrap(), Err("nobody".to_owned()))]);
    for (metadata, severity) in
        [(TypeDescriptions::new(), Severity::Warning), (not_installed, Severity::Error)]
    {
        let found = check_agents(&parsed, &metadata);
        let [finding] = found.as_slice() else { panic!("{found:?}") };
        assert_eq!(finding.severity, severity);
        assert_eq!(finding.suggestion.as_deref(), Some("ocf:heartbeat:Filesystem"));
    }
}

#[test]
fn resource_key_is_rejected_as_parameter_unless_agent_declares_it() {
    let kind = "ocf:home:app";
    let parameters = "[group.resource.parameters]\ndepends_on = [\"ip\"]\nname = \"x\"";
    let parsed = parse(&file_with_type(kind, parameters, "").replace("[group.clones]\n", "")).unwrap();
    let found = check_agents(&parsed, &TypeDescriptions::new());
    let [finding] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!((finding.severity, finding.line, finding.column), (Severity::Error, 9, 1));
    assert!(
        finding.message.contains("move `depends_on = [\"ip\"]` above that header"),
        "{}",
        finding.message
    );
    let of_another = check_agents(&parsed, &metadata_for(kind, &[("name", Kind::Text, true)]));
    assert_eq!(of_another, found);
    let own = metadata_for(kind, &[("name", Kind::Text, true), ("depends_on", Kind::Text, false)]);
    assert_eq!(check_agents(&parsed, &own), []);
}
