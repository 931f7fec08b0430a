//! The groups and the person that a token names.

use serde_json::json;
use tidemill_types::user::Identity;

use super::{
    eager,
    server::{Key, Server, with},
    trusting,
};
use crate::jwt::VerifierConfig;

#[tokio::test]
async fn each_issuer_has_its_own_claim_with_a_string_or_a_list() {
    let key = Key::es256("a");
    let (own, other) = (Server::http(&[&key]).await, Server::http(&[&key]).await);
    let oidc_group_claims = vec![(own.url.clone(), "/https:~1~1shop/roles".to_owned())];
    let verifier = eager(&VerifierConfig { oidc_group_claims, ..trusting(&[&own.url, &other.url]) });
    let both = json!({"groups": ["/Shop", "b"], "https://shop": {"roles": "c"}});
    for (server, changes, expected) in [
        (&other, both.clone(), &["/Shop", "b"][..]),
        (&own, both, &["c"]),
        (&own, json!({"groups": ["a"], "hasgroups": true}), &[]),
        (&other, json!({"groups": "a,b"}), &["a,b"]),
        (&other, json!({}), &[]),
    ] {
        let verified = verifier.verify(&key.sign(&with(&server.claims(), &changes))).await.unwrap();
        let group =
            |name: &&str| Identity::OidcGroup { issuer: server.url.clone(), group: (*name).to_owned() };
        assert_eq!(verified.groups, Ok(expected.iter().map(group).collect()), "{changes}");
    }
}

#[tokio::test]
async fn a_claim_that_cannot_be_used_has_a_reason_and_leaves_the_subject_valid() {
    let key = Key::es256("a");
    let server = Server::http(&[&key]).await;
    let verifier = eager(&trusting(&[&server.url]));
    let elsewhere = json!({"src1": {"endpoint": format!("{}/groups", server.url)}});
    for (changes, part) in [
        (json!({"groups": 7}), "\"/groups\" must be a string or a list of strings"),
        (json!({"groups": ["a", {"name": "b"}]}), "must be a string or a list of strings"),
        (json!({"groups": vec!["a"; 501]}), "has 501 groups; the limit is 500"),
        (json!({"groups": ["a", "x".repeat(5_000)]}), "1 to 253 bytes"),
        (json!({"groups": "a\nb"}), "without control characters"),
        (json!({"_claim_names": {"groups": "src1"}, "_claim_sources": elsewhere}), "/roles"),
        (json!({"hasgroups": true}), "/roles"),
    ] {
        let verified = verifier.verify(&key.sign(&with(&server.claims(), &changes))).await.unwrap();
        let why = verified.groups.unwrap_err();
        assert!(why.contains(part) && why.len() < 500 && !why.contains(char::is_control), "{why:?}");
    }
    assert_eq!(server.requests(), 2, "only the discovery document and the keys");
}

#[tokio::test]
async fn the_person_is_the_first_name_in_the_token_within_a_limit() {
    let key = Key::es256("a");
    let server = Server::http(&[&key]).await;
    let verifier = eager(&trusting(&[&server.url]));
    for (changes, expected) in [
        (json!({"preferred_username": "al", "email": "al@shop.test"}), "al".to_owned()),
        (json!({"preferred_username": "", "email": 7, "upn": "al@shop"}), "al@shop".to_owned()),
        (json!({"email": "\u{e9}".repeat(1_000)}), "\u{e9}".repeat(126)),
    ] {
        let verified = verifier.verify(&key.sign(&with(&server.claims(), &changes))).await.unwrap();
        assert_eq!(verified.person, Some(expected));
    }
}
