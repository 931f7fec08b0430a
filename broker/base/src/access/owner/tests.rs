use std::{collections::BTreeSet, sync::Arc};

use tidemill_routing::Owner;
use tidemill_types::{
    Revision,
    user::{
        Grant, Quotas, Secret, UserCredentials, UserName, UserRecord,
        rabbitmq::{HostPermission, NameSet, RabbitAccess},
    },
};

use super::{
    chain::{Flows, Place},
    need::{Need, Needs},
    remnant::{is_remnant, remnant_of},
    rule::{Owners, Side, Stop, UserTable},
};
use crate::access::{Permission, Resource, user_pages::table_of};

/// Stands for RabbitMQ's permission `.*` among the grants.
const RABBITMQ: &str = "rabbitmq";
const DELETED: &str = "deleted";
/// Before the grants, it replaces `app` with its remnant.
const REMNANT: &str = "remnant";
const ALL: &str = "all:exchange:* all:queue:*";

/// The users for a list of grants of `app`. Those after `|` belong to the user `*`, and `new` makes `app` a later user.
fn users(version: u64, text: &str) -> UserTable {
    let user = |name: &str, text: &str| {
        let mut credential = UserCredentials::None;
        if text.contains(RABBITMQ) {
            let all =
                || NameSet { expression: ".*".into(), included: vec!["*".into()], excluded: Vec::new() };
            let host = HostPermission { host: "/".into(), configure: all(), write: all(), read: all() };
            credential
                .set_rabbitmq(RabbitAccess { hosts: [(String::new(), host)].into(), ..Default::default() });
        }
        let grants = text.split(' ').filter(|word| word.contains(':'));
        UserRecord {
            name: UserName::new(name).unwrap(),
            version,
            identities: Vec::new(),
            grants: grants.flat_map(|grant| Grant::parse(grant).unwrap()).collect(),
            quotas: Quotas::default(),
            credential,
            signing_key: Secret([u8::from(text.starts_with("new")); 32]),
            claim: None,
        }
    };
    let (own, everyone) = text.split_once('|').unwrap_or((text, ""));
    let app = (text != DELETED).then(|| user("app", own));
    let app = app.map(|app| if text.starts_with(REMNANT) { remnant_of(&app) } else { app });
    table_of(version, app.into_iter().chain([user("*", everyone)]).collect(), &std::sync::Arc::default())
}

/// A name that begins with `x` is an exchange, and any other a queue.
fn place(name: &str) -> Place {
    if name.starts_with('x') { Place::Exchange(name.to_owned()) } else { Place::Topic(name.to_owned()) }
}

fn with_needs<T>(from: &str, to: &str, check: impl FnOnce(Needs<'_>) -> T) -> T {
    let source = match place(from) {
        Place::Exchange(_) => Need::read(Resource::Exchange(from)),
        _ => Need(&[Permission::Read, Permission::Manage], Resource::Topic(from)),
    };
    let destination = if to.starts_with('x') { Resource::Exchange(to) } else { Resource::Topic(to) };
    check(Needs { sources: &[source], destinations: &[Need::write_or_manage(destination)], others: &[] })
}

/// The source, the destination and the owner of each route.
struct Routes(Vec<(String, String, String)>);

impl Routes {
    /// `app` sets up each `FROM>TO` with these grants, and the administrator each `FROM=TO`.
    fn set_up(routes: &str, grants: &str, stores_terms: bool) -> Self {
        let table = users(1, grants);
        let (user, id) = &table.users["app"];
        let parse = |route: &str| {
            let (from, to) = route.split_once(['>', '=']).unwrap();
            let owner = if route.contains('=') {
                "admin".to_owned()
            } else {
                assert!(with_needs(from, to, |needs| needs.unmet(user).is_none()), "{route} with {grants}");
                let terms = stores_terms.then(|| with_needs(from, to, |needs| needs.terms(user)));
                Owner { user: "app", id: Some(id), version: 1, terms }.to_string()
            };
            (from.to_owned(), to.to_owned(), owner)
        };
        Self(routes.split(' ').map(parse).collect())
    }

    fn check(&self, owners: &Owners, index: usize) -> Result<(), Stop> {
        let (from, to, owner) = &self.0[index];
        with_needs(from, to, |needs| {
            owners.check(owner, needs, &mut |owner, user, side| {
                let end = if side == Side::Downstream { to } else { from };
                owners.reaches(owner, user, side, vec![place(end)], self)
            })
        })
    }

    fn stopped(&self, owners: &Owners) -> String {
        let stopped = self.0.iter().enumerate().filter(|(index, _)| self.check(owners, *index).is_err());
        stopped.map(|(_, (from, to, _))| format!("{from}>{to}")).collect::<Vec<_>>().join(" ")
    }
}

impl Flows for Routes {
    fn revision(&self) -> Revision {
        Revision(self.0.len() as u64)
    }

    fn neighbours(&self, here: &Place, side: Side, visit: &mut dyn FnMut(Place, Option<&str>)) {
        for (from, to, owner) in &self.0 {
            let (near, far) = if side == Side::Downstream { (from, to) } else { (to, from) };
            if place(near) == *here {
                visit(place(far), Some(owner));
            }
        }
    }
}

/// Each row has the routes, the grants with which they are set up, the later grants, and the routes that are stopped then.
fn check_table(rows: &[(&str, &str, &str, &str)]) {
    for (routes, before, after, expected) in rows {
        let owners = Owners::new(users(2, after), Arc::default());
        let stopped = Routes::set_up(routes, before, true).stopped(&owners);
        assert_eq!(stopped, *expected, "{routes}: from {before} to {after}");
    }
}

#[test]
fn a_route_stops_only_while_it_gives_lost_access() {
    let subscriber = "read:exchange:x write:queue:q";
    check_table(&[
        ("x>q", ALL, ALL, ""),
        ("x>q", ALL, "all:queue:q", "x>q"),
        ("x>q", ALL, "all:exchange:x", "x>q"),
        ("x>q", ALL, "write:queue:q", ""),
        ("x>q", ALL, "read:exchange:x read:queue:q", ""),
        ("x>q", ALL, "", ""),
        ("x>q", subscriber, "write:queue:q", ""),
        ("x>q", subscriber, "read:queue:q", "x>q"),
        // `manage` does not replace a grant that the owner had, but is enough for an owner who never had more.
        ("a>b", ALL, "manage:queue:a all:queue:b", "a>b"),
        ("a>b", ALL, "all:queue:a manage:queue:b", "a>b"),
        ("a>b", "manage:queue:a all:queue:b", "manage:queue:a all:queue:b", ""),
        ("a>b", "manage:queue:a all:queue:b", "all:queue:b", "a>b"),
    ]);
}

#[test]
fn deleting_a_user_stops_nothing_and_a_later_user_with_its_name_is_not_the_owner() {
    check_table(&[
        ("x>q a>b", ALL, DELETED, ""),
        ("x>q a>b", ALL, "new read:queue:*", ""),
        ("x>q a>b", RABBITMQ, DELETED, ""),
    ]);
    let routes = Routes::set_up("x>q", ALL, true);
    for (grants, is_deleted) in [("", false), (DELETED, true), ("new all:queue:*", true)] {
        assert_eq!(
            Owners::new(users(2, grants), Arc::default()).is_deleted(&routes.0[0].2),
            is_deleted,
            "{grants}"
        );
    }
}

#[test]
fn a_remnant_keeps_exactly_the_stopped_routes_stopped() {
    check_table(&[
        ("x>q a>b", ALL, "remnant all:queue:*", "x>q"),
        ("x>q a>b", ALL, "remnant all:exchange:x", "x>q"),
        ("x1>x2 x2=q", ALL, "remnant read:queue:q", "x1>x2"),
        ("x>q a>b", RABBITMQ, "remnant rabbitmq deny:read:exchange:x", "x>q"),
        ("x>q a>b", RABBITMQ, "remnant rabbitmq | deny:read:exchange:*", "x>q"),
    ]);
    let owners = Owners::new(users(2, "remnant read:queue:q"), Arc::default());
    let routes = Routes::set_up("x>q", ALL, true);
    let why = routes.check(&owners, 0).unwrap_err().to_string();
    assert_eq!(why, "its owner \"app\" lacked the grant read:exchange:x, and was deleted");
    let owner = &routes.0[0].2;
    assert!(owners.is_deleted(owner));
    assert_eq!(owners.check_grants(owner, Needs::default()), Err(Stop::Deleted { user: "app".to_owned() }));

    let stopped = BTreeSet::from([Owner::parse(owner).id.unwrap().to_owned()]);
    assert_eq!(owners.remnants_except(&stopped).len(), 0);
    assert_eq!(owners.remnants_except(&BTreeSet::new()).len(), 1);
}

#[test]
fn a_remnant_is_a_valid_record_that_no_user_can_imitate() {
    let table = users(1, ALL);
    let (user, _) = &table.users["app"];
    let remnant = remnant_of(user);
    assert_eq!(remnant.check(), Ok(()));
    assert!(is_remnant(&remnant));
    assert!(!is_remnant(user));
    assert!(!is_remnant(&UserRecord { signing_key: Secret([7; 32]), ..remnant }));
}

#[test]
fn no_chain_of_routes_gives_lost_access() {
    let blind = "read:queue:a manage:queue:b all:queue:c";
    check_table(&[
        // One stopped route cuts the chain, so the others go on serving other destinations.
        ("x1>x2 x2>q x2=other", ALL, "read:queue:q", "x2>q"),
        ("x1>x2 x2>q", ALL, "read:exchange:x2 all:queue:q", "x1>x2"),
        ("x1>x2 x2=x3 x3=q", ALL, "read:queue:q", "x1>x2"),
        ("x1>x2 x2=x3 x3=x2 x3=q", ALL, "read:queue:other", ""),
        ("x>a a>b b>c", ALL, "read:queue:c", "b>c"),
        ("x>a a=b b=c", ALL, "read:queue:c", "x>a"),
        ("a>b b>c", blind, blind, ""),
        ("a>b b>c", blind, "manage:queue:b all:queue:c", "a>b"),
        ("x1=x2 x2>q", ALL, "write:exchange:x1", "x2>q"),
        ("x1>x2 x2>q other=x2", ALL, "write:exchange:x1", "x1>x2"),
    ]);
}

#[test]
fn a_generated_queue_counts_only_for_those_who_know_its_name() {
    let queue = format!("amq.gen-@7.x{:032x}", 1);
    let own = format!("x>{queue}");
    check_table(&[(&own, ALL, "", &own), (&format!("x1>x2 x2={queue}"), ALL, "", "")]);
}

#[test]
fn rabbitmqs_permissions_are_checked_once_and_denials_always() {
    check_table(&[
        ("x>q", RABBITMQ, "read:queue:q write:exchange:x", ""),
        ("x>q", "rabbitmq manage:cluster", "read:queue:q", ""),
        ("x>q", "rabbitmq read:exchange:x", "read:queue:q", "x>q"),
        ("x>q", RABBITMQ, "rabbitmq deny:read:exchange:x", "x>q"),
        ("x>q", RABBITMQ, "rabbitmq deny:write:queue:q", "x>q"),
        ("x>q", RABBITMQ, "rabbitmq | deny:read:exchange:*", "x>q"),
        ("x1>x2 x2>q", RABBITMQ, "read:queue:q deny:read:exchange:x1", "x1>x2"),
        ("x>q", "manage:cluster", "manage:cluster | deny:write:topic:q", "x>q"),
        ("x>q", "all:queue:q | read:exchange:x", "all:queue:q", "x>q"),
    ]);
}

#[test]
fn an_upgrade_restarts_no_route() {
    // The grants at the setup, at the upgrade, and now.
    for (before, at_upgrade, now, is_stopped) in [
        (ALL, DELETED, DELETED, true),
        (ALL, DELETED, "new manage:cluster", true),
        (ALL, "new manage:cluster", DELETED, true),
        (ALL, "", "", true),
        (RABBITMQ, "", "", true),
        (ALL, "", ALL, false),
        (ALL, "", DELETED, false),
        (ALL, "", REMNANT, true),
        (ALL, ALL, DELETED, false),
        (ALL, ALL, "", false),
        (ALL, ALL, "read:queue:q", true),
        (RABBITMQ, RABBITMQ, "read:queue:q", false),
    ] {
        let owners = Owners::new(users(3, now), Arc::new(users(2, at_upgrade)));
        let stopped = Routes::set_up("x>q", before, false).check(&owners, 0);
        assert_eq!(stopped.is_err(), is_stopped, "from {before} over {at_upgrade} to {now}");
    }
}

#[test]
fn a_route_that_is_stored_without_terms_after_the_upgrade_has_the_new_rule() {
    let routes = Routes::set_up("x>q", ALL, false);
    for (now, expected) in [(DELETED, ""), ("", ""), ("read:queue:q", "x>q")] {
        assert_eq!(routes.stopped(&Owners::new(users(2, now), Arc::default())), expected, "{now}");
    }
}

#[test]
fn a_copy_of_the_users_that_is_older_than_the_route_decides_nothing() {
    let routes = Routes::set_up("x>q", ALL, true);
    for grants in [DELETED, "read:queue:q"] {
        assert_eq!(routes.check(&Owners::new(users(0, grants), Arc::default()), 0), Err(Stop::Unknown));
    }
    let stop = routes.check(&Owners::new(users(1, "read:queue:q"), Arc::default()), 0).unwrap_err();
    assert_eq!(stop.to_string(), "its owner \"app\" lacks the grant read:exchange:x");
}

#[test]
fn a_route_that_completes_a_chain_later_stops_it_at_once() {
    let owners = Owners::new(users(2, "read:queue:q"), Arc::default());
    assert_eq!(Routes::set_up("x1>x2", ALL, true).stopped(&owners), "");
    assert!(owners.has_lost_access());
    assert_eq!(Routes::set_up("x1>x2 x2=q", ALL, true).stopped(&owners), "x1>x2");
}
