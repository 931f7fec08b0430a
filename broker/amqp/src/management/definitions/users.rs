//! Imports users. Each is stored in one step with its permissions and the topic permissions that restrict them.

use std::collections::BTreeMap;

use futures::future::join_all;
use serde_json::Value;
use tidemill_broker_core::{
    Deadline,
    api::{RabbitPassword, RabbitUser},
};
use tidemill_types::{
    ErrorCode,
    user::{Permission, ResourceKind, rabbitmq::RabbitAccess},
};

use super::{
    file::QueueEntry,
    foreign::ForeignTopics,
    import::{Import, stopped},
    report::{Kind, Report},
};
use crate::{
    VirtualHost,
    management::{
        CONCURRENCY, Call, TIMEOUT,
        error::{ApiError, Result},
        input::Fields,
        users::read,
    },
};

/// The sections that this module reads.
pub(super) const SECTIONS: [&str; 3] = ["users", "permissions", "topic_permissions"];

/// The name and the password of the user that a new RabbitMQ server has.
const GUEST: &str = "guest";

/// What the tags allow on RabbitMQ, and not here.
const TAG_NOTES: [(&str, &str); 3] = [
    ("administrator", "the tag administrator counts as policymaker: for full access, grant manage:cluster"),
    ("monitoring", "the tag monitoring counts as management: to show everything, grant describe:cluster"),
    ("impersonator", "the tag impersonator has no effect"),
];

/// What a file says about one user.
#[derive(Default)]
struct Entries {
    user: Option<Value>,
    permissions: Vec<PermissionEntry>,
}

struct PermissionEntry {
    is_topic: bool,
    vhost: VirtualHost,
    fields: Value,
}

impl PermissionEntry {
    fn skip(&self, user: &str, reason: &str, report: &mut Report) {
        report.skip(
            if self.is_topic { "topic permission" } else { "permission" },
            Some(&self.vhost),
            user,
            reason,
        );
    }

    fn add_to(&self, access: &mut RabbitAccess, user: &str, report: &mut Report) -> Result<()> {
        let (vhost, fields, mut narrowed) = (&self.vhost, Fields::of(&self.fields), Vec::new());
        let effect = if self.is_topic {
            let topic = read::topic_permission(vhost, fields, &mut narrowed)?;
            let effect = format!("is denied for all of exchange '{}'", topic.exchange);
            access.topics.insert(vhost.exchange(&topic.exchange), topic);
            effect
        } else {
            let host = read::permission(vhost, fields, &mut narrowed)?;
            access.hosts.insert(vhost.prefix().to_owned(), host);
            "matches nothing".to_owned()
        };
        for (field, expected) in narrowed {
            self.skip(user, &format!("{field} {effect}: expected {expected}"), report);
        }
        Ok(())
    }
}

impl Entries {
    async fn read(&self, name: &str, foreign: &ForeignTopics, report: &mut Report) -> Result<RabbitUser> {
        let fields = Fields::of(
            self.user.as_ref().ok_or_else(|| ApiError::bad_request("it is not among the file's users"))?,
        );
        let access =
            RabbitAccess { tags: read::tags(fields)?.unwrap_or_default(), ..RabbitAccess::default() };
        let mut user =
            RabbitUser { name: read::login_name(name)?, password: read::password(fields)?, access };
        if user.password == RabbitPassword::Keep {
            return Err(ApiError::invalid(
                "password_hash",
                "a hash instead of the placeholder that Tidemill returns",
            ));
        }
        // RabbitMQ accepts this login only from its own machine, and Tidemill has no such restriction.
        let has_default_password = name == GUEST && user.password.is(GUEST);
        if has_default_password {
            user.password = RabbitPassword::Keep;
        }
        let limits = fields.object["limits"].as_object().filter(|limits| !limits.is_empty());
        if limits.is_some_and(|limits| limits.values().any(|limit| *limit == 0)) {
            return Err(ApiError::bad_request("a limit of 0 locks it out of RabbitMQ"));
        }
        for entry in &self.permissions {
            entry.add_to(&mut user.access, name, report)?;
            if user.access.bytes() > RabbitAccess::MAX_BYTES {
                return Err(ApiError::invalid(
                    "permissions",
                    &format!("at most {} bytes", RabbitAccess::MAX_BYTES),
                ));
            }
            tokio::task::yield_now().await;
        }
        let root = VirtualHost::new("/");
        if user.access.hosts.contains_key(root.prefix())
            && let Some(topic) = foreign.reached_by(&user.access)
        {
            let reason = format!(
                "not imported: it would reach topic '{topic}' of another protocol; if that is intended, set it with PUT /api/permissions"
            );
            report.skip("permission", Some(&root), name, &reason);
            user.access.hosts.remove(root.prefix());
        }
        if has_default_password {
            let reason = "its default password is not imported, because it would work from any machine: set one with PUT /api/users/guest";
            report.skip("user", None, name, reason);
        }
        let of_tags = TAG_NOTES.iter().filter(|(tag, _)| user.access.tags.iter().any(|own| own == tag));
        for note in
            of_tags.map(|(_, note)| *note).chain(limits.map(|_| "its limits have no effect: set quotas"))
        {
            report.note_user(name, note);
        }
        Ok(user)
    }

    fn skip(&self, name: &str, reason: &str, report: &mut Report) {
        report.skip("user", None, name, &format!("not imported: {reason}"));
        for entry in &self.permissions {
            entry.skip(name, "not imported, like its user", report);
        }
    }
}

/// The users of a file, by name. As in RabbitMQ, a later entry replaces an earlier one.
#[derive(Default)]
pub(super) struct Users(BTreeMap<String, Entries>);

impl Users {
    /// Takes the [`SECTIONS`] out of a file. An entry that names no user fails the import, because it may be a restriction.
    pub(super) fn parse(mut document: Value) -> Result<Self> {
        let mut users = Self::default();
        for section in SECTIONS {
            let entries = match document.get_mut(section).map(Value::take) {
                None | Some(Value::Null) => continue,
                Some(Value::Object(empty)) if empty.is_empty() => continue,
                Some(Value::Array(entries)) => entries,
                Some(_) => return Err(ApiError::invalid(section, "a list")),
            };
            for (index, fields) in entries.into_iter().enumerate() {
                let text = |field: &str| {
                    let text = fields[field].as_str().filter(|text| (1..=255).contains(&text.len()));
                    text.ok_or_else(|| {
                        ApiError::invalid(
                            &format!("{section}[{index}].{field}"),
                            "a string of 1 to 255 bytes",
                        )
                    })
                };
                let own = users
                    .0
                    .entry(text(if section == "users" { "name" } else { "user" })?.to_owned())
                    .or_default();
                if section == "users" {
                    own.user = Some(fields);
                } else {
                    let vhost = VirtualHost::new(text("vhost")?);
                    own.permissions.push(PermissionEntry {
                        is_topic: section != "permissions",
                        vhost,
                        fields,
                    });
                }
            }
        }
        Ok(users)
    }

    pub(super) async fn import(
        self,
        import: Import<'_>,
        queues: &[QueueEntry],
        report: &mut Report,
    ) -> Result<()> {
        let call = import.call;
        let mut foreign = ForeignTopics::default();
        if !self.0.is_empty() && call.ctx.may_change_users() {
            let ctx = &call.ctx.with_deadline(Deadline::within(TIMEOUT));
            foreign = Box::pin(ForeignTopics::read(Call { ctx, ..call }, queues)).await?;
        }
        let all: Vec<_> = self.0.into_iter().collect();
        for chunk in all.chunks(CONCURRENCY) {
            let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
            // Others must not make the broker compile expressions.
            let admitted = ctx.require(Permission::Alter, ResourceKind::Cluster, "");
            let mut valid = Vec::new();
            for (name, entries) in chunk {
                let read = match &admitted {
                    Ok(()) => entries.read(name, &foreign, report).await,
                    Err(error) => Err(error.clone().into()),
                };
                match read {
                    Ok(user) => valid.push((user, entries)),
                    Err(error) => entries.skip(name, &error.reason, report),
                }
            }
            let users = call.broker.users();
            let mut steps = Vec::new();
            for (user, _) in &valid {
                steps.push(if import.dry_run {
                    users.check_rabbitmq_user(&ctx, user)
                } else {
                    users.import_rabbitmq_user(&ctx, user)
                });
            }
            for (outcome, (user, entries)) in join_all(steps).await.into_iter().zip(&valid) {
                match outcome {
                    Ok(is_created) => count(user, is_created, report),
                    Err(error) if is_refusal(error.code()) => {
                        entries.skip(user.name.as_str(), &error.to_string(), report);
                    }
                    Err(error) => return Err(stopped(&format!("user '{}'", user.name), error)),
                }
            }
        }
        Ok(())
    }
}

/// Whether repeating the import would end in the same error.
fn is_refusal(code: ErrorCode) -> bool {
    use ErrorCode::{FeatureLevelTooLow, InvalidArgument, PermissionDenied, UserClaimed, UserExists};
    matches!(code, FeatureLevelTooLow | InvalidArgument | PermissionDenied | UserClaimed | UserExists)
}

fn count(user: &RabbitUser, is_created: bool, report: &mut Report) {
    report.count(Kind::User, None, user.name.as_str(), is_created);
    let root = VirtualHost::new("/");
    if user.access.hosts.contains_key(root.prefix()) {
        let reason = "vhost '/' will include the topics, groups and queues that other protocols create later";
        report.change("permission", &root, user.name.as_str(), reason);
    }
}
