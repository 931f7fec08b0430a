//! Changes of users and tenants.

use tidemill_types::{
    tenant::Tenant,
    units::format_millis,
    user::{ScramHash, UserCredentials, UserName, UserRecord, rabbitmq::RabbitAccess},
};

use super::{Change, Fields};

/// The creation, change or deletion of a user. Of a credential it says only that it was set, replaced or removed.
pub(crate) fn user(name: &UserName, old: Option<&UserRecord>, new: Option<&UserRecord>) -> Change {
    let action = match (old, new) {
        (None, _) => "create user",
        (_, Some(_)) => "alter user",
        (_, None) => "delete user",
    };
    let both = [old, new];
    let [old_grants, grants] = both.map(|user| user.map_or(&[][..], |user| &user.grants));
    let [old_identities, identities] = both.map(|user| user.map_or(&[][..], |user| &user.identities));
    let credentials = both.map(|user| user.map_or(&UserCredentials::None, |user| &user.credential));
    let [old_access, access] = credentials.map(|c| c.rabbitmq().map(RabbitAccess::lines).unwrap_or_default());
    let [old_fields, fields] = both.map(|user| user.map(user_fields).unwrap_or_default());
    let mut change = Change::new(action, "user", name)
        .with_set("grant", old_grants, grants)
        .with_set("identity", old_identities, identities)
        .with_set("permission", &old_access, &access)
        .with_fields(Some(&old_fields), &fields);
    let [old_token, token] = credentials.map(UserCredentials::token);
    let is_same_token =
        old_token.zip(token).is_some_and(|(old, new)| old.id == new.id && old.digest == new.digest);
    for (key, note) in [
        if is_same_token {
            ("SQS secret key", fate([old_token, token].map(|token| token?.sqs_key().map(|_| &()))))
        } else {
            ("token", fate([old_token, token]))
        },
        ("previous token", fate(credentials.map(UserCredentials::previous))),
        ("SCRAM-SHA-256 password", fate(credentials.map(|c| c.scram(ScramHash::Sha256)))),
        ("SCRAM-SHA-512 password", fate(credentials.map(|c| c.scram(ScramHash::Sha512)))),
        ("imported password", fate(credentials.map(UserCredentials::imported))),
    ] {
        if let Some(note) = note {
            change = change.with_note(key, note);
        }
    }
    let [old_previous, previous] = credentials.map(UserCredentials::previous);
    let kept = previous.filter(|_| previous != old_previous);
    change.with_some("overlap", kept.map(|kept| format_millis(kept.keep_ms)))
}

fn fate<T: PartialEq>(secrets: [Option<&T>; 2]) -> Option<&'static str> {
    match secrets {
        [old, new] if old == new => None,
        [None, _] => Some("set"),
        [_, None] => Some("removed"),
        _ => Some("replaced"),
    }
}

fn user_fields(user: &UserRecord) -> Fields {
    let limit = |value: u64| (value > 0).then_some(value);
    Fields::default()
        .with_some("quota bytes in", limit(user.quotas.bytes_in_per_second))
        .with_some("quota bytes out", limit(user.quotas.bytes_out_per_second))
        .with_some("quota requests", limit(user.quotas.requests_per_second))
        .with_some("quota connections", limit(user.quotas.connections))
        .with_claim(user.claim.as_ref())
}

/// The creation, change or deletion of a tenant.
pub(crate) fn tenant(name: &str, old: Option<&Tenant>, new: Option<&Tenant>) -> Change {
    let action = match (old, new) {
        (_, None) => "delete tenant",
        (None, _) => "create tenant",
        _ => "alter tenant",
    };
    let both = [old, new];
    let [old_topics, topics] = both.map(|tenant| tenant.map_or(&[][..], |tenant| &tenant.topics));
    let [old_queues, queues] = both.map(|tenant| tenant.map_or(&[][..], |tenant| &tenant.queues));
    let [old_users, users] = both.map(|tenant| tenant.map_or(&[][..], |tenant| &tenant.users));
    let [old_fields, fields] = both.map(|tenant| tenant.map(tenant_fields).unwrap_or_default());
    Change::new(action, "tenant", name)
        .with_set("topic", old_topics, topics)
        .with_set("queue", old_queues, queues)
        .with_set("user", old_users, users)
        .with_fields(Some(&old_fields), &fields)
        .expected_if_different()
}

fn tenant_fields(tenant: &Tenant) -> Fields {
    Fields::default()
        .with_some("max partitions", tenant.limits.partitions)
        .with_some("max queues", tenant.limits.queues)
        .with_some("max stored bytes", tenant.limits.stored_bytes)
        .with("managed", tenant.managed)
}
