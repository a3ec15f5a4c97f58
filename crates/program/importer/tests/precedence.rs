//! Of several values for one setting, the import uses the one that Pacemaker uses.

use crate::{assert_group, imported, remarks, two_nodes};

#[test]
fn last_of_the_sets_with_equal_scores_applies_and_the_others_are_named() {
    let import = two_nodes(
        "primitive a Dummy params x=first params x=last params 5: y=high params y=low op monitor interval=5\n\
         rsc_defaults one: resource-stickiness=1\nrsc_defaults two: resource-stickiness=70\n\
         op_defaults three: timeout=30\nop_defaults four: timeout=90",
    );
    assert_group(&import, "a", &["x = 'last'", "y = 'high'", "stickiness = 70", "check_within = '90s'"]);
    assert!(remarks(&import, "a").concat().contains("`x=first`"));
    assert!(remarks(&import, "resource-stickiness").concat().contains("`resource-stickiness=1`"));
}

#[test]
fn bootstrap_options_override_sets_with_higher_scores() {
    let import = two_nodes(
        "property 9: cluster-name=earlier\nproperty cib-bootstrap-options: cluster-name=shop\n\
         property 9: cluster-name=later",
    );
    assert!(import.file.contains("name = \"shop\""), "{}", import.file);
}

#[test]
fn sets_of_a_template_and_its_primitive_are_sorted_together() {
    let import = two_nodes(
        "rsc_template t Dummy params 9: x=template params y=template\nprimitive a @t params x=own y=own\n\
         group g a params 99: y=group",
    );
    assert_group(&import, "g", &["x = 'template'", "y = 'own'"]);
}

#[test]
fn default_keyword_unsets_the_values_that_were_read_before_it() {
    let import = two_nodes(
        "primitive a Dummy params 5: x=#default y=high z=#default params x=low y=#DEFAULT meta priority=4\n\
         rsc_defaults priority=#default",
    );
    assert_group(&import, "a", &["x = 'low'"]);
    assert!(["\ny =", "\nz =", "priority"].iter().all(|text| !import.file.contains(text)), "{}", import.file);
}

#[test]
fn default_keyword_of_a_group_unsets_parameters_but_not_meta_attributes() {
    let import = two_nodes(
        "primitive a Dummy params x=1 meta priority=4\ngroup g a params x=#default meta priority=#default",
    );
    assert_group(&import, "g", &["priority = 4"]);
    assert!(!import.file.contains("\nx ="), "{}", import.file);
}

#[test]
fn underscores_replace_hyphens_only_where_pacemaker_accepts_them() {
    let import = two_nodes(
        "primitive a Dummy meta is_managed=false\nproperty maintenance_mode=true default_resource_stickiness=8",
    );
    assert!(!import.file.contains("unmanaged") && !import.file.contains("maintenance = true"));
    assert_group(&import, "a", &["stickiness = 8"]);
    assert!(remarks(&import, "is_managed")[0].contains("Pacemaker ignores"));
    let heartbeat = imported(
        "<configuration><resources><primitive id='a' class='ocf' type='Dummy'><meta_attributes><attributes>\
         <nvpair name='is_managed' value='false'/></attributes></meta_attributes></primitive></resources>\
         </configuration>",
    );
    assert_group(&heartbeat, "a", &["unmanaged = true"]);
}

#[test]
fn iso_8601_is_valid_for_an_interval_but_not_for_a_timeout() {
    for (given, expected) in [("PT1M30S", "90s"), ("P10S", "10s")] {
        let import = two_nodes(&format!(
            "primitive a Dummy op monitor interval={given} timeout={given}\nop_defaults timeout=77"
        ));
        assert_group(&import, "a", &[&format!("looks_alive = '{expected}'")]);
        assert!(!import.file.contains("check_within"), "{}", import.file);
        assert!(remarks(&import, "a").concat().contains("invalid value: `op monitor timeout=P"));
    }
}
