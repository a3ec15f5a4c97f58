//! The commands of `docs/volume-recipes.md`, with a power failure directly after the client's write.

// needs-packages-full: busybox-static, curl, kea-dhcp4-server, mariadb-server, postfix, samba, smbclient

use super::*;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// The four parts of a recipe, each with its comment, for the lab's network.
fn read_recipe(title: &str) -> [String; 4] {
    let page = std::fs::read_to_string(format!("{ROOT}/docs/volume-recipes.md")).unwrap();
    let block = page.split_once(&format!("\n## {title}\n")).unwrap().1.split("```").nth(1).unwrap();
    let block = block
        .replace("10.0.0.", "10.99.0.")
        .replace("apt-get", ":")
        .replace("/usr/share/doc/steadfast", ROOT);
    let parts: Vec<_> = block.split("\n# On ").skip(1).map(|part| format!("cd /root # On {part}")).collect();
    parts.try_into().unwrap()
}

/// `prepare` runs on each node before the cluster is formed.
fn follow_recipe(cluster: &Cluster, title: &str, prepare: fn(Node<'_>)) {
    let ([n1, n2, client], [on_each, on_first, write, read]) = (cluster.all(), read_recipe(title));
    for node in [n1, n2] {
        prepare_host(node);
        prepare(node);
        node.sh(&on_each);
    }
    cluster.form_services(&[n1, n2], Some(client));
    n1.sh(&format!("steadfast export >/root/cluster.toml; {on_first}"));
    n1.sh("cd /root; steadfast apply -f cluster.toml --wait; if grep -q ^files cluster.toml; then steadfast files publish web; fi");
    wait_until_green(n1);
    assert_eq!(n1.group("web").describe_state_left_behind(), None);
    client.sh(&write);
    n1.host().kill().unwrap();
    wait_until_serving(n2);
    (if read.contains("On the new owner") { n2 } else { client }).sh(&read);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_recipe_of_mariadb_keeps_a_row() {
    // By default, the server reserves more address space than user-mode Linux has.
    follow_recipe(&own_kernels!(2 of 3), "MariaDB", |node| {
        node.sh("printf '[mysqld]\\nloose_innodb_buffer_pool_size_max = 128M\\n' >/etc/mysql/conf.d/lab.cnf");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_recipe_of_kea_keeps_a_lease() {
    follow_recipe(&own_kernels!(2 of 3), "Kea", |node| {
        node.configure(&(node.default_config() + "watchdog = \"/dev/watchdog1\"\n"));
        node.sh("modprobe softdog nowayout=0");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_recipe_of_samba_keeps_a_file() {
    follow_recipe(&own_kernels!(2 of 3), "Samba", |_| ());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_recipe_of_postfix_keeps_a_message() {
    // The package creates this file from the answers to its questions.
    follow_recipe(&own_kernels!(2 of 3), "Postfix", |node| {
        node.sh("cp /usr/share/postfix/main.cf.debian /etc/postfix/main.cf; systemctl daemon-reload");
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_recipe_of_sqlite_keeps_a_row() {
    follow_recipe(&own_kernels!(2 of 3), "A container with SQLite", |_| ());
}
