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
