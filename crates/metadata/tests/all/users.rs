//! `PutUser`, `DeleteUser` and the queries of the user table.

use tidemill_metadata::{State, needed_level};
use tidemill_types::meta::{
    Answer, Command, ControlAction, ControlAnswer, ControlCommand, ControlQuery, Query, Rejection, Request,
};
use tidemill_types::user::{
    Grant, Identity, MAX_GRANTS, MAX_IDENTITIES, MAX_USERS, NamePattern, Permission, Quotas, ResourceKind,
    ScramHash, ScramKeys, Secret, StoredCredential, UserCredentials, UserName, UserPage, UserRecord,
};
use tidemill_types::{Claim, RequestId, Revision, SessionId, Version};

use crate::harness::*;

pub(crate) fn user_name(name: &str) -> UserName {
    UserName::new(name).unwrap()
}

/// A new user that has nothing.
pub(crate) fn plain(name: &str) -> UserRecord {
    UserRecord {
        name: user_name(name),
        version: 0,
        identities: Vec::new(),
        grants: Vec::new(),
        quotas: Quotas::default(),
        credential: UserCredentials::None,
        signing_key: Secret([7; 32]),
        claim: None,
    }
}

/// A new user with every field and every variant. It is part of the golden bytes.
pub(crate) fn full() -> UserRecord {
    let grants = ["read:topic:orders", "manage:group:billing-*", "write:transaction:*", "describe:cluster"];
    let scram = ScramKeys { iterations: 4_096, salt: vec![1, 2], stored_key: vec![3], server_key: vec![4] };
    UserRecord {
        identities: vec![
            Identity::ServiceAccount { namespace: "shop".into(), name: "checkout".into() },
            Identity::Oidc { issuer: "https://id.test".into(), subject: "1234".into() },
            certificate("checkout"),
        ],
        grants: grants.iter().flat_map(|text| Grant::parse(text).unwrap()).collect(),
        quotas: Quotas {
            bytes_in_per_second: 1 << 20,
            bytes_out_per_second: 1 << 33,
            requests_per_second: 300,
            connections: 5,
        },
        credential: UserCredentials::Token(StoredCredential {
            id: "c1".into(),
            digest: Secret([0xd1; 32]),
            scram: Secret(scram),
            sqs_secret_key: Secret("sqs".into()),
        }),
        claim: Some(Claim { uid: "uid-7".into(), owner: "User shop/checkout".into() }),
        ..plain("checkout")
    }
}

pub(crate) fn put(user: UserRecord) -> ControlAction {
    ControlAction::PutUser(Box::new(user))
}

pub(crate) fn delete(name: &str, version: u64) -> ControlAction {
    ControlAction::DeleteUser { name: user_name(name), version }
}

fn certificate(name: &str) -> Identity {
    Identity::Certificate { common_name: name.to_owned() }
}

fn grant(name: String) -> Grant {
    Grant { kind: ResourceKind::Topic, pattern: NamePattern::Exact(name), permission: Permission::Read }
}

fn command(action: ControlAction) -> Command {
    Command::Control(ControlCommand { epoch: None, action })
}

pub(crate) fn get(state: &State, name: &str) -> Option<Box<UserRecord>> {
    match state.query(&Query::Control(ControlQuery::User(user_name(name)))) {
        Answer::Control(ControlAnswer::User(user)) => user,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn page(state: &State, after: Option<UserName>, unless_version: Option<u64>) -> UserPage {
    match state.query(&Query::Control(ControlQuery::Users { after, unless_version })) {
        Answer::Control(ControlAnswer::Users(page)) => page,
        other => panic!("{other:?}"),
    }
}

fn pages(state: &State) -> Vec<UserPage> {
    let next =
        |last: &UserPage| last.more.then(|| page(state, last.users.last().map(|u| u.name.clone()), None));
    std::iter::successors(Some(page(state, None, None)), next).collect()
}

fn table_version(c: &Cluster) -> u64 {
    page(&c.state, None, None).version
}

/// Sends an action that must be rejected and must leave the table alone.
fn refused(c: &mut Cluster, action: ControlAction) -> Rejection {
    let before = pages(&c.state);
    let rejection = c.no(SessionId::NONE, command(action));
    assert_eq!(pages(&c.state), before);
    rejection
}

fn mismatch(current: u64) -> Rejection {
    Rejection::VersionMismatch { current: Version(current) }
}

/// The cluster as a member sees it that starts from a snapshot.
fn reload(c: &mut Cluster) {
    let bytes = c.state.snapshot().encode().unwrap();
    let restored = State::decode(&bytes).unwrap();
    assert!(pages(&restored) == pages(&c.state));
    assert!(restored.snapshot().encode().unwrap() == bytes);
    c.state = restored;
}

#[test]
fn a_change_needs_the_current_version() {
    let mut c = Cluster::controlled();
    assert_eq!(refused(&mut c, put(UserRecord { version: 1, ..full() })), mismatch(0));
    c.control(put(full()));
    c.control(put(plain("other")));
    assert_eq!(*get(&c.state, "checkout").unwrap(), UserRecord { version: 1, ..full() });

    for stale in [0, 2] {
        assert_eq!(refused(&mut c, put(UserRecord { version: stale, ..plain("checkout") })), mismatch(1));
        assert_eq!(refused(&mut c, delete("checkout", stale)), mismatch(1));
    }
    c.control(put(UserRecord { version: 1, ..plain("checkout") }));
    assert_eq!(*get(&c.state, "checkout").unwrap(), UserRecord { version: 3, ..plain("checkout") });

    c.control(delete("checkout", 3));
    assert_eq!((get(&c.state, "checkout"), table_version(&c)), (None, 4));
    assert_eq!(refused(&mut c, put(UserRecord { version: 3, ..full() })), mismatch(0));
}

#[test]
fn a_repeated_command_changes_nothing() {
    let mut c = Cluster::controlled();
    let update = UserRecord { version: 1, ..plain("checkout") };
    for (action, version) in [(put(full()), 1), (put(update), 2)] {
        c.control(action.clone());
        c.control(action);
        assert_eq!((table_version(&c), get(&c.state, "checkout").unwrap().version), (version, version));
    }
    assert_eq!(refused(&mut c, put(full())), mismatch(2));

    c.control(delete("checkout", 2));
    assert!(matches!(refused(&mut c, delete("checkout", 2)), Rejection::NotFound { .. }));
    c.control(put(full()));
    assert_eq!(refused(&mut c, delete("checkout", 2)), mismatch(4));
}

#[test]
fn an_identity_belongs_to_one_user() {
    let mut c = Cluster::controlled();
    c.control(put(full()));
    let other = |identity| UserRecord { identities: vec![certificate("other"), identity], ..plain("other") };
    for identity in full().identities {
        assert_conflict(&refused(&mut c, put(other(identity))), "already belongs to user \"checkout\"");
    }
    c.control(put(UserRecord { version: 1, grants: Vec::new(), ..full() }));
    reload(&mut c);
    assert_conflict(&refused(&mut c, put(other(certificate("checkout")))), "certificate CN=checkout");

    c.control(put(UserRecord { version: 2, ..plain("checkout") }));
    c.control(put(other(certificate("checkout"))));
    c.control(delete("other", 4));
    c.control(put(UserRecord { version: 3, ..full() }));
}

#[test]
fn every_field_has_a_limit() {
    let mut c = Cluster::controlled();
    let sized = |grants: usize, identities: usize| UserRecord {
        grants: (0..grants).map(|n| grant(n.to_string())).collect(),
        identities: (0..identities).map(|n| certificate(&n.to_string())).collect(),
        ..plain("a")
    };
    for (user, field) in [
        (sized(MAX_GRANTS + 1, 0), "grants"),
        (sized(0, MAX_IDENTITIES + 1), "identities"),
        (UserRecord { grants: vec![grant("x".repeat(254))], ..plain("a") }, "grant"),
        (UserRecord { grants: vec![Grant::cluster(Permission::Read)], ..plain("a") }, "grant"),
        (UserRecord { identities: vec![certificate("a\n")], ..plain("a") }, "certificate common name"),
        (UserRecord { claim: Some(Claim { uid: String::new(), ..claim(1) }), ..plain("a") }, "claim"),
    ] {
        assert_invalid(&refused(&mut c, put(user)), field);
    }
    c.control(put(sized(MAX_GRANTS, MAX_IDENTITIES)));
}

#[test]
fn a_full_table_accepts_changes_but_no_new_user() {
    let mut c = Cluster::controlled();
    // The harness would check the whole state after each command.
    for n in 0..MAX_USERS {
        let command = command(put(plain(&format!("u{n}"))));
        c.revision += 1;
        let request = Request { session: SessionId::NONE, request: RequestId(c.revision), command };
        c.state.apply(Revision(c.revision), &request).result.unwrap();
    }
    assert_invalid(&refused(&mut c, put(plain("new"))), "users");
    c.control(put(UserRecord { version: 1, claim: Some(claim(1)), ..plain("u0") }));
    c.control(delete("u1", 2));
    c.control(put(plain("new")));
    assert_eq!(pages(&c.state).iter().map(|page| page.users.len()).sum::<usize>(), MAX_USERS);
}

#[test]
fn a_large_table_spans_pages_and_snapshot_pieces() {
    let mut c = Cluster::controlled();
    let grants: Vec<_> = (0..MAX_GRANTS).map(|n| grant(format!("{n:0>253}"))).collect();
    let names: Vec<_> = (0..32).map(|n| format!("u{n:02}")).collect();
    for name in names.iter().rev() {
        c.control(put(UserRecord { grants: grants.clone(), ..plain(name) }));
    }
    let all = pages(&c.state);
    let shape: Vec<_> = all.iter().map(|page| (page.version, page.users.len(), page.more)).collect();
    assert_eq!(shape, [(32, 16, true), (32, 16, false)]);
    assert!(all.iter().flat_map(|page| &page.users).map(|user| user.name.as_str()).eq(&names));
    assert_eq!(page(&c.state, Some(user_name("u30x")), None).users[0].name.as_str(), "u31");

    assert_eq!(page(&c.state, None, Some(32)), UserPage { version: 32, users: Vec::new(), more: false });
    assert!(page(&c.state, None, Some(31)) == all[0]);

    assert!(c.state.snapshot().encode().unwrap().len() > 1 << 20);
    reload(&mut c);
}

#[test]
fn users_need_level_10() {
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 9 });
    for action in [put(full()), delete("checkout", 1)] {
        assert_eq!(needed_level(&command(action.clone())), 10);
        assert_eq!(refused(&mut c, action), Rejection::FeatureLevel { needed: 10, level: 9 });
    }
    assert_eq!(pages(&c.state), [UserPage { version: 0, users: Vec::new(), more: false }]);
    c.control(ControlAction::RaiseFeatureLevel { level: 10 });
    c.control(put(full()));
}

#[test]
fn passwords_and_narrow_grants_need_level_12() {
    let with_salt = |bytes: usize| {
        let (salt, key) = (vec![1; bytes], vec![2; 32]);
        let keys = ScramKeys { iterations: 8_192, salt, stored_key: key.clone(), server_key: key };
        let mut user = plain("a");
        user.credential.set_scram(ScramHash::Sha256, Some(keys));
        user
    };
    let granted = |name, grant| UserRecord { grants: Grant::parse(grant).unwrap(), ..plain(name) };
    let users = [with_salt(16), granted("b", "create:topic:t"), granted("c", "describe:cluster:self")];
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 11 });
    for user in &users {
        assert_eq!(needed_level(&command(put(user.clone()))), 12);
        assert_eq!(refused(&mut c, put(user.clone())), Rejection::FeatureLevel { needed: 12, level: 11 });
    }
    c.control(ControlAction::RaiseFeatureLevel { level: 12 });
    let too_long = refused(&mut c, put(with_salt(UserCredentials::MAX_SALT + 1)));
    assert!(too_long.to_string().contains("SCRAM salt"), "{too_long}");
    for user in &users {
        c.control(put(user.clone()));
    }
    reload(&mut c);
    assert_eq!(get(&c.state, "a").unwrap().credential, users[0].credential);
}

/// The user `rabbit`, with an imported hash and a permission.
pub(crate) fn from_rabbitmq() -> UserRecord {
    use tidemill_types::user::rabbitmq::{
        HostPermission, ImportedPassword, NameSet, RabbitAccess, RabbitHash, RabbitHashing,
    };
    let (mut user, mut access) = (plain("rabbit"), RabbitAccess::default());
    let all = || NameSet { expression: ".*".into(), included: vec!["*".into()], excluded: Vec::new() };
    access.hosts.insert(
        String::new(),
        HostPermission { host: "/".into(), configure: all(), write: all(), read: all() },
    );
    let hash = RabbitHash { function: RabbitHashing::Md5, salt: [1; 4], digest: Secret(vec![2; 16]) };
    user.credential.set_rabbitmq(access);
    user.credential.set_imported(ImportedPassword { hash, scram_salt: [3; 24] });
    user
}

#[test]
fn denials_subjects_and_the_user_for_all_need_level_16() {
    let granted = |name, grant| UserRecord { grants: Grant::parse(grant).unwrap(), ..plain(name) };
    let identities = vec![Identity::CertificateSubject { subject: "CN=c,O=x".to_owned() }];
    let users = [
        plain("*"),
        granted("a", "deny:read:exchange:x"),
        granted("b", "inspect:cluster:self"),
        UserRecord { identities, ..plain("c") },
        from_rabbitmq(),
    ];
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 15 });
    for user in &users {
        assert_eq!(refused(&mut c, put(user.clone())), Rejection::FeatureLevel { needed: 16, level: 15 });
    }
    c.control(ControlAction::RaiseFeatureLevel { level: 16 });
    for user in users {
        c.control(put(user.clone()));
        reload(&mut c);
        assert_eq!(UserRecord { version: 0, ..*get(&c.state, user.name.as_str()).unwrap() }, user);
    }
}

#[test]
fn an_oidc_group_needs_level_19_and_belongs_to_one_user() {
    let group = Identity::OidcGroup { issuer: "https://id.test".into(), group: "shop".into() };
    let member = |name| UserRecord { identities: vec![group.clone()], ..plain(name) };
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 18 });
    assert_eq!(refused(&mut c, put(member("a"))), Rejection::FeatureLevel { needed: 19, level: 18 });
    c.control(ControlAction::RaiseFeatureLevel { level: 19 });
    c.control(put(member("a")));
    reload(&mut c);
    assert_eq!(get(&c.state, "a").unwrap().identities, member("a").identities);
    assert!(format!("{:?}", refused(&mut c, put(member("b")))).contains("already belongs to user"));
}

#[test]
fn a_snapshot_keeps_the_version_of_an_emptied_table() {
    let mut c = Cluster::controlled();
    reload(&mut c);
    c.control(put(full()));
    reload(&mut c);
    c.control(delete("checkout", 1));
    reload(&mut c);
    assert_eq!(pages(&c.state), [UserPage { version: 2, users: Vec::new(), more: false }]);
    c.control(put(full()));
    assert_eq!(get(&c.state, "checkout").unwrap().version, 3);
}

/// A user whose rotation has kept its previous token, with every field. It is part of the golden bytes.
pub(crate) fn rotated() -> UserRecord {
    let keys = |hash: ScramHash, byte: u8| {
        let key = vec![byte; hash.output_bytes()];
        ScramKeys { iterations: 4_096, salt: vec![1, 2], stored_key: key.clone(), server_key: key }
    };
    let credentials = |id: &str, byte: u8| {
        let (digest, scram) = (Secret([byte; 32]), Secret(keys(ScramHash::Sha512, byte)));
        let token = StoredCredential { id: id.into(), digest, scram, sqs_secret_key: Secret(id.into()) };
        let mut credentials = UserCredentials::Token(token);
        credentials.set_scram(ScramHash::Sha256, Some(keys(ScramHash::Sha256, byte)));
        credentials
    };
    let (rabbit, mut credential) = (from_rabbitmq().credential, credentials("c2", 2));
    credential.set_previous(credentials("c1", 1).to_previous(1_700_000_000_000, 600_000));
    credential.set_rabbitmq(rabbit.rabbitmq().unwrap().clone());
    credential.set_imported(rabbit.imported().unwrap().clone());
    UserRecord { credential, ..plain("rotated") }
}

#[test]
fn a_previous_token_needs_level_18_and_lasts_at_most_30_days() {
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 17 });
    assert_eq!(refused(&mut c, put(rotated())), Rejection::FeatureLevel { needed: 18, level: 17 });
    c.control(ControlAction::RaiseFeatureLevel { level: 18 });
    let mut too_long = rotated();
    too_long.credential.set_previous(too_long.credential.to_previous(0, 31 * 86_400_000));
    assert!(refused(&mut c, put(too_long)).to_string().contains("30 days"));
    c.control(put(rotated()));
    reload(&mut c);
    assert_eq!(get(&c.state, "rotated").unwrap().credential, rotated().credential);
}
