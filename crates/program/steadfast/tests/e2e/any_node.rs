//! Every node serves reads and writes for the whole cluster through the same API.

#[test]
#[ignore = "cargo xtask test"]
fn any_node_reads_and_writes_for_the_cluster() {
    let cluster = in_process!(3);
    let nodes = cluster.all::<3>();
    for writer in nodes {
        let file = format!("[cluster]\nname = \"shop\"\n# written at {}\n", writer.name());
        writer.apply(&file).ok();
        assert_eq!(writer.ok("export"), file, "a node reads its own writes");
        cluster.wait_until_settled(&nodes);
        for reader in nodes {
            assert_eq!(reader.ok("export"), file, "written at {}, read at {}", writer.name(), reader.name());
        }
    }
    for node in nodes {
        let listed = node.ok("node list");
        assert!(["n1", "n2", "n3"].iter().all(|name| listed.contains(name)), "{listed}");
        assert!(node.ok("node show n2").contains("10.99.1.2"));
        node.run("node show n9").refused(&["no node named `n9`"]);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn api_serves_openapi_and_rejects_unknown_requests() {
    let cluster = in_process!(1);
    let [n1] = cluster.all();
    let description = n1.request_locally("GET", api::endpoints::OPENAPI.path, "");
    assert_eq!(description.status, 200);
    let description: serde_json::Value = serde_json::from_str(&description.body).unwrap();
    assert!(description["openapi"].as_str().unwrap().starts_with("3.1"));
    for path in [api::endpoints::STATUS.path, api::endpoints::APPLY.path, api::endpoints::EVENTS.path] {
        assert!(description["paths"][path].is_object(), "{path}");
    }
    let unknown_path = n1.request_locally("GET", "/v2/status", "");
    assert_eq!((unknown_path.status, unknown_path.problem().kind), (404, api::ProblemKind::NotFound));
    let malformed = n1.request_locally("POST", api::endpoints::APPLY.path, "{");
    assert_eq!((malformed.status, malformed.problem().kind), (400, api::ProblemKind::BadRequest));
    // Local users cannot call the peer endpoints either.
    assert_eq!(n1.request_locally("POST", "/peer/v1/members", "null").status, 401);
}
