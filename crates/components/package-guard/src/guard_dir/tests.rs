//! Tests of the policy, permit and note files.

use super::*;
use crate::decision::tests::baseline;
use model::stored::{GuardDeed, SignedBaseline, SignerRecord};
use std::collections::BTreeMap;

/// The seed of a key, in base64.
const SEED: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

/// Builds a policy with `baseline`, signed by `cluster`.
pub(crate) fn signed_policy(baseline: &Baseline) -> GuardPolicy {
    let text = String::from_utf8(Versioned::encode(baseline)).unwrap();
    let signature = baselines::signature::sign("cluster", SEED, &text).unwrap();
    let signer = SignerRecord {
        public_key: baselines::signature::public_key(SEED).unwrap(),
        private_key: None,
        added: Timestamp::from_unix_ms(0),
        by: "root on n1".to_owned(),
        expires: None,
    };
    GuardPolicy {
        cluster: "shop".parse().unwrap(),
        node: "n1".parse().unwrap(),
        baseline: SignedBaseline { text, signatures: vec![signature] },
        signers: BTreeMap::from([("cluster".to_owned(), signer)]),
        written: Timestamp::from_unix_ms(2_000),
    }
}

/// Writes a dpkg database under `root` that lists this package as installed.
pub(crate) fn mark_installed(root: &Path, name: &str, version: &str) {
    let dir = root.join("var/lib/dpkg");
    std::fs::create_dir_all(&dir).unwrap();
    let stanza = format!(
        "Package: {name}\nStatus: install ok installed\nArchitecture: all\nVersion: {version}\nDescription: x\n\n"
    );
    std::fs::write(dir.join("status"), stanza).unwrap();
}

fn temp_guard_dir() -> (tempfile::TempDir, GuardDir) {
    let dir = tempfile::tempdir().unwrap();
    let guard_dir = GuardDir::in_data_dir(dir.path());
    (dir, guard_dir)
}

#[test]
fn modified_or_truncated_policy_is_rejected() {
    let (_dir, guard_dir) = temp_guard_dir();
    assert!(matches!(guard_dir.policy(), Err(PolicyError::None)));
    let policy = signed_policy(&baseline());
    guard_dir.set_policy(Some(&policy)).unwrap();
    assert_eq!(guard_dir.policy().unwrap().baseline, baseline());
    let mut changed = policy;
    changed.baseline.text = changed.baseline.text.replace("4.0-1", "1.0-1");
    guard_dir.set_policy(Some(&changed)).unwrap();
    assert!(guard_dir.policy().unwrap_err().to_string().contains("signed different content"));
    let whole = std::fs::read(guard_dir.path().join("policy.json")).unwrap();
    for length in [0, 1, whole.len() / 2, whole.len() - 1] {
        std::fs::write(guard_dir.path().join("policy.json"), &whole[..length]).unwrap();
        assert!(matches!(guard_dir.policy(), Err(PolicyError::Damaged { .. })));
    }
    guard_dir.set_policy(None).unwrap();
    guard_dir.set_policy(None).unwrap();
    assert!(matches!(guard_dir.policy(), Err(PolicyError::None)));
}

#[test]
fn permits_expire_and_concurrent_updates_are_not_lost() {
    let (_dir, guard_dir) = temp_guard_dir();
    let permit = |package: String, until| Permit {
        package,
        version: None,
        until: Timestamp::from_unix_ms(until),
        reason: "test".to_owned(),
        by: "root".to_owned(),
    };
    std::thread::scope(|scope| {
        for n in 0..8 {
            let guard_dir = &guard_dir;
            scope.spawn(move || {
                let now = Timestamp::from_unix_ms(0);
                guard_dir.change_permits(now, |all| all.push(permit(format!("p{n}"), 10 + n))).unwrap();
            });
        }
    });
    assert_eq!(guard_dir.permits().len(), 8);
    guard_dir.change_permits(Timestamp::from_unix_ms(14), |_| {}).unwrap();
    assert_eq!(guard_dir.permits().len(), 3);
    std::fs::write(guard_dir.path().join("permits.json"), b"damaged").unwrap();
    assert_eq!(guard_dir.permits(), []);
}

#[test]
fn notes_are_ordered_and_corrupt_ones_are_removed() {
    let (_dir, guard_dir) = temp_guard_dir();
    let note = |installer: &str| GuardNote {
        at: Timestamp::from_unix_ms(1),
        installer: installer.to_owned(),
        what: GuardDeed::Refused { packages: Vec::new(), reasons: Vec::new() },
    };
    guard_dir.write_note(&note("apt")).unwrap();
    guard_dir.write_note(&note("dpkg")).unwrap();
    std::fs::write(guard_dir.path().join("notes/0.json"), b"cut").unwrap();
    let unreadable = guard_dir.path().join("notes/1.json");
    std::os::unix::fs::symlink(&unreadable, &unreadable).unwrap();
    let installers: Vec<String> = guard_dir.notes().into_iter().map(|(_, note)| note.installer).collect();
    assert_eq!(installers, ["apt", "dpkg"]);
    assert!(!guard_dir.path().join("notes/0.json").exists() && unreadable.is_symlink());
}
