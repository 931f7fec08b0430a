//! Where keys come from, and when.

use std::{fs, sync::Arc, time::Duration};

use serde_json::json;
use tidemill_types::user::Identity;

use super::{
    FOREVER, assert_rejected, assert_unavailable, eager,
    server::{Key, Mode, Server, authority, with},
    trusting, until,
};
use crate::jwt::{KubernetesIssuer, Verifier, VerifierConfig, source::Source};

const CLUSTER: &str = "https://kubernetes.test";

async fn assert_fetch_fails(server: &Server, part: &str) {
    let why = Source::oidc(&server.url, None).unwrap().fetch().await.map(drop).unwrap_err();
    assert!(why.contains(part), "{why:?} lacks {part:?}");
}

#[test]
fn the_configuration_is_validated_without_a_runtime() {
    let error = |config: &VerifierConfig| Verifier::new(config).unwrap_err().to_string();
    Verifier::new(&trusting(&["https://id.test/realm/", "http://127.0.0.1:1", "http://[::1]:1"])).unwrap();
    for (url, why) in [
        ("http://id.test", "must use https"),
        ("http://localhost:1", "must use https"),
        ("ftp://127.0.0.1", "must use https"),
        ("id.test", "expected an https URL"),
        ("https://id.test?a=b", "must not have a query"),
        ("https://me:hunter2@id.test", "must not contain a user name"),
    ] {
        let kubernetes = Some(KubernetesIssuer { url: url.to_owned(), dir: "unused".into() });
        for config in [trusting(&[url]), VerifierConfig { kubernetes, ..trusting(&[]) }] {
            let error = error(&config);
            assert!(error.contains(why) && !error.contains("hunter2"), "{error}");
        }
    }
    let valid = trusting(&["https://id.test"]);
    assert!(error(&VerifierConfig { audience: String::new(), ..valid.clone() }).contains("audience"));

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ca.crt");
    let config = VerifierConfig { oidc_ca_file: Some(file.clone()), ..valid };
    assert!(error(&config).contains("cannot read"));
    for text in ["text", "-----BEGIN CERTIFICATE-----\nYWJj\n-----END CERTIFICATE-----\n"] {
        fs::write(&file, text).unwrap();
        assert!(error(&config).contains("invalid CA file"));
    }
}

#[tokio::test]
async fn service_account_keys_come_only_from_the_api_server() {
    let (ca, key, next) = (authority(), Key::rs256("a"), Key::es256("b"));
    let (api, elsewhere) = (Server::start(&[&key], Some(&ca)).await, Server::http(&[]).await);
    api.site.lock().discovery = json!({"issuer": CLUSTER, "jwks_uri": format!("{}/keys", elsewhere.url)});
    let dir = tempfile::tempdir().unwrap();
    let kubernetes = Some(KubernetesIssuer { url: format!("{}/", api.url), dir: dir.path().to_owned() });
    let verifier = eager(&VerifierConfig { kubernetes, ..trusting(&[]) });
    let claims = with(&api.claims(), &json!({"iss": CLUSTER, "sub": "system:serviceaccount:shop:cart"}));

    fs::write(dir.path().join("token"), "first\n").unwrap();
    fs::write(dir.path().join("ca.crt"), authority().0.certificate).unwrap();
    assert_unavailable(&verifier, &key.sign(&claims)).await;
    assert!(
        matches!(&verifier.issuers_without_keys()[..], [why] if why.starts_with("cannot fetch the keys of https://"))
    );
    fs::write(dir.path().join("ca.crt"), &ca.0.certificate).unwrap();
    let cart = Identity::ServiceAccount { namespace: "shop".to_owned(), name: "cart".to_owned() };
    assert_eq!(verifier.verify(&key.sign(&claims)).await.unwrap().identity, cart);
    assert!(verifier.issuers_without_keys().is_empty());

    for (changes, why) in [
        (json!({"iss": api.url}), "unknown issuer"),
        (json!({"sub": "system:node:a"}), "is not system:serviceaccount:NAMESPACE:NAME"),
        (json!({"sub": "system:serviceaccount:shop:cart:x"}), "is not system:serviceaccount"),
        (json!({"sub": "system:serviceaccount::cart"}), "invalid ServiceAccount namespace"),
    ] {
        assert_rejected(&verifier, &key.sign(&with(&claims, &changes)), why).await;
    }

    fs::write(dir.path().join("token"), "second").unwrap();
    api.site.lock().keys.push(next.jwk());
    assert_eq!(verifier.verify(&next.sign(&claims)).await.unwrap().identity, cart);
    let fetch = |token: &str| {
        ["/.well-known/openid-configuration", "/openid/v1/jwks"]
            .map(|path| (path.to_owned(), Some(format!("Bearer {token}"))))
    };
    // The unknown issuer caused a fetch too.
    assert_eq!(api.site.lock().requests, [fetch("first"), fetch("first"), fetch("second")].concat());
    assert_eq!(elsewhere.requests(), 0);
}

#[tokio::test]
async fn a_new_issuer_name_is_fetched_and_the_old_one_lasts_a_day() {
    let key = Key::es256("a");
    let api = Server::http(&[&key]).await;
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("token"), "unused").unwrap();
    let kubernetes = Some(KubernetesIssuer { url: api.url.clone(), dir: dir.path().to_owned() });
    let verifier = eager(&VerifierConfig { kubernetes, ..trusting(&[]) });
    let [old, new, unknown] = [api.url.as_str(), CLUSTER, "https://other.test"].map(|issuer| {
        key.sign(&with(&api.claims(), &json!({"iss": issuer, "sub": "system:serviceaccount:shop:cart"})))
    });
    verifier.verify(&old).await.unwrap();

    api.site.lock().discovery["issuer"] = CLUSTER.into();
    verifier.verify(&new).await.unwrap();
    assert_rejected(&verifier, &unknown, "unknown issuer").await;
    verifier.verify(&old).await.unwrap();
    assert_eq!(api.requests(), 6);

    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(24 * 3_600 + 1)).await;
    tokio::time::resume();
    assert_rejected(&verifier, &unknown, "unknown issuer").await;
    assert_rejected(&verifier, &old, "unknown issuer").await;
    verifier.verify(&new).await.unwrap();
}

#[tokio::test]
async fn an_https_issuer_needs_a_trusted_ca_and_https_keys() {
    let (ca, key) = (authority(), Key::es256("a"));
    let (server, plain) = (Server::start(&[&key], Some(&ca)).await, Server::http(&[&key]).await);
    let token = key.sign(&server.claims());
    assert_unavailable(&eager(&trusting(&[&server.url])), &token).await;

    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, &ca.0.certificate).unwrap();
    let config = VerifierConfig { oidc_ca_file: Some(file.path().to_owned()), ..trusting(&[&server.url]) };
    eager(&config).verify(&token).await.unwrap();

    server.site.lock().discovery["jwks_uri"] = format!("{}/keys", plain.url).into();
    assert_unavailable(&eager(&config), &token).await;
    assert_eq!(plain.requests(), 0);
}

#[tokio::test]
async fn bad_responses_fail_the_fetch() {
    let key = Key::es256("a");
    let (server, elsewhere) = (Server::http(&[]).await, Server::http(&[&key]).await);
    server.site.lock().keys = vec![key.jwk(); 101];
    assert_fetch_fails(&server, "101 keys; the limit is 100").await;
    server.site.lock().keys = vec!["x".repeat(1 << 20).into()];
    assert_fetch_fails(&server, "larger than 1048576 bytes").await;
    server.site.lock().discovery["jwks_uri"] = elsewhere.url.replace("http", "ftp").into();
    assert_fetch_fails(&server, "invalid jwks_uri").await;
    server.site.lock().discovery = elsewhere.site.lock().discovery.clone();
    assert_fetch_fails(&server, "the discovery document names the issuer").await;
    server.site.lock().discovery = json!({});
    assert_fetch_fails(&server, "unexpected response").await;
    server.site.lock().mode = Mode::Redirect(elsewhere.url.clone());
    assert_fetch_fails(&server, "307").await;
    assert_eq!(elsewhere.requests(), 0);
}

#[tokio::test]
async fn a_new_key_is_fetched_and_a_withdrawn_key_stops_working() {
    let (old, new) = (Key::es256("old"), Key::es256("new"));
    let server = Server::http(&[&old]).await;
    let verifier = eager(&trusting(&[&server.url]));
    let token = old.sign(&server.claims());
    verifier.verify(&token).await.unwrap();

    server.site.lock().keys = vec![new.jwk()];
    verifier.verify(&token).await.unwrap();
    verifier.verify(&new.sign(&server.claims())).await.unwrap();
    assert_rejected(&verifier, &token, "unknown key").await;
}

#[tokio::test]
async fn unknown_keys_share_one_fetch_per_cooldown() {
    let (key, unknown) = (Key::es256("a"), Key::es256("unknown"));
    let server = Server::http(&[&key]).await;
    let config = trusting(&[&server.url]);
    let token = unknown.sign(&server.claims());

    let verifier = eager(&config);
    futures::future::join_all((0..20).map(|_| assert_rejected(&verifier, &token, "unknown key"))).await;
    assert_eq!(server.requests(), 2);

    let verifier = Verifier::with_cooldown(&config, FOREVER).unwrap();
    // A caller that gives up does not cancel the fetch that it started.
    assert!(futures::FutureExt::now_or_never(verifier.verify(&token)).is_none());
    until(async || server.requests() == 4).await;
    for _ in 0..20 {
        assert_rejected(&verifier, &token, "unknown key").await;
    }
    assert_eq!(server.requests(), 4);

    server.site.lock().mode = Mode::Fail;
    let verifier = Verifier::with_cooldown(&config, FOREVER).unwrap();
    for _ in 0..20 {
        assert_unavailable(&verifier, &token).await;
    }
    assert_eq!(server.requests(), 5);
}

#[tokio::test]
async fn an_issuer_that_hangs_delays_neither_cached_keys_nor_other_issuers() {
    let (key, unknown) = (Key::es256("a"), Key::es256("unknown"));
    let (server, healthy) = (Server::http(&[&key]).await, Server::http(&[&key]).await);
    let verifier = eager(&trusting(&[&server.url, &healthy.url]));
    let token = |subject: &str| key.sign(&with(&server.claims(), &json!({"sub": subject})));
    verifier.verify(&token("before")).await.unwrap();

    server.site.lock().mode = Mode::Hang;
    let stuck = unknown.sign(&server.claims());
    let meanwhile = async {
        until(async || server.requests() == 3).await;
        futures::FutureExt::now_or_never(verifier.verify(&token("during"))).unwrap().unwrap();
        verifier.verify(&key.sign(&healthy.claims())).await.unwrap();
    };
    tokio::join!(assert_unavailable(&verifier, &stuck), meanwhile);
    verifier.verify(&token("after")).await.unwrap();
}

#[tokio::test]
async fn keep_fresh_retries_and_then_notices_a_withdrawn_key() {
    let key = Key::es256("a");
    let server = Server::http(&[&key]).await;
    server.site.lock().mode = Mode::Fail;
    let verifier = Arc::new(Verifier::with_cooldown(&trusting(&[&server.url]), FOREVER).unwrap());
    let background = Arc::clone(&verifier);
    let task = tokio::spawn(async move { background.keep_fresh().await });
    until(async || server.requests() > 0).await;
    server.site.lock().mode = Mode::Serve;
    let token = key.sign(&server.claims());
    until(async || verifier.verify(&token).await.is_ok()).await;

    server.site.lock().keys.clear();
    // The task must be waiting for its next fetch before the clock jumps.
    tokio::task::yield_now().await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(301)).await;
    tokio::time::resume();
    until(async || verifier.verify(&token).await.is_err()).await;
    assert_rejected(&verifier, &token, "unknown key").await;
    task.abort();
}
