//! Nodes must still load configurations that an earlier version stored, even if `apply` now rejects them.

use declaration::parse;
use model::desired::ClusterSpec;

/// A stored spec with trailing spaces, a resource key as a unit parameter, and the same disk used twice.
const STORED: &str = r#"{"groups":[
{"name":"a","resources":[
{"name":"disk","type":"physical-disk","exclusive":"process",
 "parameters":{"device":"/dev/sdb1","mount_point":"/srv/x "}},
{"name":"unit","type":"systemd:nginx","exclusive":"process","parameters":{"depends_on":["disk"]}}]},
{"name":"b","resources":[
{"name":"disk","type":"ocf:heartbeat:Filesystem","exclusive":"process",
 "parameters":{"device":"/dev/sdb1","directory":"/srv/y "}},
{"name":"ip","type":"ocf:heartbeat:ipaddr2","exclusive":"process","parameters":{"ip":"10.0.0.1 "}}]}]}"#;

const TEXT: &str = r#"
[cluster]
name = "shop"
[[group]]
name = "a"
[[group.resource]]
name = "disk"
type = "physical-disk"
device = "/dev/sdb1"
mount_point = "/srv/x "
[[group.resource]]
name = "unit"
type = "systemd:nginx"
[group.resource.parameters]
depends_on = ["disk"]
"#;

#[test]
fn stored_spec_loads_even_if_now_invalid() {
    let stored: ClusterSpec = serde_json::from_str(STORED).expect("a spec of the released version");
    assert_eq!(stored.groups.len(), 2);
    let written = serde_json::to_string(&stored).unwrap();
    assert_eq!(serde_json::from_str::<ClusterSpec>(&written).unwrap(), stored);
    let refused = parse(TEXT).expect_err("the same content is rejected in a file");
    assert_eq!(refused.len(), 2, "{refused:?}");
}
