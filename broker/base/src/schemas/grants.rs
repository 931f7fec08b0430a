//! Who may read a subject. A denial of `read` wins over everything that stands in for the grant.

use std::collections::BTreeSet;

use tidemill_metadata::SchemaTable;
use tidemill_types::{
    TopicName,
    schema::SubjectVersion,
    user::{ResourceKind, TOPIC_SUBJECTS},
};

use super::{Result, Schemas, rules};
use crate::access::{Permission, RequestContext, Resource, Work, authorize, deny, permits, require_caller};
use crate::error::RequestError;

/// A caller's access to the subjects of a table.
#[derive(Clone, Copy)]
pub(super) struct Grants<'a> {
    schemas: &'a Schemas,
    pub(super) ctx: &'a RequestContext,
    pub(super) table: &'a SchemaTable,
}

impl Schemas {
    pub(super) fn grants<'a>(&'a self, ctx: &'a RequestContext, table: &'a SchemaTable) -> Grants<'a> {
        Grants { schemas: self, ctx, table }
    }
}

impl Grants<'_> {
    /// Whether a grant on the subject or on one of its topics allows reading it.
    pub(super) fn reads_directly(self, subject: &str) -> bool {
        let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
        (self.uses(Resource::Subject(subject))
            || topic.is_some_and(|topic| self.uses(Resource::Topic(topic)))
            || self.follows_topic(Permission::Read, subject)
            || self.follows_topic(Permission::Write, subject)
            || self.uses_topic_of(subject))
            && !self.ctx.is_denied(Permission::Read, Resource::Subject(subject))
    }

    /// Whether the caller has `permission` on [`TOPIC_SUBJECTS`], and on the topic that the subject is named after.
    fn follows_topic(self, permission: Permission, subject: &str) -> bool {
        // The name of a record has no hyphen. Its topic must exist, or a wildcard would cover subjects that belong to no topic.
        let Some((topic, part)) = subject.rsplit_once('-') else { return false };
        permits(self.ctx, permission, Resource::Subject(TOPIC_SUBJECTS))
            && permits(self.ctx, permission, Resource::Topic(topic))
            && (matches!(part, "key" | "value") || self.schemas.metadata.topic(topic).is_ok())
    }

    /// Checks that the caller may add a version to the subject.
    pub(super) fn authorize_registration(self, subject: &str) -> Result<()> {
        let resource = Resource::Subject(subject);
        if self.ctx.is_denied(Permission::Write, resource) || !self.follows_topic(Permission::Write, subject)
        {
            authorize(self.ctx, Permission::Write, resource)?;
        }
        Ok(())
    }

    fn uses(self, resource: Resource<'_>) -> bool {
        permits(self.ctx, Permission::Read, resource) || permits(self.ctx, Permission::Write, resource)
    }

    /// Whether the caller uses a topic that has this subject, or reads that topic's dead letters. Whoever has put the subject
    /// into a topic's settings needed `read` on it.
    fn uses_topic_of(self, subject: &str) -> bool {
        let (schemas, table) = (self.schemas, self.table);
        let naming = schemas.topics_naming(subject);
        let mut topics: Vec<_> = naming.iter().map(TopicName::as_str).collect();
        topics.extend(subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key")));
        if let Some(latest) = table.versions(subject).last() {
            topics.extend(schemas.record_subjects.topics(table, latest));
        }
        self.ctx.principal.charge_work(Work::Items(topics.len()));
        topics.iter().any(|topic| self.uses(Resource::Topic(topic)))
            || topics.iter().any(|topic| self.reads_dead_letters(topic))
    }

    fn reads_dead_letters(self, topic: &str) -> bool {
        if self.ctx.is_denied(Permission::Read, Resource::Topic(topic)) {
            return false;
        }
        let destinations = (self.schemas.dead_letter_topics)(&self.schemas.metadata, topic);
        self.ctx.principal.charge_work(Work::Items(destinations.len()));
        destinations.iter().any(|dead| permits(self.ctx, Permission::Read, Resource::Topic(dead)))
    }

    /// Whether the caller may read the subject, or one that references it.
    pub(super) fn reads(self, subject: &str) -> bool {
        self.reads_directly(subject)
            || (!self.ctx.is_denied(Permission::Read, Resource::Subject(subject))
                && self.reads_referrer(subject))
    }

    fn reads_referrer(self, subject: &str) -> bool {
        let table = self.table;
        let (mut pending, mut seen): (Vec<_>, _) = (table.versions(subject).collect(), BTreeSet::new());
        let mut is_found = false;
        while !is_found && let Some(version) = pending.pop() {
            let new = table.referrers(&version.key).filter(|id| seen.insert(*id));
            is_found = new.flat_map(|id| table.versions_of(id)).any(|referrer| {
                pending.push(referrer);
                self.reads_directly(&referrer.key.subject)
            });
        }
        self.ctx.principal.charge_work(Work::Items(seen.len()));
        is_found
    }

    pub(super) fn authorize_read(self, subject: &str) -> Result<()> {
        require_caller(self.ctx)?;
        if !self.reads(subject) {
            authorize(self.ctx, Permission::Read, Resource::Subject(subject))?;
        }
        rules::check_subject(subject)
    }

    /// The error for a schema of which the caller may read no version. It names a denial, because no grant would help then.
    pub(super) fn refuse_schema<'v>(
        self,
        name: &str,
        mut versions: impl Iterator<Item = &'v SubjectVersion>,
    ) -> RequestError {
        versions
            .find_map(|v| {
                self.ctx.require_not_denied(Permission::Read, Resource::Subject(&v.key.subject)).err()
            })
            .unwrap_or_else(|| deny(self.ctx, Permission::Read, ResourceKind::Subject, name))
    }

    /// Whether a list may show the subject's name.
    pub(super) fn sees(self, subject: &str) -> bool {
        let resource = Resource::Subject(subject);
        permits(self.ctx, Permission::Describe, resource)
            || (self.reads_directly(subject) && !self.ctx.is_denied(Permission::Describe, resource))
    }

    /// Whether a list may show the subject's versions.
    pub(super) fn lists(self, subject: &str) -> bool {
        self.reads_directly(subject) && self.sees(subject)
    }
}
