//! The topics that a stream reads: a list of names, or a pattern.

use std::collections::BTreeSet;

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe, permits, require_caller},
    api::ConsumeRequest,
    error::{RequestError, quoted},
    metadata::{Metadata, Topic},
    names::user_topic_name,
};
use tidemill_group::{GroupError, Subscription, TopicPattern};
use tidemill_types::{Revision, TopicName};

use super::MAX_PARTITIONS;

const MAX_TOPICS: usize = 1_000;

pub(super) enum Selection {
    Names(BTreeSet<TopicName>),
    Pattern(String, TopicPattern),
}

impl Selection {
    /// Also returns the topics that are selected now.
    pub(super) async fn new(
        metadata: &Metadata,
        ctx: &RequestContext,
        r: &ConsumeRequest,
    ) -> Result<(Self, Vec<Topic>), RequestError> {
        let Some(text) = &r.pattern else { return Self::named(metadata, ctx, &r.topics).await };
        require_caller(ctx)?;
        if !r.topics.is_empty() {
            return Err(RequestError::invalid("pattern", quoted(text), "either topics or a pattern"));
        }
        let pattern = TopicPattern::new(text).map_err(|e| {
            let why = if let GroupError::Invalid { why, .. } = e { why } else { e.to_string() };
            let allowed = "a regular expression that matches whole topic names";
            RequestError::invalid_because("pattern", &why, allowed)
        })?;
        // A topic that was created through another broker a moment ago must follow `start_at` too.
        metadata.refresh_metadata(ctx).await?;
        let selection = Self::Pattern(text.clone(), pattern);
        let topics = selection.topics(metadata, ctx);
        Ok((selection, topics))
    }

    async fn named(
        metadata: &Metadata,
        ctx: &RequestContext,
        given: &[String],
    ) -> Result<(Self, Vec<Topic>), RequestError> {
        RequestError::check_count("topics", given.len(), 1, MAX_TOPICS)?;
        let (mut names, mut topics) = (BTreeSet::new(), Vec::new());
        for (i, name) in given.iter().enumerate() {
            let field = format!("topics[{i}]");
            authorize(ctx, Permission::Read, Resource::Topic(name))?;
            if names.insert(user_topic_name(&field, name).map_err(|e| renamed(e, &field))?) {
                topics.push(metadata.existing_topic(ctx, &field, name).await?);
            }
        }
        Ok((Self::Names(names), topics))
    }

    /// The selected topics that exist. As in a group, a pattern leaves out those that the caller may not read.
    pub(super) fn topics(&self, metadata: &Metadata, ctx: &RequestContext) -> Vec<Topic> {
        let existing = |name: &TopicName| metadata.topic(name.as_str()).ok();
        match self {
            Self::Names(names) => names.iter().filter_map(existing).collect(),
            Self::Pattern(_, pattern) => {
                // A pattern can be slow, so it runs without the lock on the table.
                let all: Vec<TopicName> =
                    metadata.mirror().table().topics().map(|t| t.name.clone()).collect();
                let is_readable = |name: &&TopicName| {
                    let topic = Resource::Topic(name.as_str());
                    permits(ctx, Permission::Read, topic) && may_describe(ctx, topic)
                };
                all.iter()
                    .filter(|name| pattern.matches(name))
                    .filter(is_readable)
                    .filter_map(existing)
                    .collect()
            }
        }
    }

    /// Whether [`Self::topics`] may have changed since the revision in `seen`, which this advances.
    pub(super) fn may_have_changed(&self, metadata: &Metadata, seen: &mut Option<Revision>) -> bool {
        // Only a pattern is expensive to evaluate.
        let Self::Pattern(..) = self else { return true };
        let table = metadata.mirror().table();
        let changes = seen.replace(table.revision()).and_then(|revision| table.changed_since(revision));
        changes.is_none_or(|mut changes| changes.next().is_some())
    }

    /// Whether the pattern matches this name, even if no such topic exists.
    pub(super) fn matches_pattern(&self, name: &str) -> bool {
        matches!(self, Self::Pattern(_, p) if TopicName::new(name).is_ok_and(|name| p.matches(&name)))
    }

    pub(super) fn subscription(&self) -> Subscription {
        match self {
            Self::Names(names) => Subscription { topics: names.clone(), pattern: None },
            Self::Pattern(text, _) => Subscription { topics: BTreeSet::new(), pattern: Some(text.clone()) },
        }
    }

    /// Also applies while a stream runs, because topics can grow.
    pub(super) fn check_partitions(&self, count: usize) -> Result<(), RequestError> {
        if count <= MAX_PARTITIONS {
            return Ok(());
        }
        let (field, why) = match self {
            Self::Names(_) => ("topics", format!("they have {count} partitions")),
            Self::Pattern(..) => ("pattern", format!("its topics have {count} partitions")),
        };
        let allowed = format!("at most {MAX_PARTITIONS} in total");
        Err(RequestError::invalid_because(field, &why, &allowed))
    }
}

/// The same error for another field of the request.
pub(super) fn renamed(e: RequestError, field: &str) -> RequestError {
    let allowed = e.violation().map(|(_, allowed)| allowed.to_owned()).unwrap_or_default();
    e.with_field(field, &allowed)
}
