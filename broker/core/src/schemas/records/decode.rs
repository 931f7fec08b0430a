//! Decodes a stored key or value for a person to read. Deleted versions still decode their records.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;
use tidemill_types::{
    ErrorCode,
    schema::{SchemaId, SchemaType},
    schema_framing::{Frame, SchemaTag},
    topic_schema::{Framing, Part},
};
use tokio::time::Instant;

use super::rule::{self, Field};
use crate::{
    access::{RequestContext, require_caller},
    api::{
        Record,
        schema_records::{Decoded, MAX_UNFRAMED_VERSIONS, WhichMessage},
        schemas::{Refusal, Registered, RegistryError},
    },
    schemas::{Result, Schemas, rules},
};

/// The records of one page share a read of the table.
const MAX_TABLE_AGE: Duration = Duration::from_millis(100);

fn invalid(why: String) -> RegistryError {
    Refusal::InvalidSchema.because(why)
}

/// The version for a record with `tag`, or else the current one. `None` if the table has no such schema.
fn find(
    schemas: &Schemas,
    ctx: &RequestContext,
    table: &SchemaTable,
    subject: &str,
    tag: Option<SchemaTag>,
) -> Result<Option<Registered>> {
    let grants = schemas.grants(ctx, table);
    let Some(tag) = tag else {
        grants.authorize_read(subject)?;
        let latest = table.current(subject).or_else(|| table.versions(subject).last());
        return latest.map(|version| rules::registered(table, version)).transpose();
    };
    let own = rule::tagged(table, tag).filter(|version| *version.key.subject == *subject);
    match own.chain(rule::tagged(table, tag)).find(|version| grants.reads(&version.key.subject)) {
        Some(version) => rules::registered(table, version).map(Some),
        None if rule::tagged(table, tag).next().is_none() => Ok(None),
        None => Err(grants.refuse_schema(&format!("schema {tag}"), rule::tagged(table, tag)).into()),
    }
}

impl Schemas {
    /// Decodes a part of a record that the caller has read from `topic`. Returns `None` if it is null, or if neither the record
    /// nor the topic names a schema. `with_defaults` adds the Protobuf fields that are 0, false or empty.
    ///
    /// # Errors
    /// `UnknownSchema`, or `InvalidSchema` if the record does not match or is ambiguous.
    pub fn decode<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        part: Part,
        record: &'a Record,
        with_defaults: bool,
    ) -> BoxFuture<'a, Result<Option<Decoded>>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let Some(field) = Field::of(record, part) else { return Ok(None) };
            let settings = super::settings::of_topic(&self.metadata, topic, part);
            let frame = match (Frame::read(field.header, field.data), &settings) {
                (_, Some(settings)) if settings.framing == Framing::None => None,
                (Err(_), None) if field.header.is_none() => return Ok(None),
                (frame, _) => Some(frame.map_err(|e| invalid(e.to_string()))?),
            };
            let is_guess = settings.is_none() && field.header.is_none();
            let (subject, message) = settings
                .map_or_else(|| (format!("{topic}-{}", part.name()), None), |s| (s.subject, s.message));
            let (tag, mut table) = (frame.map(|frame| frame.tag), self.replica.cached());
            let mut found = find(self, ctx, &table, &subject, tag)?;
            if found.is_none() {
                // Other binary data starts like this too, such as a big-endian number.
                if is_guess && matches!(tag, Some(SchemaTag::Id(SchemaId(0)) | SchemaTag::Guid(_))) {
                    return Ok(None);
                }
                let now = Instant::now();
                table = match self.table_since(ctx, now.checked_sub(MAX_TABLE_AGE).unwrap_or(now)).await {
                    Err(error) if error.code() == ErrorCode::FeatureLevelTooLow => return Ok(None),
                    read => read?,
                };
                found = find(self, ctx, &table, &subject, tag)?;
            }
            let first = found.ok_or_else(|| {
                let why =
                    tag.map_or_else(|| rule::no_version(&subject), |tag| format!("schema {tag} not found"));
                Refusal::UnknownSchema.because(why)
            })?;
            let reading = Reading { schemas: self, ctx, table: &table, field, message };
            Ok(Some(if frame.is_some() {
                reading.with(first, frame, with_defaults).await?.0
            } else {
                reading.unframed(first, with_defaults).await?
            }))
        })
    }
}

/// A key or value that is being decoded.
struct Reading<'a> {
    schemas: &'a Schemas,
    ctx: &'a RequestContext,
    table: &'a Arc<SchemaTable>,
    field: Field<'a>,
    message: Option<String>,
}

impl Reading<'_> {
    /// Tries the current version and then the others, newest first. The first that reads all of the data wins, or else the one
    /// that reads most. An Avro version, or the first message of a Protobuf file, wins only if no other contradicts it.
    async fn unframed(&self, current: Registered, with_defaults: bool) -> Result<Decoded> {
        let (subject, number) = (current.version.key.subject.clone(), current.version.key.number);
        let others: Vec<_> =
            self.table.versions(&subject).filter(|version| version.key.number != number).collect();
        let mut best = self.with(current, None, false).await;
        for version in others.into_iter().rev().take(MAX_UNFRAMED_VERSIONS - 1) {
            match &best {
                Ok((decoded, 0)) if decoded.schema_type == SchemaType::Protobuf && self.message.is_none() => {
                    let can_contradict = self.first_messages_differ(decoded.id, version.id).await?;
                    if !can_contradict {
                        continue;
                    }
                }
                Ok((decoded, 0)) if decoded.schema_type != SchemaType::Avro => break,
                Err(RegistryError::Request(_)) => break,
                _ => {}
            }
            let other = rules::registered(self.table, version)?;
            match (self.with(other, None, false).await, &best) {
                (Ok((read, 0)), Ok((chosen, 0))) => self.check_agreement(chosen, &read).await?,
                (Ok(read), _) if !best.as_ref().is_ok_and(|best| best.1 <= read.1) => best = Ok(read),
                (Err(RegistryError::Request(error)), _) => return Err(error.into()),
                _ => {}
            }
        }
        // The topic's framing may have changed since the record was written.
        if best.is_err()
            && let Ok(frame) = Frame::read(self.field.header, self.field.data)
            && let Ok(Some(named)) = find(self.schemas, self.ctx, self.table, &subject, Some(frame.tag))
        {
            best = self.with(named, Some(frame), with_defaults).await.or(best);
        } else if with_defaults && let Some(version) = self.protobuf_version(best.as_ref().ok()) {
            // The versions are compared without defaults, which would make every added field a difference.
            best = self.with(version?, None, true).await;
        }
        best.map(|(decoded, _)| decoded)
    }

    /// The version that has read a record, if it is a Protobuf one.
    fn protobuf_version(&self, read: Option<&(Decoded, usize)>) -> Option<Result<Registered>> {
        let (decoded, _) = read.filter(|(decoded, _)| decoded.schema_type == SchemaType::Protobuf)?;
        let version = self.table.versions(&decoded.version.subject).find(|v| v.key == decoded.version)?;
        Some(rules::registered(self.table, version))
    }

    /// Costs far less than decoding with `other`. A version that cannot be parsed reads nothing, so it does not differ.
    async fn first_messages_differ(&self, chosen: SchemaId, other: SchemaId) -> Result<bool> {
        let chosen = self.schemas.parsed(self.ctx, self.table, chosen).await?.map_err(invalid)?;
        Ok(self
            .schemas
            .parsed(self.ctx, self.table, other)
            .await?
            .is_ok_and(|other| chosen.contradicts(&*other)))
    }

    /// Fails if two complete readings have different values.
    async fn check_agreement(&self, chosen: &Decoded, other: &Decoded) -> Result<()> {
        if chosen.json == other.json {
            return Ok(());
        }
        let first = self.schemas.parsed(self.ctx, self.table, chosen.id).await?.map_err(invalid)?;
        let second = self.schemas.parsed(self.ctx, self.table, other.id).await?.map_err(invalid)?;
        let job = move || Ok(first.contradicts(&*second));
        if self.schemas.parsing.run(self.ctx, self.field.data.len(), Box::new(job)).await? {
            return Err(invalid(format!(
                "it is ambiguous: schemas {} and {} read it as different values",
                chosen.id, other.id
            )));
        }
        Ok(())
    }

    /// Decodes with one version. Without a frame, it also returns how many bytes that has skipped.
    fn with<'a>(
        &'a self,
        schema: Registered,
        frame: Option<Frame<'a>>,
        with_defaults: bool,
    ) -> BoxFuture<'a, Result<(Decoded, usize)>> {
        Box::pin(async move {
            let (version, schema_type) = (schema.version, schema.record.content.schema_type);
            let codec = self.schemas.parsed(self.ctx, self.table, version.id).await?.map_err(invalid)?;
            let body =
                frame.map(|frame| frame.body(schema_type)).transpose().map_err(|e| invalid(e.to_string()))?;
            let (indexes, payload) = body.unzip();
            let (payload, message) = (payload.unwrap_or(self.field.data).to_vec(), self.message.clone());
            let job = move || {
                let which =
                    indexes.as_deref().map_or(WhichMessage::Name(message.as_deref()), WhichMessage::Indexes);
                Ok(codec.to_json(which, &payload, with_defaults).map(|json| {
                    let skipped =
                        if indexes.is_none() { codec.skipped_bytes(which, &payload, &json) } else { 0 };
                    (json, skipped)
                }))
            };
            let (json, skipped) = self
                .schemas
                .parsing
                .run(self.ctx, self.field.data.len(), Box::new(job))
                .await?
                .map_err(invalid)?;
            Ok((Decoded { json, id: version.id, version: version.key, schema_type }, skipped))
        })
    }
}
