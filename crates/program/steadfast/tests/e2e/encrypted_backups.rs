//! Backups in the `age` format, which the program `age` reads and writes too.
// needs-packages: age

use crate::e2e::witness::FILE;

#[test]
#[ignore = "cargo xtask test"]
fn backup_is_encrypted_to_public_keys_or_a_passphrase() {
    let cluster = in_process!(1 of 2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    let dir = tempfile::tempdir().unwrap();
    let sh = |script: &str| {
        let output =
            std::process::Command::new("sh").args(["-ec", script]).current_dir(dir.path()).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let run = |arguments: &str| n1.run(&arguments.replace('@', &format!("{}/", dir.path().display())));
    sh("for key in a b c; do age-keygen -o $key; done; (echo '# the second key'; age-keygen -y b) >b.pub");
    let key = sh("age-keygen -y a");

    run(&format!("backup @shop --recipient {} --recipients-file @b.pub", key.trim())).ok();
    assert!(sh("age -d -i b shop | tee plain").contains("open-sesame"));
    assert_eq!(sh("grep -c open-sesame shop || true; stat -c %a shop"), "0\n600\n");
    run("restore @shop --verify-only").refused(&["encrypted to a public key", "--identity FILE"]);
    run("restore @shop --verify-only --identity @c").refused(&["not encrypted to any of these keys"]);
    run("backup @shop").refused(&["the existing file is encrypted", "--recipient"]);
    sh("head -c -1 shop >cut; age -a -R b.pub plain >ascii");
    run("restore @cut --verify-only --identity @a").refused(&["truncated or damaged"]);
    run("restore @ascii --verify-only --identity @c --identity @b").ok();
    assert!(run("restore @plain --verify-only --identity @a").exited(0).stderr.contains("is not encrypted"));

    sh("printf 'two words\\r\\n' >passphrase; echo 'two words ' >wrong");
    run("backup @shop --passphrase-file @passphrase").ok();
    run("restore @shop --verify-only --passphrase-file @wrong")
        .refused(&["the passphrase is wrong", "white space"]);
    run("restore @shop --verify-only --identity @a").refused(&["encrypted with a passphrase"]);
    run("restore @shop --verify-only").refused(&["not a terminal", "--passphrase-file"]);
    sh("printf 'two words' >passphrase");
    n2.start();
    n2.ok(&format!("restore {0}/shop --passphrase-file {0}/passphrase", dir.path().display()));
    assert_eq!(n2.ok("export"), FILE);
}
