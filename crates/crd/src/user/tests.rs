use serde_json::{Value, json};
use tidemill_types::user::{Identity, Quotas};

use super::*;
use crate::cluster::Security;

/// A User `app` of the Cluster `data/main`.
fn user(namespace: &str, mut spec: Value) -> User {
    spec["clusterRef"] = json!({"name": "main", "namespace": "data"});
    let mut user = User::new("app", serde_json::from_value(spec).unwrap());
    user.metadata.namespace = Some(namespace.to_owned());
    user
}

fn security(grants: &[&str], quotas: &Value) -> Security {
    let delegation = json!({"namespace": "shop", "grants": grants, "quotas": quotas});
    serde_json::from_value(json!({"delegations": [delegation]})).unwrap()
}

fn allowed(user: &User, security: &Security) -> Allowed {
    match decide(user, Some(security)) {
        Access::Allowed(allowed) => allowed,
        Access::Denied(verdict) => panic!("{verdict:?}"),
    }
}

fn grants(allowed: &Allowed) -> Vec<String> {
    allowed.grants.iter().map(ToString::to_string).collect()
}

fn problem(allowed: &Allowed) -> (&str, &str) {
    let verdict = allowed.problem.as_ref().unwrap();
    (&verdict.reason, &verdict.message)
}

#[test]
fn names_depend_on_the_namespace() {
    let (own, other) = (user("data", json!({})), user("shop", json!({})));
    assert_eq!([own.username(), other.username()], ["app", "shop.app"]);
    assert_eq!(other.claim_owner(), "User shop/app");
}

#[test]
fn a_user_without_an_identity_gets_a_secret() {
    for (spec, secret) in [
        (json!({}), Some("app")),
        (json!({"serviceAccountName": "a"}), None),
        (json!({"certificateCommonName": "a"}), None),
        (json!({"oidc": {"issuer": "https://i", "subject": "s"}}), None),
        (json!({"serviceAccountName": "a", "secretName": "s"}), Some("s")),
    ] {
        assert_eq!(user("data", spec).secret_name(), secret);
    }
}

#[test]
fn the_namespace_of_the_cluster_needs_no_delegation() {
    let spec =
        json!({"grants": ["manage:cluster"], "certificateCommonName": "ops", "quotas": {"connections": 3}});
    let got = allowed(&user("data", spec), &Security::default());
    assert_eq!((grants(&got), &got.problem), (vec!["manage:cluster".to_owned()], &None));
    assert_eq!(got.identities, [Identity::Certificate { common_name: "ops".to_owned() }]);
    assert_eq!(got.quotas, Quotas { connections: 3, ..Quotas::default() });
}

#[test]
fn without_security_or_a_delegation_there_is_no_user() {
    let delegating = security(&["manage:cluster"], &Value::Null);
    for (namespace, security, reason) in
        [("data", None, "SecurityDisabled"), ("other", Some(&delegating), "NotDelegated")]
    {
        let Access::Denied(verdict) = decide(&user(namespace, json!({})), security) else {
            panic!("{reason}")
        };
        assert_eq!(verdict.reason, reason);
        assert!(verdict.message.contains("Cluster data/main"), "{}", verdict.message);
    }
}

#[test]
fn narrowing_a_delegation_removes_the_grants_outside_it() {
    let user = user("shop", json!({"grants": ["read,write:topic:shop-orders"]}));
    let wide = allowed(&user, &security(&["all:topic:shop-*"], &Value::Null));
    assert_eq!((wide.grants.len(), wide.problem), (2, None));
    let narrow = allowed(&user, &security(&["read:topic:shop-*"], &Value::Null));
    assert_eq!(grants(&narrow), ["read:topic:shop-orders"]);
    let message = "spec.grants[0]: write:topic:shop-orders is not delegated; \
                   the Cluster delegates to namespace shop: read:topic:shop-*";
    assert_eq!(problem(&narrow), ("ExceedsDelegation", message));
    assert_eq!(allowed(&user, &security(&["everything"], &Value::Null)).grants, []);
}

#[test]
fn an_invalid_grant_is_left_out() {
    let got =
        allowed(&user("data", json!({"grants": ["read:topic:a", "send:topic:b"]})), &Security::default());
    assert_eq!(grants(&got), ["read:topic:a"]);
    let (reason, message) = problem(&got);
    assert!(reason == "InvalidSpec" && message.starts_with("spec.grants[1]: invalid grant"), "{message}");
}

#[test]
fn too_many_grants_give_none() {
    let texts: Vec<String> = (0..50).map(|n| format!("all:queue:q{n}")).collect();
    let got = allowed(&user("data", json!({"grants": texts})), &Security::default());
    assert!(got.grants.is_empty() && problem(&got).1.contains("300 grants"), "{got:?}");
}

#[test]
fn a_group_replaces_the_secret_and_is_allowed_only_beside_the_cluster() {
    let spec = json!({"oidcGroup": {"issuer": "https://i", "group": "shop"}});
    let own = user("data", spec.clone());
    let group = Identity::OidcGroup { issuer: "https://i".into(), group: "shop".into() };
    assert_eq!(allowed(&own, &Security::default()).identities, [group]);
    assert_eq!(own.secret_name(), None);
    let got = allowed(&user("shop", spec), &security(&[], &Value::Null));
    assert!(got.identities.is_empty() && problem(&got).1.contains("spec.oidcGroup is"), "{got:?}");
}

#[test]
fn another_namespace_can_name_only_its_own_service_accounts() {
    let oidc = json!({"issuer": "https://i", "subject": "s"});
    let spec = json!({"serviceAccountName": "web", "certificateCommonName": "ops", "oidc": oidc});
    let got = allowed(&user("shop", spec), &security(&[], &Value::Null));
    assert_eq!(got.identities, [Identity::ServiceAccount { namespace: "shop".into(), name: "web".into() }]);
    let (_, message) = problem(&got);
    assert!(
        message.contains("spec.oidc is") && message.contains("spec.certificateCommonName is"),
        "{message}"
    );
}

#[test]
fn delegated_quotas_are_defaults_and_maximums() {
    let ceilings = json!({"bytesInPerSecond": "1Ki", "requestsPerSecond": 100, "connections": 10});
    let asked = json!({"quotas": {"bytesOutPerSecond": "2k", "requestsPerSecond": 50, "connections": 11}});
    let got = allowed(&user("shop", asked), &security(&[], &ceilings));
    let expected = Quotas {
        bytes_in_per_second: 1024,
        bytes_out_per_second: 2000,
        requests_per_second: 50,
        connections: 10,
    };
    assert_eq!(got.quotas, expected);
    assert!(problem(&got).1.starts_with("spec.quotas.connections: 11 exceeds the delegated 10;"));
}

#[test]
fn a_quota_of_zero_does_not_lift_the_limit() {
    let (zero, one) = (json!({"bytesInPerSecond": "0"}), json!({"bytesInPerSecond": "1Mi"}));
    for (asked, ceiling) in [(&zero, &one), (&one, &zero)] {
        let user = user("shop", json!({"grants": ["read:topic:a"], "quotas": asked}));
        let got = allowed(&user, &security(&["read:topic:*"], ceiling));
        assert!(got.grants.is_empty() && problem(&got).1.contains("bytesInPerSecond must be"), "{got:?}");
    }
}

#[test]
fn an_invalid_denial_takes_the_grants_with_it() {
    for typo in ["deny:raed:topic:a", "deni:read:topic:a", "DENY read topic a"] {
        let own = user("data", json!({"grants": ["read:topic:*", "deny:write:topic:a", typo]}));
        assert_eq!(grants(&allowed(&own, &Security::default())), ["deny:write:topic:a"], "{typo}");
        let tenant = user("shop", json!({"grants": ["read:topic:*"]}));
        assert_eq!(allowed(&tenant, &security(&["read:topic:*", typo], &Value::Null)).grants, []);
    }
}

#[test]
fn a_user_has_its_own_denials_and_those_of_its_delegation() {
    let user = user("shop", json!({"grants": ["read:topic:*", "deny:read:group:g"]}));
    let got = allowed(&user, &security(&["read:topic:*", "deny:read:topic:pay"], &Value::Null));
    assert_eq!(grants(&got), ["deny:read:topic:pay", "read:topic:*", "deny:read:group:g"]);
    assert_eq!(got.problem, None);
}

#[test]
fn only_the_namespace_of_the_cluster_can_speak_for_all_users() {
    let [own, tenant] = ["data", "shop"].map(|namespace| user(namespace, json!({"username": "*"})));
    assert_eq!((own.username().as_str(), own.secret_name()), ("*", None));
    assert_eq!(tenant.username(), "shop.app");
    assert!(matches!(decide(&tenant, Some(&security(&[], &Value::Null))), Access::Denied(_)));
}

#[test]
fn a_tenant_chooses_only_its_own_and_its_delegated_usernames() {
    let mut security = security(&[], &Value::Null);
    security.delegations[0].usernames = vec!["billing.app".to_owned(), "*".to_owned()];
    for (username, is_allowed) in [
        ("shop.old", true),
        ("billing.app", true),
        ("billing.other", false),
        ("shopping.app", false),
        ("shop", false),
        ("*", false),
    ] {
        let access = decide(&user("shop", json!({"username": username})), Some(&security));
        assert_eq!(matches!(access, Access::Allowed(_)), is_allowed, "{username}: {access:?}");
    }
}

#[test]
fn an_invalid_overlap_is_reported_and_keeps_nothing() {
    let with = |time: &str| user("data", json!({"keepPreviousCredential": time}));
    assert_eq!(
        [user("data", json!({})), with("10m"), with("31d")].map(|u| u.keep_previous_ms()),
        [0, 600_000, 0]
    );
    let allowed = allowed(&with("31d"), &security(&[], &json!({})));
    assert!(problem(&allowed).1.starts_with("spec.keepPreviousCredential: must be"));
}
