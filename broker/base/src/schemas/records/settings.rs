//! Checks a topic's schema settings against grants and against the registry.

use std::{collections::HashMap, sync::Arc};

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;
use tidemill_types::topic_schema::{Framing, Part, TopicSchema, Validation};

use super::rule;
use crate::{
    access::{Permission, RequestContext, Resource, Work, authorize, require_caller},
    error::RequestError,
    limits::MAX_CONTROL_ITEMS,
    metadata::Metadata,
    schemas::{Schemas, rules::is_listed},
};

/// The users of a topic may read the subjects that it names, so whoever adds another topic's or a shared one must be able to read it.
pub fn authorize_subjects(
    ctx: &RequestContext,
    metadata: &Metadata,
    topic: &str,
    changes: &HashMap<String, String>,
) -> Result<(), RequestError> {
    for part in Part::BOTH {
        let Some(subject) = changes.get(part.keys().subject).filter(|name| !name.is_empty()) else {
            continue;
        };
        let is_own = matches!(subject.strip_prefix(topic), Some("-key" | "-value"));
        if !is_own && of_topic(metadata, topic, part).is_none_or(|old| old.subject != *subject) {
            authorize(ctx, Permission::Read, Resource::Subject(subject))?;
        }
    }
    Ok(())
}

pub(in crate::schemas) fn of_topic(metadata: &Metadata, topic: &str, part: Part) -> Option<TopicSchema> {
    let id = metadata.topic_id_of(topic)?;
    TopicSchema::of(topic, part, &metadata.mirror().table().topic(id)?.config.settings)
}

impl Schemas {
    /// For each topic, a sentence for each subject or message that its settings name and the registry lacks. A topic that does
    /// not exist has none.
    ///
    /// # Errors
    /// Only those of every operation, or too many topics.
    pub fn check_topics<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topics: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<String>>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            RequestError::check_count("topics", topics.len(), 0, MAX_CONTROL_ITEMS)?;
            ctx.principal.charge_work(Work::Items(topics.len()));
            self.metadata.refresh_metadata(ctx).await?;
            let (table, mut all) = (self.replica.current(ctx).await?, Vec::new());
            for topic in topics {
                authorize(ctx, Permission::Describe, Resource::Topic(topic))?;
                ctx.require_not_denied(Permission::Inspect, Resource::Topic(topic))?;
                let mut problems = Vec::new();
                for part in Part::BOTH {
                    let Some(settings) = of_topic(&self.metadata, topic, part) else { continue };
                    let Some(why) = self.missing(ctx, &table, &settings).await? else { continue };
                    let effect =
                        if settings.validation == Validation::None { "" } else { ", so writes are refused" };
                    problems.push(format!("schema.{}: {why}{effect}", part.name()));
                }
                all.push(problems);
            }
            Ok(all)
        })
    }

    async fn missing(
        &self,
        ctx: &RequestContext,
        table: &Arc<SchemaTable>,
        settings: &TopicSchema,
    ) -> Result<Option<String>, RequestError> {
        if let Some(prefix) = &settings.record_prefix {
            // Without a prefix, every subject would have to be read.
            let is_found = prefix.is_empty()
                || table
                    .versions_under(prefix)
                    .any(|v| is_listed(v, true) && self.record_subjects.has_prefix(table, v, prefix));
            return Ok((!is_found).then(|| format!("no subject {:?} has a version", settings.subject_form())));
        }
        let (subject, is_framed) = (&settings.subject, settings.framing == Framing::Confluent);
        let deleted = || table.versions(subject).filter(|v| is_framed && is_listed(v, true)).last();
        let Some(latest) = table.current(subject).or_else(deleted) else {
            return Ok(Some(rule::no_version(subject)));
        };
        let message = settings.message.as_deref();
        if is_framed && (message.is_none() || settings.validation != Validation::Payload) {
            return Ok(None);
        }
        Ok(match self.parsed(ctx, table, latest.id).await? {
            Ok(codec) if codec.message_name(message).is_ok() => None,
            Ok(_) => Some(format!("{} has no message {}", latest.key, message.unwrap_or("at all"))),
            Err(why) => Some(why),
        })
    }
}
