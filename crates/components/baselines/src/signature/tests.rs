//! Tests that valid signatures are accepted and that each invalid signature is reported with its signer.

use super::*;
use crate::samples::{at, baseline, file};
use model::stored::Versioned;

fn seed(byte: u8) -> String {
    STANDARD.encode([byte; 32])
}

fn signer(byte: u8, expires: Option<Timestamp>) -> SignerRecord {
    SignerRecord {
        public_key: public_key(&seed(byte)).unwrap(),
        private_key: None,
        added: at(0),
        by: "root on n1".to_owned(),
        expires,
    }
}

fn text() -> String {
    String::from_utf8(Versioned::encode(baseline(&[("/usr/lib/a", file(1))]))).unwrap()
}

fn signed(signatures: Vec<BaselineSignature>) -> SignedBaseline {
    SignedBaseline { text: text(), signatures }
}

/// RFC 8032, section 7.1, test 1.
#[test]
fn keys_match_rfc_8032() {
    let hex = |text: &str| {
        let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
        STANDARD.encode((0..text.len()).step_by(2).map(byte).collect::<Vec<_>>())
    };
    let seed = hex("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60");
    let public = hex("d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a");
    assert_eq!(public_key(&seed).unwrap(), public);
    assert!(check_public_key(&public).is_ok());
}

#[test]
fn one_valid_signature_suffices_and_others_are_ignored() {
    let signers = BTreeMap::from([("alice".to_owned(), signer(1, None))]);
    let alice = sign("alice", &seed(1), &text()).unwrap();
    let (read, good) = verify(&signed(vec![alice.clone()]), &signers).unwrap();
    assert_eq!((read.generation.0, good.into_iter().collect::<Vec<_>>()), (3, vec!["alice".to_owned()]));
    let mallory = sign("mallory", &seed(2), &text()).unwrap();
    let (_, good) = verify(&signed(vec![mallory, alice.clone(), alice]), &signers).unwrap();
    assert_eq!(good.len(), 1, "a signer counts only once");
}

#[test]
fn invalid_signatures_are_reported_by_signer() {
    let expired = signer(1, Some(at(1_000)));
    let signers = BTreeMap::from([("alice".to_owned(), signer(1, None)), ("bob".to_owned(), expired)]);
    let good = sign("alice", &seed(1), &text()).unwrap();
    let refused =
        |signature: BaselineSignature| verify(&signed(vec![signature]), &signers).unwrap_err().to_string();
    assert!(refused(sign("mallory", &seed(1), &text()).unwrap()).contains("`mallory` is not an enrolled"));
    assert!(refused(sign("alice", &seed(2), &text()).unwrap()).contains("different key"));
    assert!(refused(sign("alice", &seed(1), "something else").unwrap()).contains("different content"));
    assert!(refused(sign("bob", &seed(1), &text()).unwrap()).contains("expired"));
    assert!(refused(BaselineSignature { signature: "?".to_owned(), ..good }).contains("malformed signature"));
    assert!(verify(&signed(Vec::new()), &signers).unwrap_err().to_string().contains("unsigned"));
}

#[test]
fn modified_text_is_refused() {
    let signers = BTreeMap::from([("alice".to_owned(), signer(1, None))]);
    let mut signed = signed(vec![sign("alice", &seed(1), &text()).unwrap()]);
    signed.text = signed.text.replacen("root on n1", "root on n2", 1);
    assert!(matches!(verify(&signed, &signers), Err(BaselineVerifyError::NotSigned(_))));
}

#[test]
fn future_format_and_invalid_document_have_distinct_errors() {
    let read = |text: String| verify(&SignedBaseline { text, signatures: Vec::new() }, &BTreeMap::new());
    let future = text().replacen("\"version\":1", "\"version\":99", 1);
    assert!(read(future).unwrap_err().to_string().contains("newer Steadfast"));
    assert!(read("{}".to_owned()).unwrap_err().to_string().contains("not a Steadfast document"));
}

#[test]
fn invalid_key_is_refused() {
    for bad in ["", "x", "AAAA", &STANDARD.encode([1; 31])] {
        assert_eq!(sign("alice", bad, "text"), Err(InvalidKeyError));
        assert_eq!(check_public_key(bad), Err(InvalidKeyError));
    }
}

#[test]
fn bundle_is_parsed_only_after_valid_bundle_signature() {
    let signers = BTreeMap::from([("alice".to_owned(), signer(1, Some(at(5_000))))]);
    let signed = |text: &str, signature| SignedBundle { text: text.to_owned(), signatures: vec![signature] };
    let refused =
        |bundle: &SignedBundle, now| verify_bundle(bundle, &signers, at(now)).unwrap_err().to_string();
    // The text is not a bundle, but the signature is checked before the text is parsed.
    let not_enrolled = signed("x", sign_bundle("mallory", &seed(2), "x").unwrap());
    assert!(refused(&not_enrolled, 1_000).contains("`mallory` is not an enrolled signer"));
    let wrong_key = signed("x", sign_bundle("alice", &seed(2), "x").unwrap());
    assert!(refused(&wrong_key, 1_000).contains("different key"));
    let baseline = signed(&text(), sign("alice", &seed(1), &text()).unwrap());
    assert!(refused(&baseline, 1_000).contains("signed different content"), "a baseline signature");
    let good = signed("x", sign_bundle("alice", &seed(1), "x").unwrap());
    assert!(refused(&good, 6_000).contains("expired"));
    assert!(refused(&good, 1_000).contains("not a bundle"));
}
