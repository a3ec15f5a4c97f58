//! Runs the commands of docs/postgresql-upgrade.md, from the distribution's PostgreSQL to the newest one in
//! `STEADFAST_POSTGRESQL_BINS`.

use super::newer_version::NewerVersion;
use super::{DATA_DIR, Shop, configuration, power_on};
use crate::e2e::cluster::{CommandOutput, Node, eventually};
use std::collections::BTreeSet;
use std::time::Instant;

const PAGE: &str = include_str!("../../../../../../docs/postgresql-upgrade.md");
/// The headings of the page's blocks of commands.
const PREPARE: &str = "## 1. Prepare";
const CHECK: &str = "## 2. Check";
const UPGRADE: &str = "## 3. Upgrade";
const FINISH: &str = "## 4. Finish";
const CANCEL: &str = "### Before the promotion";
const REVERT: &str = "### After the promotion";
/// The timeout of one block.
const BLOCK_TIMEOUT_SECONDS: &str = "300";

/// The first block of commands after `heading`.
fn commands_after(heading: &str) -> &'static str {
    let (_, section) = PAGE.split_once(heading).expect("the page has the heading");
    let (_, block) = section.split_once("```sh\n").expect("the section has commands");
    block.split_once("```").expect("the block ends").0
}

/// A protected database of the old version, on nodes that also have the new one.
struct Upgrade {
    shop: Shop,
    old_version: u32,
    new_version: u32,
}

impl Upgrade {
    /// Returns `None` if the test is skipped.
    fn prepare(test: &str) -> Option<Self> {
        let newer = NewerVersion::find_or_skip(test)?;
        let shop = Shop::form(test, 2)?;
        for node in shop.instance_nodes() {
            node.sh("install -d -o postgres /run/postgresql");
            node.sh(&format!("ln -sf {} /usr/local/bin/steadfast", env!("CARGO_BIN_EXE_steadfast")));
            node.write_file("/root/cluster.toml", configuration(""));
        }
        shop.start_database("");
        let old_version = shop.major_version();
        // Not earlier, because the cluster initializes a database with the newest version that is installed.
        for node in shop.instance_nodes() {
            newer.install_on(node);
        }
        shop.query("ALTER TABLE paid ADD written_by text DEFAULT current_setting('server_version')").unwrap();
        shop.assert_no_row_is_lost();
        Some(Self { shop, old_version, new_version: newer.major })
    }

    /// Runs `commands` in a shell that has the definitions of the page's first step.
    fn run_commands(&self, node: Node<'_>, commands: &str) -> CommandOutput {
        let assignment = |name: &str, version: u32| format!("{name}=/usr/lib/postgresql/{version}/");
        let definitions = commands_after(PREPARE)
            .replace(&assignment("old_bin", 15), &assignment("old_bin", self.old_version))
            .replace(&assignment("new_bin", 18), &assignment("new_bin", self.new_version));
        let script = definitions + commands;
        let shell = node.driver().client_command("timeout").env("HOME", "/root");
        let output = shell.args([BLOCK_TIMEOUT_SECONDS, "sh", "-c", script.as_str()]).output().unwrap();
        CommandOutput::new(format!("{}$ {commands}", node.name()), output)
    }

    fn run_step(&self, node: Node<'_>, heading: &str) -> CommandOutput {
        self.run_commands(node, commands_after(heading))
    }

    /// Follows steps 2 to 4 while the client writes, and prints the downtime.
    #[allow(clippy::print_stderr, reason = "the page quotes the downtime")]
    fn upgrade_on(&self, node: Node<'_>) {
        self.run_step(node, CHECK).ok();
        self.shop.write_during(|| {
            let started = Instant::now();
            self.run_step(node, UPGRADE).ok();
            eventually("a row to be acknowledged", || self.shop.insert_row());
            eprintln!("the downtime of the upgrade was at most {:.1} s", started.elapsed().as_secs_f64());
        });
        assert_eq!(self.shop.major_version(), self.new_version);
        self.run_step(node, FINISH).ok();
    }

    /// Takes the way back, which must keep exactly the rows that the old version has written.
    fn revert_on(&self, node: Node<'_>) {
        let shop = &self.shop;
        let select_tokens = |condition: &str| -> BTreeSet<String> {
            let rows = shop.query(&format!("SELECT token FROM paid WHERE {condition}")).unwrap();
            rows.lines().map(str::to_owned).collect()
        };
        shop.assert_no_row_is_lost();
        let old_rows = select_tokens("written_by <> current_setting('server_version')");
        assert!(!old_rows.is_empty());

        self.run_step(node, REVERT).ok();
        shop.wait_until_protected();
        assert_eq!(shop.major_version(), self.old_version);
        assert_eq!(select_tokens("true"), old_rows);
        shop.acknowledged.lock().unwrap().retain(|token| old_rows.contains(token));
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn upgraded_database_fails_over_and_returns_to_the_old_version() {
    let Some(upgrade) = Upgrade::prepare(test_name!()) else { return };
    let shop = &upgrade.shop;
    let (first, second) = shop.wait_until_protected();
    shop.query("ALTER SYSTEM SET work_mem = '7MB'").unwrap();
    upgrade.upgrade_on(first);

    shop.wait_until_protected();
    shop.write_during(|| first.power_off());
    assert_eq!(shop.major_version(), upgrade.new_version);
    assert_eq!(shop.query("SHOW work_mem").unwrap(), "7MB");
    power_on(first);
    shop.wait_until_protected();

    upgrade.revert_on(first);
    shop.write_during(|| drop(first.ok(&format!("group move db --to {}", second.name()))));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn node_that_misses_the_upgrade_is_cloned_and_its_old_data_is_not_promoted() {
    let Some(upgrade) = Upgrade::prepare(test_name!()) else { return };
    let shop = &upgrade.shop;
    let (primary, absent) = shop.wait_until_protected();
    absent.power_off();
    shop.wait_until_stale(absent);
    upgrade.upgrade_on(primary);
    power_on(absent);
    shop.wait_until_protected();

    let refusal = upgrade.run_step(absent, REVERT).exited(2);
    assert!(refusal.stderr.contains("shop.upgraded"), "{}", refusal.stderr);

    // The old configuration alone does not bring the old data back.
    shop.apply_on(primary, "");
    for node in [primary, absent] {
        shop.wait_for_text(&format!("{} holds another database", node.name()));
    }
    assert_eq!(shop.query("SELECT 1"), None);
    upgrade.run_commands(primary, "steadfast apply -f ~/cluster-18.toml").ok();
    shop.wait_until_protected();

    upgrade.revert_on(primary);
    shop.write_during(|| drop(primary.ok(&format!("group move db --to {}", absent.name()))));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn stale_former_primary_is_not_upgraded() {
    let Some(upgrade) = Upgrade::prepare(test_name!()) else { return };
    let shop = &upgrade.shop;
    let (stale, current) = shop.wait_until_protected();
    upgrade.run_step(stale, CHECK).ok();
    // After a clean shutdown as the primary, `pg_upgrade` itself would accept the directory.
    shop.write_during(|| stale.stop());
    current.ok("group offline db");
    stale.start();
    eventually("the node to rejoin", || stale.run("group offline db").code == Some(0));

    upgrade.run_step(stale, UPGRADE).refused(&["cannot be moved"]);
    // As if the primary had changed just after the move.
    let (_, after_the_move) = commands_after(UPGRADE).split_once('\n').unwrap();
    let refusal = upgrade.run_commands(stale, after_the_move).exited(1);
    assert!(refusal.stderr.contains("db: offline"), "{}", refusal.stderr);
    stale.sh(&format!("test -e {DATA_DIR}/standby.signal"));

    upgrade.run_step(stale, CANCEL).ok();
    shop.assert_no_row_is_lost();
    assert_eq!(shop.major_version(), upgrade.old_version);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn failed_upgrade_on_a_replica_is_cancelled_without_loss_and_repeated() {
    let Some(upgrade) = Upgrade::prepare(test_name!()) else { return };
    let shop = &upgrade.shop;
    let (_, replica) = shop.wait_until_protected();
    upgrade.run_step(replica, CHECK).ok();
    // `pg_upgrade` refuses this type, and finds it only after it has started the old server.
    shop.query("CREATE TABLE obstacle (routine regproc)").unwrap();
    shop.write_during(|| {
        let failure = upgrade.run_step(replica, UPGRADE).exited(1);
        assert!(failure.stdout.contains("reg* data types"), "{}{}", failure.stdout, failure.stderr);
        upgrade.run_step(replica, CANCEL).ok();
    });
    assert_eq!(shop.major_version(), upgrade.old_version);

    shop.query("DROP TABLE obstacle").unwrap();
    shop.wait_until_protected();
    upgrade.run_commands(replica, "mv $new $new.failed").ok();
    upgrade.upgrade_on(replica);
    shop.wait_until_protected();
}
