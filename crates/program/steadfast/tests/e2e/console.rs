//! The web console without JavaScript: sign-in, pages, and changes through forms.

mod chromium;
mod editing;
mod recovery;
mod roles;

use super::witness::{FILE, wait_online_on};
use crate::e2e::cluster::ask::{HttpResponse, exchange, request};
use crate::e2e::cluster::{Node, eventually};
use std::os::unix::net::UnixStream;

/// A minimal browser: the node that it connects to, the host that it runs on, and its session cookie.
struct Browser<'c> {
    node: Node<'c>,
    from: Node<'c>,
    cookie: String,
}

impl Browser<'_> {
    fn send(&self, method: &str, path: &str, form: &str) -> HttpResponse {
        let headers = format!(
            "cookie: {}\r\nsec-fetch-site: same-origin\r\ncontent-type: application/x-www-form-urlencoded\r\n",
            self.cookie
        );
        let ca = self.node.identity().ca_certificate;
        let stream = self.from.connect(&self.node.address(), &ca, None);
        exchange(stream, &request(method, path, &headers, form))
    }

    fn get(&self, path: &str) -> String {
        let response = self.send("GET", path, "");
        assert_eq!(response.status, 200, "{path}: {response:?}");
        assert!(response.head.to_lowercase().contains("content-security-policy: default-src 'none'"));
        response.body
    }

    /// Signs in with the code of a link or with an API token. Returns the HTTP status.
    fn sign_in(&mut self, secret: &str) -> u16 {
        let response = self.send("POST", "/console/sign-in", &format!("secret={secret}"));
        let cookie = response.head.lines().find_map(|line| line.strip_prefix("set-cookie: "));
        self.cookie = cookie.and_then(|value| value.split(';').next()).unwrap_or_default().to_owned();
        response.status
    }
}

fn sign_in_code(node: Node<'_>) -> String {
    let links = node.ok("console");
    links.lines().next().and_then(|link| link.split_once('#')).expect("a link with a code").1.to_owned()
}

#[test]
#[ignore = "cargo xtask test"]
fn link_sign_in_moves_group_and_session_works_on_other_node() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, desk] = cluster.all();
    n1.apply(FILE).ok();
    n1.run("group move web --to n1").exited(0);
    wait_online_on(n1, n1);
    let mut browser = Browser { node: n1, from: desk, cookie: String::new() };
    assert_eq!(browser.send("GET", "/console/", "").status, 401);
    assert_eq!(browser.sign_in("wrong"), 401);
    let code = sign_in_code(n1);
    assert_eq!(browser.sign_in(&code), 303);
    let overview = browser.get("/console/");
    assert!(overview.contains("All groups are online.") && overview.contains("takes over"), "{overview}");
    for path in ["group/web", "node/n2", "events", "events/1177", "components", "what-if?if=node:n1=down"] {
        browser.get(&format!("/console/{path}"));
    }
    for path in ["history", "history?group=web&since=&until=", "events?text=web&about=n1&node=&since=1h"] {
        browser.get(&format!("/console/{path}"));
    }
    assert_eq!(browser.send("GET", "/console/history?since=noon", "").status, 400);
    assert_eq!(browser.send("GET", "/console/group/none", "").status, 404);

    let preview = browser.get("/console/do?verb=move&subject=web&to=n2");
    assert!(preview.contains("steadfast group move web --to n2"), "{preview}");
    let revision = preview.split("name=\"revision\" value=\"").nth(1).and_then(|rest| rest.split('"').next());
    let form = format!("revision={}", revision.unwrap());
    assert_eq!(browser.send("POST", "/console/do?verb=move&subject=web&to=n2", &form).status, 303);
    wait_online_on(n1, n2);
    let late = browser.send("POST", "/console/do?verb=offline&subject=web", &form);
    assert!(late.status == 409 && late.body.contains("The cluster changed after the preview"), "{late:?}");

    // The session is valid on every node, but not from another host, and the code cannot be reused.
    browser.node = n2;
    browser.get("/console/");
    let mut other = Browser { node: n1, from: n2, cookie: browser.cookie.clone() };
    assert_eq!(other.send("GET", "/console/", "").status, 401);
    assert_eq!(other.sign_in(&code), 401);
    assert!((0..10).any(|_| other.sign_in("guess") == 429), "sign-in attempts must be rate-limited");

    assert!(n1.ok("session list").contains("root on n1"));
    n1.ok("session end-all");
    eventually("the session to end", || browser.send("GET", "/console/", "").status == 401);
    // The list is derived from events, which are written asynchronously.
    n1.wait_for_event(events::SessionsEnded::ENTRY);
    assert!(!n1.ok("session list").contains("root on n1"));
}

#[test]
#[ignore = "cargo xtask test"]
fn local_socket_requires_and_accepts_sign_in() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let send = |method: &str, path: &str, headers: &str, form: &str| {
        let stream = n1.within(|| UnixStream::connect("/run/steadfast/steadfast.sock")).unwrap();
        exchange(stream, &request(method, path, headers, form))
    };
    assert_eq!(
        send("GET", "/console/", "", "").status,
        401,
        "access to a forwarded socket must not grant root privileges"
    );
    let form = "content-type: application/x-www-form-urlencoded\r\n";
    let response = send("POST", "/console/sign-in", form, &format!("secret={}", sign_in_code(n1)));
    let cookie = response.head.lines().find_map(|line| line.strip_prefix("set-cookie: ")).expect("a cookie");
    assert!(!cookie.contains("Secure"), "browsers drop such cookies on http://localhost: {cookie}");
    let headers = format!("cookie: {}\r\n", cookie.split(';').next().unwrap());
    assert_eq!(send("GET", "/console/", &headers, "").status, 200);
}

#[test]
#[ignore = "cargo xtask test"]
fn invalid_and_stale_forms_return_error_page_and_change_nothing() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.apply(FILE).ok();
    let mut browser = Browser { node: n1, from: n1, cookie: String::new() };
    browser.sign_in(&sign_in_code(n1));
    let now = n1.status().revision;
    let edit = "configuration/edit?section";
    for (path, form, status, words) in [
        (format!("{edit}=group"), format!(".revision={now}&name=web"), 400, "already exists"),
        (format!("{edit}=group"), format!(".revision={now}&name=a+b"), 422, "value=\"a b\""),
        (format!("{edit}=group&name=web"), format!(".revision={now}&priority=high"), 422, "priority"),
        (format!("{edit}=group&name=web"), ".revision=1&priority=2".to_owned(), 409, "revision"),
        (format!("{edit}=resource&group=none"), String::new(), 404, "no group none"),
        (format!("{edit}=kernel"), String::new(), 400, "kernel"),
        ("configuration/text".to_owned(), format!("revision={now}&text=%5Bclus"), 422, "[clus</textarea>"),
        ("configuration/apply".to_owned(), format!("revision={now}&text=%25"), 400, "no valid text"),
        ("do?verb=evict&subject=n1".to_owned(), format!("revision={now}&typed=n2"), 409, "Type n1"),
        ("do?verb=restart&subject=web".to_owned(), format!("revision={now}"), 400, "GROUP/RESOURCE"),
        ("do?verb=set-third-vote&subject=x".to_owned(), format!("revision={now}"), 400, "quorum set"),
        ("access/credential".to_owned(), "name=x&role=king&days=0".to_owned(), 400, "not a role"),
    ] {
        let response = browser.send("POST", &format!("/console/{path}"), &form);
        assert!(
            response.status == status && response.body.contains(words) && response.body.ends_with("</html>"),
            "{path} {form}: {response:?}"
        );
    }
    assert_eq!(n1.ok("export"), FILE);
}

#[test]
#[ignore = "cargo xtask test"]
fn console_certificate_is_persistent_and_can_be_replaced() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.write_file("/root/ca.pem", n1.identity().ca_certificate);
    let is_trusted = |authority: &str| {
        let script = "import socket, ssl, sys; ip = sys.argv[2].split(':')[0]; \
                      ssl.create_default_context(cafile=sys.argv[1]).wrap_socket(socket.create_connection((ip, 7400)), server_hostname=ip)";
        n1.host()
            .command("python3")
            .args(["-c", script, authority, &n1.address()])
            .output()
            .unwrap()
            .status
            .success()
    };
    let restart = |lines: &str| {
        n1.configure(&(n1.default_config() + lines));
        n1.stop();
        n1.start();
        cluster.wait_until_settled(&[n1]);
    };
    assert!(is_trusted("/root/ca.pem"));
    let fingerprint = n1.run("console").stderr;
    restart("");
    assert_eq!(n1.run("console").stderr, fingerprint);

    restart("console_certificate = \"/root/own.pem\"\nconsole_names = [\"n1.example.org\"]\n");
    n1.run("console").refused(&["could not load a PEM certificate and key from /root/own.pem"]);
    let own = rcgen::generate_simple_self_signed([n1.host().ipv4(lab::Network::First).to_string()]).unwrap();
    n1.write_file(
        "/root/own.pem",
        format!("{}{}", own.signing_key.serialize_pem(), own.cert.pem()).replace('\n', "\r\n"),
    );
    assert!(n1.ok("console").starts_with("https://n1.example.org:7400/"));
    assert!(is_trusted("/root/own.pem") && !is_trusted("/root/ca.pem"));
}
