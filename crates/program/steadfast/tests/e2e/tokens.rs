//! Join tokens are valid once, for a limited time, for one cluster and optionally one node. Every rejection names its
//! reason, has its own event, and leaves the token valid.

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use api::TokenInfo;
use events::{
    JoinAddressTaken, JoinFailed, JoinNameTaken, JoinTokenAltered, JoinTokenBound, JoinTokenDamaged,
    JoinTokenExpired, JoinTokenForeign, JoinTokenUnknown, JoinTokenUsed, JoinUnreachable,
};
use model::TokenId;
use model::stored::JoinToken;

fn states(node: Node<'_>) -> Vec<String> {
    let shown: Vec<TokenInfo> = serde_json::from_str(&node.ok("token list --json")).unwrap();
    shown.into_iter().map(|token| token.state.to_string()).collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn used_token_is_rejected_and_names_the_node_that_used_it() {
    let cluster = in_process!(1 of 3);
    let [n1, n2, n3] = cluster.all();
    n2.start();
    n3.start();
    let token = n1.token("");
    n2.join_with(n1, &token).ok();
    n3.join_with(n1, &token).refused(&["was used by node `n2`", "steadfast token create"]);
    let event = n1.wait_for_event(JoinTokenUsed::ENTRY);
    assert_eq!((event.fields["node"].as_str(), event.fields["by"].as_str()), (Some("n3"), Some("n2")));
    assert!(n3.wait_for_event(JoinFailed::ENTRY).text.contains("was used by node `n2`"));
    assert!(n3.status().cluster.is_none());
    n3.join(n1);
}

#[test]
#[ignore = "cargo xtask test"]
fn expired_and_altered_tokens() {
    let cluster = in_process!(1 of 2);
    cluster.node(2).start();
    cluster.run_cases(cases! {
        expired_token_is_rejected_with_its_expiry_time,
        token_with_a_wrong_secret_or_id_is_rejected_and_the_original_stays_valid,
    });
}

fn expired_token_is_rejected_with_its_expiry_time(cluster: &Cluster) {
    let [n1, n2] = cluster.all();
    // `init` has created another token, which stays valid.
    let token = n1.token("--ttl 1s");
    wait_for("the token has expired", || states(n1).contains(&"expired".to_owned()).then_some(()));
    n2.join_with(n1, &token).refused(&["this token expired at 20", "steadfast token create"]);
    assert_eq!(n1.wait_for_event(JoinTokenExpired::ENTRY).fields["node"], "n2");
    n2.wait_for_event(JoinFailed::ENTRY);
}

#[test]
#[ignore = "cargo xtask test"]
fn token_is_not_sent_to_a_member_of_another_cluster() {
    let cluster = in_process!(0 of 3);
    let [n1, n2, n3] = cluster.all();
    cluster.form([1]);
    n2.start();
    n2.ok("init --name bakery");
    n3.start();
    let token = n1.token("");
    n3.join_with(n2, &token).refused(&["does not belong to the cluster that issued this token"]);
    n3.wait_for_event(JoinTokenForeign::ENTRY);
    assert!(!n2.events("").iter().any(|event| event.text.contains("n3")), "no request may be sent to n2");
    n3.join_with(n1, &token).ok();
}

#[test]
#[ignore = "cargo xtask test"]
fn mistyped_token_is_detected_before_a_request_is_sent() {
    let cluster = in_process!(1 of 2);
    let [n1, n2] = cluster.all();
    n2.start();
    let token = n1.token("");
    let (head, last) = token.split_at(token.len() - 1);
    let mistyped = format!("{head}{}", if last == "A" { "B" } else { "A" });
    n2.join_with(n1, &mistyped).refused(&["this join token is damaged"]);
    n2.join_with(n1, "hello").refused(&["this is not a join token"]);
    let rejections = || n2.events_with_id(JoinTokenDamaged::ENTRY.id).len();
    eventually("both rejections to be logged", || rejections() >= 2);
    assert_eq!(rejections(), 2);
    assert!(!n1.events("").iter().any(|event| event.text.contains("n2")), "no request may be sent to n1");
    n2.join_with(n1, &format!("  {token}\n")).ok();
}

fn token_with_a_wrong_secret_or_id_is_rejected_and_the_original_stays_valid(cluster: &Cluster) {
    let [n1, n2] = cluster.all();
    let token = n1.token("");
    let original: JoinToken = token.parse().unwrap();
    // Serializing an altered token gives it a valid checksum.
    let altered = JoinToken { secret: [7; 16], ..original };
    n2.join_with(n1, &altered.to_string()).refused(&["secret does not match"]);
    let event = n1.wait_for_event(JoinTokenAltered::ENTRY);
    assert_eq!(event.fields["token"], altered.id.to_string());
    let unknown = JoinToken { id: TokenId([7; 8]), ..altered };
    n2.join_with(n1, &unknown.to_string()).refused(&["not known to the cluster"]);
    n1.wait_for_event(JoinTokenUnknown::ENTRY);
    n2.join_with(n1, &token).ok();
}

#[test]
#[ignore = "cargo xtask test"]
fn token_bound_to_one_node_is_rejected_for_another() {
    let cluster = in_process!(1 of 3);
    let [n1, n2, n3] = cluster.all();
    n2.start();
    n3.start();
    let token = n1.token("--node n3");
    n2.join_with(n1, &token).refused(&["this token is for node `n3`, not `n2`"]);
    assert_eq!(n1.wait_for_event(JoinTokenBound::ENTRY).fields["bound"], "n3");
    n3.join_with(n1, &token).ok();
}

#[test]
#[ignore = "cargo xtask test"]
fn duplicate_node_name_is_rejected_and_the_token_stays_valid() {
    let cluster = in_process!(2 of 3);
    let [n1, _, n3] = cluster.all();
    n3.configure(&n3.default_config().replace("\"n3\"", "\"n2\""));
    n3.start();
    let token = n1.token("");
    n3.join_with(n1, &token).refused(&["a node named `n2` is already a member", "node evict n2"]);
    assert_eq!(n1.wait_for_event(JoinNameTaken::ENTRY).fields["node"], "n2");
    n3.stop();
    n3.configure(&n3.default_config());
    n3.start();
    n3.join_with(n1, &token).ok();
}

#[test]
#[ignore = "cargo xtask test"]
fn duplicate_address_is_rejected() {
    let cluster = in_process!(2 of 3);
    let [n1, _, n3] = cluster.all();
    // n3 also claims the second address of n2, on which n2 is listening.
    n3.configure(&n3.default_config().replace("10.99.1.3", "10.99.1.2"));
    n3.start();
    n3.join_with(n1, &n1.token("")).refused(&["10.99.1.2:7400 is already the address of node `n2`"]);
    n1.wait_for_event(JoinAddressTaken::ENTRY);
}

#[test]
#[ignore = "cargo xtask test"]
fn unreachable_node_is_rejected_and_the_token_stays_valid() {
    let cluster = in_process!(1 of 2);
    let [n1, n2] = cluster.all();
    // Addresses that belong to no host.
    n2.configure(&n2.default_config().replace("10.99.0.2", "10.99.0.77").replace("10.99.1.2", "10.99.1.77"));
    n2.start();
    let token = n1.token("");
    let words = ["cannot reach n2", "10.99.0.77:7400", "10.99.1.77:7400", "steadfast.toml"];
    n2.join_with(n1, &token).refused(&words);
    n1.wait_for_event(JoinUnreachable::ENTRY);
    n2.wait_for_event(events::InterfaceFailed::ENTRY);
    // Another host's address is rejected too, because that host has a different key.
    n2.stop();
    n2.configure(&n2.default_config().replace("10.99.0.2", "10.99.0.1").replace("10.99.1.2", "10.99.1.1"));
    n2.start();
    n2.join_with(n1, &token).refused(&["cannot reach n2", "does not hold the key of the joining node"]);

    n2.stop();
    n2.configure(&n2.default_config());
    n2.start();
    n2.join_with(n1, &token).ok();
}

#[test]
#[ignore = "cargo xtask test"]
fn node_reachable_on_one_of_two_networks_joins_with_a_warning() {
    let cluster = in_process!(1 of 2);
    let [n1, n2] = cluster.all();
    n2.configure(&n2.default_config().replace("10.99.1.2", "10.99.1.77"));
    n2.start();
    let ran = n2.join_with(n1, &n1.token("")).exited(0);
    assert!(
        ran.stderr.contains("warning: the cluster cannot reach this node at 10.99.1.77:7400"),
        "{}",
        ran.stderr
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn token_secret_does_not_appear_in_events_status_or_logs() {
    let cluster = formed!(1 of 2);
    let [n1, n2] = cluster.all();
    n2.start();
    let token = n1.token("");
    n2.join_with(n1, &token).ok();
    n2.join_with(n1, &token).refused(&["already"]);
    let body = token.trim_start_matches("sfj1_");
    // The public 8-byte ID precedes the secret. In Base64, 3 bytes take 4 characters, so the secret starts at the 12th.
    let secret = &body[12..32];
    let shown = [
        n1.ok("events --json"),
        n1.ok("token list --json"),
        n1.ok("status --json"),
        n1.daemon().log(),
        n2.daemon().log(),
    ];
    assert!(shown.iter().all(|text| !text.contains(secret)), "{shown:?}");
}
