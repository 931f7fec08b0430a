use super::{Permission::*, ResourceKind::*, *};

fn one(text: &str) -> Grant {
    let [grant] = &Grant::parse(text).unwrap()[..] else { panic!("{text} is not one grant") };
    grant.clone()
}

#[test]
fn a_grant_prints_as_it_was_written() {
    for text in
        ["write:topic:orders", "read:group:a-*", "write:transaction:a:b", "read:topic:*", "manage:cluster"]
    {
        assert_eq!(one(text).to_string(), text);
    }
}

#[test]
fn shorthands_expand() {
    let texts = |text| Grant::parse(text).unwrap().iter().map(Grant::to_string).collect::<Vec<_>>();
    assert_eq!(texts("write:queue:jobs"), ["write:topic:jobs", "write:group:jobs"]);
    assert_eq!(texts("write,read:topic:t"), ["read:topic:t", "write:topic:t"]);
    assert_eq!(texts("all:topic:t"), ["read:topic:t", "write:topic:t", "manage:topic:t"]);
    assert_eq!(texts("all:cluster"), ["manage:cluster"]);
}

#[test]
fn an_invalid_grant_says_what_is_allowed() {
    for (text, allowed) in [
        ("write", "PERMISSION:KIND:NAME"),
        ("write:topic", "PERMISSION:KIND:NAME"),
        ("write:topic:", "1 to 253 bytes"),
        ("send:topic:t", "describe, read, write"),
        ("write:table:t", "topic, group, queue"),
        ("write:topic:a*b", "* only at its end"),
        ("read:cluster", "describe:cluster or manage:cluster"),
        ("manage:cluster:x", "describe:cluster or manage:cluster"),
    ] {
        let error = Grant::parse(text).unwrap_err().to_string();
        assert!(error.contains(allowed), "{text}: {error}");
    }
}

#[test]
fn a_grant_allows_its_permission_and_describe() {
    let grant = one("write:topic:a-*");
    assert!(grant.allows(Write, Topic, "a-1") && grant.allows(Describe, Topic, "a-"));
    assert!(!grant.allows(Read, Topic, "a-1") && !grant.allows(Manage, Topic, "a-1"));
    assert!(!grant.allows(Write, Topic, "a") && !grant.allows(Write, Group, "a-1"));
    assert!(!one("manage:topic:*").allows(Describe, Cluster, ""));
    assert!(!one("read:topic:a").allows(Read, Topic, "ab"));
}

#[test]
fn cluster_grants_apply_to_everything() {
    assert!(one("manage:cluster").allows(Read, Topic, "__consumer_offsets"));
    assert!(one("describe:cluster").allows(Describe, Group, "g"));
    assert!(!one("describe:cluster").allows(Read, Topic, "t"));
    assert!(!one("describe:cluster").allows(Manage, Cluster, ""));
}

#[test]
fn a_wildcard_does_not_match_internal_topics() {
    for text in ["read:topic:*", "read:topic:_*"] {
        assert!(!one(text).allows(Read, Topic, "__consumer_offsets"));
        assert!(one(text).allows(Read, Topic, "__debezium-heartbeat.shop"));
    }
    assert!(one("read:topic:__*").allows(Read, Topic, "__consumer_offsets"));
}

#[test]
fn only_a_wider_grant_covers_another() {
    for (wide, narrow, covers) in [
        ("read:topic:a-*", "read:topic:a-b*", true),
        ("read:topic:a-*", "describe:topic:a-b", true),
        ("manage:cluster", "write:topic:*", true),
        ("read:topic:a", "read:topic:a*", false),
        ("read:topic:a-*", "read:topic:a*", false),
        ("read:topic:a-*", "write:topic:a-b", false),
        ("read:topic:*", "read:topic:__*", false),
        ("manage:topic:*", "describe:cluster", false),
        ("describe:cluster", "manage:cluster", false),
    ] {
        assert_eq!(one(wide).covers(&one(narrow)), covers, "{wide} {narrow}");
    }
}

#[test]
fn names_are_validated() {
    assert!(UserName::new("team-a.app@example").is_ok());
    for name in ["", "-a", "a b", "a/b", "a,b", "é", &"a".repeat(254)] {
        assert!(UserName::new(name).is_err(), "{name}");
    }
}

#[test]
fn debug_output_hides_secrets() {
    assert_eq!(format!("{:?}", Secret("hunter2")), "<secret>");
}

#[test]
fn a_part_of_manage_allows_only_itself() {
    let parts = [Create, Delete, Alter, Configure];
    for part in parts {
        let grant = one(&format!("{}:topic:t", part.as_str()));
        let allowed = Permission::ALL.into_iter().filter(|p| grant.allows(*p, Topic, "t"));
        assert_eq!(allowed.collect::<Vec<_>>(), [Describe, part, Inspect]);
        assert!(one("manage:topic:t").covers(&grant) && !grant.covers(&one("manage:topic:t")));
    }
    assert!(Permission::ALL.into_iter().all(|p| one("full:topic:t").allows(p, Topic, "t")));
    assert!(!one("manage:topic:t").covers(&one("full:topic:t")));
}

#[test]
fn a_grant_on_the_cluster_itself_does_not_reach_its_resources() {
    let allowed = |text: &str| {
        let grant = one(text);
        assert!(grant.to_string() == text && grant.covers(&grant) && one("manage:cluster").covers(&grant));
        assert!(!grant.covers(&one("describe:cluster")));
        let all = ResourceKind::ALL.into_iter().flat_map(|kind| Permission::ALL.map(|p| (p, kind)));
        all.filter(|(p, kind)| grant.allows(*p, *kind, "t")).collect::<Vec<_>>()
    };
    assert_eq!(allowed("write:cluster:self"), [(Write, Cluster)]);
    assert_eq!(allowed("inspect:cluster:self"), [(Inspect, Cluster)]);
    assert_eq!(allowed("configure:cluster:self"), [(Configure, Cluster), (Inspect, Cluster)]);
    assert_eq!(allowed("create:cluster:self"), [(Create, Topic), (Create, Cluster)]);
    assert_eq!(allowed("describe:cluster:self"), [(Describe, Cluster), (Inspect, Cluster)]);
    assert_eq!(allowed("alter:cluster:self"), [(Describe, Cluster), (Alter, Cluster), (Inspect, Cluster)]);
    let operations = [Describe, Write, Create, Alter, Configure, Inspect, Replicate].map(|p| (p, Cluster));
    assert_eq!(allowed("full:cluster:self"), [&[(Create, Topic)][..], &operations].concat());
}

#[test]
fn a_grant_on_exchanges_covers_no_topic_with_their_name() {
    let grant = one("write:exchange:shop-*");
    assert_eq!(grant.to_string(), "write:exchange:shop-*");
    assert!(grant.allows(Write, Exchange, "shop-orders") && !grant.allows(Write, Topic, "shop-orders"));
    assert!(one("manage:cluster").covers(&grant) && !one("write:topic:*").covers(&grant));
}

fn keys(byte: u8) -> ScramKeys {
    ScramKeys { iterations: 4_096, salt: vec![byte], stored_key: vec![byte; 32], server_key: vec![byte; 32] }
}

fn token() -> StoredCredential {
    StoredCredential {
        id: "c".to_owned(),
        digest: Secret([1; 32]),
        scram: Secret(keys(1)),
        sqs_secret_key: Secret(String::new()),
    }
}

#[test]
fn credentials_without_passwords_have_the_bytes_of_an_optional_token() {
    for (credentials, token) in
        [(UserCredentials::None, None), (UserCredentials::Token(token()), Some(token()))]
    {
        assert_eq!(postcard::to_vec(&credentials).unwrap(), postcard::to_vec(&token).unwrap());
    }
}

#[test]
fn a_password_replaces_only_that_of_its_mechanism() {
    let before = UserCredentials::Token(token());
    let mut after = before.clone();
    after.set_scram(ScramHash::Sha256, Some(keys(2)));
    assert_eq!(ScramHash::ALL.map(|hash| after.scram(hash).cloned()), [Some(keys(2)), Some(keys(1))]);
    assert!(after.includes(&before) && !before.includes(&after));
    after.set_scram(ScramHash::Sha512, None);
    assert_eq!((after.token(), after.scram(ScramHash::Sha512)), (Some(&token()), None));
    assert!(!after.includes(&before));
}

fn rotated() -> UserCredentials {
    let mut credentials = UserCredentials::Token(StoredCredential { id: "new".to_owned(), ..token() });
    credentials.set_previous(UserCredentials::Token(token()).to_previous(1_000, 500));
    credentials
}

#[test]
fn a_previous_token_lasts_until_the_current_one_is_removed() {
    let mut credentials = rotated();
    credentials.set_rabbitmq(rabbitmq::RabbitAccess::default());
    credentials.change_scram(vec![(ScramHash::Sha256, Some(keys(2)))]);
    credentials.remove_chosen();
    assert_eq!(credentials.previous().map(|previous| &previous.token), Some(&token()));
    credentials.remove_token();
    assert_eq!((credentials.token(), credentials.previous()), (None, None));
    assert!(credentials.rabbitmq().is_some());

    let mut credentials = rotated();
    credentials.change_scram(vec![(ScramHash::Sha512, Some(keys(2)))]);
    assert_eq!(credentials.previous(), None, "a password that replaces the token ends both");
}

#[test]
fn a_jump_of_the_time_ends_no_earlier_overlap_and_extends_no_later_one() {
    let previous = rotated().previous().cloned().unwrap();
    let jump = |boundary_ms| Some(crate::time_jump::TimeJump { boundary_ms, gap_ms: 8_000, is_back: false });
    assert_eq!([1_499, 1_500].map(|now| previous.remaining_ms((now, None))), [Some(1), None]);
    assert_eq!(previous.remaining_ms((9_200, jump(1_100))), Some(300));
    assert_eq!(previous.remaining_ms((1_500, jump(900))), None);
}
