use proptest::{prelude::*, sample::select};
use tidemill_types::user::{Grant, MAX_GRANTS, Permission, ResourceKind, is_allowed};

use super::*;

fn acl(
    user: &str,
    permission: i8,
    operation: i8,
    (resource_type, name, pattern_type): (i8, &str, i8),
) -> NewAcl {
    let (principal, host, resource_name) = (format!("User:{user}"), WILDCARD.to_owned(), name.to_owned());
    NewAcl { resource_type, resource_name, pattern_type, principal, host, operation, permission }
}

fn from_host(acl: NewAcl) -> NewAcl {
    NewAcl { host: "192.0.2.1".to_owned(), ..acl }
}

fn refused(acls: &[NewAcl]) -> Vec<usize> {
    translate(acls).refused.iter().map(|refused| refused.index).collect()
}

const SECRET: (i8, &str, i8) = (TOPIC, "secret", LITERAL);
const TOPICS: (i8, &str, i8) = (TOPIC, WILDCARD, LITERAL);
const THE_CLUSTER: (i8, &str, i8) = (CLUSTER, CLUSTER_NAME, LITERAL);

#[test]
fn every_accepted_acl_reads_back_as_itself() {
    let mut accepted = 0;
    for given in [
        SECRET,
        (GROUP, "my g", PREFIXED),
        (TRANSACTIONAL_ID, WILDCARD, LITERAL),
        THE_CLUSTER,
        (CLUSTER, WILDCARD, LITERAL),
        (0, "a", LITERAL),
    ] {
        for (effect, operation) in
            (0..5).flat_map(|effect| (0..=20).map(move |operation| (effect, operation)))
        {
            let Ok(stored) = grant(&acl("app", effect, operation, given)) else { continue };
            assert_eq!(resource(&stored), (given.0, given.1.to_owned(), given.2));
            assert_eq!((permission_type(&stored), operations(&stored)), (effect, &[operation][..]));
            assert_eq!(Grant::parse(&stored.to_string()).unwrap(), [stored]);
            accepted += 1;
        }
    }
    assert_eq!(accepted, 2 * (3 * 9 + 8));
}

#[test]
fn deleting_one_acl_of_manage_keeps_the_others() {
    let left = |text: &str, deleted: i8| -> Vec<String> {
        let stored = Grant::parse(text).unwrap().remove(0);
        without(&stored, |operation| operation == deleted).iter().map(Grant::to_string).collect()
    };
    assert_eq!(left("manage:topic:t", DELETE), ["create:topic:t", "alter:topic:t", "configure:topic:t"]);
    assert_eq!(left("deny:manage:group:g", DELETE), ["deny:configure:group:g"]);
    assert_eq!(left("manage:topic:t", ALL), ["manage:topic:t"]);
    assert_eq!(left("read:topic:t", ALL), ["read:topic:t"]);
    assert!(left("manage:cluster", ALL).is_empty());
    assert_eq!(left("read:exchange:x", READ), ["read:exchange:x"]);
}

#[test]
fn each_principal_has_its_own_user() {
    let mut names = std::collections::BTreeSet::new();
    for text in [
        "User:app",
        "User:*",
        "User:CN=app",
        "User:CN=App",
        r"User:CN=app,O=A\, Inc.",
        "User:O=x",
        "User:CN=*",
    ] {
        let user = Principal::parse(text).unwrap();
        assert_eq!(Principal::texts(&user.name, user.identity.as_slice())[0], text);
        assert!(names.insert(user.name));
    }
    for text in ["app", "User:", "Group:ops", "User:a b", "User:CN=app, O=x", "User:cn=app"] {
        assert!(Principal::parse(text).unwrap_err().starts_with("invalid principal"), "{text}");
    }
}

#[test]
fn a_refused_denial_takes_only_the_acls_that_it_narrows() {
    let mut acls = [
        from_host(acl("app", DENY, READ, SECRET)),
        acl("app", ALLOW, READ, TOPICS),
        acl("*", ALLOW, ALL, (TOPIC, "sec", PREFIXED)),
        acl("other", ALLOW, READ, SECRET),
        acl("app", ALLOW, WRITE, SECRET),
        acl("app", ALLOW, READ, (TOPIC, "secrets", PREFIXED)),
        acl("app", ALLOW, READ, (GROUP, WILDCARD, LITERAL)),
        acl("app", DENY, READ, TOPICS),
    ];
    assert_eq!(refused(&acls), [0, 1, 2]);
    assert_eq!(
        translate(&acls).refused[1].reason,
        r#"it would allow too much without the refused DENY READ on LITERAL TOPIC "secret" for "User:app" from "192.0.2.1""#
    );
    acls[0] = NewAcl { principal: "Group:interns".to_owned(), ..acl("", DENY, READ, SECRET) };
    assert_eq!(refused(&acls), [0, 1, 2, 3]);
    acls[0] = from_host(acl("app", ALLOW, READ, SECRET));
    assert_eq!(refused(&acls), [0]);
}

#[test]
fn a_user_with_too_many_acls_does_not_escape_its_denials() {
    let mut acls = vec![acl("*", ALLOW, READ, TOPICS)];
    acls.extend((0..=MAX_GRANTS).map(|n| acl("app", DENY, READ, (TOPIC, &n.to_string(), LITERAL))));
    assert_eq!(translate(&acls).users, []);
    assert!(refused(&acls[..=MAX_GRANTS]).is_empty());
}

fn any_acl() -> impl Strategy<Value = NewAcl> {
    let resources = vec![SECRET, TOPICS, THE_CLUSTER, (TOPIC, "sec", PREFIXED), (GROUP, "secret", PREFIXED)];
    (select(vec!["app", "other", "*"]), DENY..=ALLOW, ALL..=IDEMPOTENT_WRITE, select(resources))
        .prop_map(|(user, effect, operation, resource)| acl(user, effect, operation, resource))
}

proptest! {
    #[test]
    fn refusing_some_acls_never_allows_more(set in prop::collection::vec((any_acl(), any::<bool>()), 0..30)) {
        let grants_of_app = |with_hosts: bool| -> Vec<Grant> {
            let acls = set.iter().cloned().map(|(acl, host)| if host && with_hosts { from_host(acl) } else { acl });
            let users = translate(&acls.collect::<Vec<_>>()).users.into_iter();
            users.filter(|user| user.principal.name.as_str() != "other").flat_map(|user| user.grants).collect()
        };
        let (all, some) = (grants_of_app(false), grants_of_app(true));
        for kind in ResourceKind::ALL {
            for wanted in (ALL..=IDEMPOTENT_WRITE).filter_map(|code| permission(kind, code)).filter(|p| *p != Permission::Full) {
                for name in ["secret", "second", "public"] {
                    prop_assert!(is_allowed(&all, wanted, kind, name) || !is_allowed(&some, wanted, kind, name));
                }
            }
        }
    }
}
