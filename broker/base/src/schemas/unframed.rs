//! Refuses versions that would change the meaning of records without a schema id.

use std::sync::Arc;

use tidemill_metadata::SchemaTable;
use tidemill_types::{
    topic_schema::{Framing, Part},
    unframed::MAX_UNFRAMED_VERSIONS,
};

use super::{Result, Schemas, candidate::Candidate, parsing::input_bytes, records, rules, source};
use crate::{
    access::{RequestContext, Resource, Work, may_describe},
    api::schemas::{Compatibility, Finding, Incompatibility, SchemaRecord, SchemaType, WhichVersion},
};

impl Schemas {
    /// The findings for the first version that has any. Without `against`, every level except `None` is transitive here,
    /// because a record can have any version. `deleted` includes soft-deleted ones.
    pub(super) async fn unframed_findings(
        &self,
        ctx: &RequestContext,
        new: &Candidate,
        subject: &str,
        against: Option<WhichVersion>,
        level: Compatibility,
        deleted: bool,
    ) -> Result<Vec<Finding>> {
        let topic = self.unframed_topic(ctx, subject, new.record.content.schema_type);
        let Some(topic) = topic.filter(|_| level != Compatibility::None) else { return Ok(Vec::new()) };
        let (table, record) = (&new.table, Arc::new(new.record.clone()));
        let mut versions = rules::compared(table, subject, against, Compatibility::FullTransitive, deleted)?;
        let current = table.current(subject);
        versions.sort_by_key(|version| current != Some(*version));
        versions.truncate(MAX_UNFRAMED_VERSIONS);
        let Some(first) = versions.first() else { return Ok(Vec::new()) };
        let first = rules::registered(table, first)?.record;
        for version in versions {
            let earlier = rules::registered(table, version)?.record;
            let changes = self.unframed_changes(ctx, table, &record, &earlier).await?;
            // No new version could agree with two that already contradict each other.
            if changes.is_empty() || !self.unframed_changes(ctx, table, &first, &earlier).await?.is_empty() {
                continue;
            }
            let finding = |change: Incompatibility| {
                let message = format!("{}, and {topic} takes records without a schema id", change.message);
                Finding { version: version.key.number, change: Incompatibility { message, ..change } }
            };
            return Ok(changes.into_iter().map(finding).collect());
        }
        Ok(Vec::new())
    }

    /// Describes a topic that depends on the order within the subject's schemas, by name if the caller may know it.
    fn unframed_topic(&self, ctx: &RequestContext, subject: &str, format: SchemaType) -> Option<String> {
        if format == SchemaType::Json {
            return None;
        }
        let mut topics = self.topics_naming(subject);
        ctx.principal.charge_work(Work::Items(topics.len()));
        topics.retain(|topic| {
            let of_part = |part| records::settings::of_topic(&self.metadata, topic.as_str(), part);
            Part::BOTH.into_iter().filter_map(of_part).any(|settings| {
                settings.subject == subject
                    && settings.framing == Framing::None
                    && (format == SchemaType::Avro || settings.message.is_none())
            })
        });
        match topics.iter().find(|topic| may_describe(ctx, Resource::Topic(topic.as_str()))) {
            Some(topic) => Some(format!("topic {:?}", topic.as_str())),
            None => (!topics.is_empty()).then(|| "a topic".to_owned()),
        }
    }

    async fn unframed_changes(
        &self,
        ctx: &RequestContext,
        table: &Arc<SchemaTable>,
        new: &Arc<SchemaRecord>,
        earlier: &Arc<SchemaRecord>,
    ) -> Result<Vec<Incompatibility>> {
        if new.fingerprint == earlier.fingerprint {
            return Ok(Vec::new());
        }
        let (parser, table, new, earlier) = (self.parser, table.clone(), new.clone(), earlier.clone());
        let bytes = input_bytes(&*source::resolve(&table, &new.content)?)
            + input_bytes(&*source::resolve(&table, &earlier.content)?);
        self.parsing.check_size(bytes)?;
        let job = move || {
            let resolve =
                |record: &SchemaRecord| source::resolve(&table, &record.content).map_err(|e| e.to_string());
            parser.compare_unframed(&*resolve(&new)?, &*resolve(&earlier)?)
        };
        self.parsing.run(ctx, bytes, Box::new(job)).await
    }
}
