//! Native plug-ins in a cluster: registration in the cluster configuration, and reporting on all nodes when a plug-in
//! breaks on one.

use crate::e2e::cluster::{Node, eventually};
use api::ResourceTypeInfo;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The vendor's directory. Each host has a private one.
const VENDOR_DIR: &str = "/steadfast/vendor";

/// The example plug-in and both versions of its helper library, compiled on this machine.
pub(crate) struct Vendor(tempfile::TempDir);

impl Vendor {
    /// Compiles the files. Skips the test if there is no C compiler or the plug-in host has not been built.
    pub(crate) fn or_skip(test: &str) -> Option<Self> {
        let host = Path::new(env!("CARGO_BIN_EXE_steadfast")).with_file_name("steadfast-plugin-host");
        let compiler = Command::new("cc").arg("--version").output();
        if !host.exists() || compiler.is_err() {
            let reason =
                format!("requires a C compiler and {} (`cargo build -p plugin-host`)", host.display());
            lab::skip(test, &reason);
            return None;
        }
        let vendor = Self(tempfile::tempdir().unwrap());
        for version in [4, 3] {
            vendor.compile(
                &format!("libvendor.so.{version}"),
                "vendor_helper.c",
                &[&format!("-DVENDOR_VERSION={version}"), "-Wl,-soname,libvendor.so"],
            );
        }
        std::fs::copy(vendor.path("libvendor.so.4"), vendor.path("libvendor.so")).unwrap();
        vendor.compile("vendor_disk.so", "vendor_disk.c", &["-L.", "-lvendor", "-Wl,-rpath,$ORIGIN"]);
        Some(vendor)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn compile(&self, name: &str, source: &str, options: &[&str]) {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let mut cc = Command::new("cc");
        cc.current_dir(self.0.path()).args(["-shared", "-fPIC", "-o", name]);
        cc.arg("-I").arg(root.join("crates/core/resource-api/include"));
        let output = cc.arg(root.join("examples/plugins/c").join(source)).args(options).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Installs a vendor file on a host, replacing any existing one as an installer would.
    pub(crate) fn install(&self, node: Node<'_>, file: &str, as_name: &str) {
        let (content, to) = (std::fs::read(self.path(file)).unwrap(), format!("{VENDOR_DIR}/{as_name}"));
        node.write_file(&format!("{to}.new"), content);
        node.within(|| std::fs::rename(format!("{to}.new"), &to).unwrap());
    }

    pub(crate) fn install_all(&self, node: Node<'_>) {
        self.install(node, "libvendor.so.4", "libvendor.so");
        self.install(node, "vendor_disk.so", "vendor_disk.so");
    }
}

pub(crate) fn file(parameters: &str) -> String {
    format!(
        "[cluster]\nname = \"shop\"\n[[type]]\nname = \"vendor-disk\"\nlibrary = \"{VENDOR_DIR}/vendor_disk.so\"\n\
         [[group]]\nname = \"db\"\n[[group.resource]]\nname = \"data\"\ntype = \"vendor-disk\"\n\
         [group.resource.parameters]\n{parameters}\n"
    )
}

fn type_availability(queried: Node<'_>, of: &str) -> (Option<bool>, String) {
    let all: Vec<ResourceTypeInfo> = serde_json::from_str(&queried.ok("type list --json")).unwrap();
    let shown = all.into_iter().find(|shown| shown.name == "vendor-disk");
    let on = shown.and_then(|mut shown| shown.nodes.remove(of));
    on.map_or((None, "not listed".to_owned()), |on| (on.loadable, on.reason.unwrap_or_default()))
}

/// The first type that node `of` cannot run, as reported by `queried`.
fn not_ready(queried: Node<'_>, of: &str) -> Option<api::NotReady> {
    let status = queried.try_status()?;
    status.nodes.into_iter().find(|node| node.name == of)?.not_ready.into_iter().next()
}

/// Knowledge Base Q218922 on one node of two: an installer puts an older helper library over the newer.
#[test]
#[ignore = "cargo xtask test --full"]
fn broken_library_on_one_node_is_reported_on_the_others_even_while_the_node_is_down() {
    let Some(vendor) = Vendor::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        vendor.install_all(node);
    }
    let applied = n1.apply(&file("device = \"/dev/sdb\"")).exited(0);
    assert!(!applied.stderr.contains("warning"), "{applied:?}");
    for node in ["n1", "n2", "n3"] {
        eventually("the type is loaded on all nodes", || type_availability(n1, node).0 == Some(true));
    }

    vendor.install(n2, "libvendor.so.3", "libvendor.so");
    let event = n2.wait_for_event(events::PluginNotLoadable::ENTRY);
    assert!(event.text.contains(&format!("Library: {VENDOR_DIR}/libvendor.so.")), "{}", event.text);
    assert!(event.text.contains("Missing symbol: vendor_is_claimed."), "{}", event.text);
    eventually("n1 reports the problem", || not_ready(n1, "n2").is_some());
    let known = not_ready(n1, "n2").unwrap();
    assert_eq!((known.kind.as_str(), known.resource.as_deref()), ("vendor-disk", Some("data")));
    assert!(known.reason.contains("vendor_is_claimed"), "{}", known.reason);
    assert!(not_ready(n1, "n1").is_none() && not_ready(n1, "n3").is_none(), "only n2 is affected");
    let text = n1.ok("status");
    assert!(text.contains("n2 is not ready for vendor-disk (db/data): symbol vendor_is_claimed"), "{text}");
    let alarm = n1.status().alarms.into_iter().find(|alarm| alarm.event == 1058).unwrap();
    assert_eq!(alarm.node, "n2");
    assert!(n2.status().quorum.has, "the node keeps running");

    // For a node that is down, the last reported status is shown.
    n2.kill();
    let (loadable, reason) = type_availability(n1, "n2");
    assert_eq!(loadable, Some(false), "{reason}");
    assert!(reason.contains("vendor_is_claimed") && reason.contains("last reported status"), "{reason}");
    assert!(not_ready(n3, "n2").is_some());

    // The daemon starts with the older library. Only the type is unavailable.
    n2.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    eventually("the problem is detected again", || n2.events_with_id(1058).len() == 2);
    vendor.install(n2, "libvendor.so.4", "libvendor.so");
    n2.wait_for_event(events::PluginLoadable::ENTRY);
    eventually("n1 reports the repair", || not_ready(n1, "n2").is_none());
    eventually("the type is available", || type_availability(n3, "n2").0 == Some(true));
}

#[test]
#[ignore = "cargo xtask test"]
fn plugin_type_is_registered_validated_and_shown_and_survives_a_missing_library() {
    let Some(vendor) = Vendor::or_skip(test_name!()) else { return };
    let cluster = formed!(1);
    let [n1] = cluster.all();
    // No node has the library, so the configuration is stored with a warning.
    let unvalidated = n1.apply(&file("devise = \"/dev/sdb\"")).exited(0);
    assert!(unvalidated.stderr.contains("no node can load type `vendor-disk`"), "{unvalidated:?}");
    n1.wait_for_event(events::PluginNotLoadable::ENTRY);
    assert_eq!(type_availability(n1, "n1").0, Some(false));
    vendor.install_all(n1);
    n1.wait_for_event(events::PluginLoadable::ENTRY);
    eventually("the type is available", || type_availability(n1, "n1").0 == Some(true));

    n1.apply(&file("devise = \"/dev/sdb\"\n# again")).refused(&[
        "standard input:12:1: unknown parameter `devise` in resource `data`",
        "= try: device",
        "is missing the required parameter `device`",
    ]);
    let applied = n1.apply(&file("device = \"/dev/sdb\"")).exited(0);
    assert!(!applied.stderr.contains("warning"), "{applied:?}");
    assert!(n1.ok("export").contains("[[type]]"));
    assert!(n1.ok("type show vendor-disk").contains("The device, or an image of one."));

    // The registration survives when the daemon and the plug-in host exit.
    n1.kill();
    n1.start();
    eventually("the type is loaded again", || type_availability(n1, "n1").0 == Some(true));
    let without = "[cluster]\nname = \"shop\"\n";
    let removed = n1.apply(without).exited(0);
    assert!(removed.stdout.contains("type vendor-disk"), "{removed:?}");
    eventually("the type is unregistered", || type_availability(n1, "n1").1 == "not listed");
}

#[test]
#[ignore = "cargo xtask test"]
fn plugin_is_tested_without_a_daemon_and_its_problems_are_reported() {
    let Some(vendor) = Vendor::or_skip(test_name!()) else { return };
    let cluster = hosts!(1);
    let [n1] = cluster.all();
    vendor.install_all(n1);
    vendor.compile(
        "libvendor.so.late",
        "../../../crates/program/steadfast/tests/e2e/plugins/late_helper.c",
        &[],
    );
    n1.write_file("/steadfast/disk", "");
    let test = |kind: &str, library: &str| {
        n1.run(&format!("type test {kind} --library {VENDOR_DIR}/{library} --set device=/steadfast/disk"))
    };
    let passed = test("vendor-disk", "vendor_disk.so").exited(0);
    assert!(passed.stdout.contains("ok     a new monitor reports running"), "{passed:?}");
    // A call that exceeds its deadline is killed with its monitor, and a new monitor cleans up.
    vendor.install(n1, "libvendor.so.late", "libvendor.so");
    let late = test("vendor-disk", "vendor_disk.so").exited(0);
    assert!(late.stdout.contains("ok     not running after the cleanup"), "{late:?}");
    vendor.install(n1, "libvendor.so.4", "libvendor.so");

    let unknown = test("vendor-dsk", "vendor_disk.so").exited(2);
    assert!(unknown.stderr.contains("plug-in vendor-disk has no type `vendor-dsk`"), "{unknown:?}");
    assert!(unknown.stderr.contains("did you mean `vendor-disk`?"), "{unknown:?}");
    test("vendor-disk", "libvendor.so").refused(&["the library is not a Steadfast plug-in"]);
    test("vendor-disk", "nothing.so").refused(&["nothing.so"]);
    vendor.install(n1, "libvendor.so.3", "libvendor.so");
    test("vendor-disk", "vendor_disk.so").refused(&[
        "symbol vendor_is_claimed",
        "libvendor.so",
        "no plug-in code was run",
    ]);
}
