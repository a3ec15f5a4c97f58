//! Tablespaces and a separate disk for the WAL.

use super::failover::lose_primary_with_unreplicated_wal;
use super::{DATA_DIR, configuration, for_each_version, kept_dirs, power_on};
use crate::e2e::cluster::eventually;

const WAL_DIRECTORY: &str = "wal_directory = '/srv/wal/shop'";

#[test]
#[ignore = "cargo xtask test --full"]
fn tablespace_and_wal_directory_survive_a_rewind_and_new_clones() {
    for_each_version(test_name!(), |shop| {
        let (primary, _) = shop.start_database("");
        let changed = configuration(&format!("{}\n{WAL_DIRECTORY}", shop.version_key));
        primary.apply(&changed).refused(&["/srv/wal is missing"]);
        shop.instance_nodes().for_each(|node| drop(node.sh("install -d -o postgres /srv/wal /srv/a=b")));
        shop.query("CREATE TABLESPACE space LOCATION '/srv/a=b'").unwrap();
        shop.query("ALTER TABLE paid SET TABLESPACE space").unwrap();
        shop.assert_no_row_is_lost();
        primary.run_with("apply --file - --wait", &changed).ok();
        let links = format!("readlink {DATA_DIR}/pg_wal {DATA_DIR}/pg_tblspc/*");
        let assert_linked = || {
            shop.wait_until_protected();
            shop.instance_nodes().for_each(|node| assert_eq!(node.sh(&links), "/srv/wal/shop\n/srv/a=b\n"));
        };
        assert_linked();

        let (first, second) = shop.wait_until_protected();
        lose_primary_with_unreplicated_wal(shop, first);
        power_on(first);
        assert_linked();
        assert!(!kept_dirs(first).contains("replaced"), "the former primary was cloned again");

        // An administrator moves only the data directory away.
        first.stop();
        first.sh(&format!("mv {DATA_DIR} /var/lib/postgresql/old"));
        first.start();
        eventually("the WAL directory", || second.ok("explain db").contains("/srv/wal/shop holds files"));
        first.sh("rm -r /srv/wal/shop");
        shop.wait_for_text("holds a tablespace of an earlier data directory");
        first.sh("rm -r /srv/a=b/PG_*");
        assert_linked();

        // The cluster replaces data itself, and keeps all of it.
        first.stop();
        first.sh(&format!("touch {DATA_DIR}/steadfast.unclaimed-timeline"));
        shop.wait_until_stale(first);
        first.start();
        eventually("the replacement", || kept_dirs(first).contains("replaced-1"));
        assert_linked();
        first.sh(&format!("cd {DATA_DIR}.replaced-1; ls -d pg_wal/archive_status pg_tblspc/*/PG_*"));
        shop.write_during(|| second.power_off());
    });
}
