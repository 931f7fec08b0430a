//! Decodes a stored key or value for a person to read. Deleted versions still decode their records.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;
use tidemill_types::{
    schema::{SchemaId, SchemaType},
    schema_framing::{Frame, SchemaTag},
    topic_schema::{Framing, Part},
    unframed::{Candidate, Choice, MAX_UNFRAMED_VERSIONS, Next},
};
use tokio::time::Instant;

use super::rule::{self, Field};
use crate::{
    access::{RequestContext, require_caller},
    api::{
        Record,
        schema_records::Decoded,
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
                table = self.table_since(ctx, now.checked_sub(MAX_TABLE_AGE).unwrap_or(now)).await?;
                found = find(self, ctx, &table, &subject, tag)?;
            }
            let first = found.ok_or_else(|| {
                let why =
                    tag.map_or_else(|| rule::no_version(&subject), |tag| format!("schema {tag} not found"));
                Refusal::UnknownSchema.because(why)
            })?;
            let reading = Reading { schemas: self, ctx, table: &table, field, message };
            let Candidate { version: Registered { version, .. }, schema_type, json, .. } = if frame.is_some()
            {
                reading.with(first, true, with_defaults).await?
            } else {
                reading.unframed(first, with_defaults).await?
            };
            Ok(Some(Decoded { json, id: version.id, version: version.key, schema_type }))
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
    /// Decodes data without a prefix.
    async fn unframed(&self, current: Registered, with_defaults: bool) -> Result<Candidate<Registered>> {
        let subject = current.version.key.subject.clone();
        let mut choice = Choice::new(self.message.is_some());
        let error = self.try_versions(current, &mut choice).await?;
        if let Some(best) = choice.into_best() {
            let needs_defaults = with_defaults && best.schema_type == SchemaType::Protobuf;
            return if needs_defaults { self.with(best.version, false, true).await } else { Ok(best) };
        }
        // The topic's framing may have changed since the record was written.
        if let Ok(frame) = Frame::read(self.field.header, self.field.data)
            && let Ok(Some(named)) = find(self.schemas, self.ctx, self.table, &subject, Some(frame.tag))
            && let Ok(framed) = self.with(named, true, with_defaults).await
        {
            return Ok(framed);
        }
        Err(error.unwrap_or_else(|| invalid(rule::no_version(&subject))))
    }

    /// Offers the versions of the subject to `choice`, and returns the error of the first that cannot decode the data.
    async fn try_versions(
        &self,
        current: Registered,
        choice: &mut Choice<Registered>,
    ) -> Result<Option<RegistryError>> {
        let key = &current.version.key;
        let mut versions: Vec<_> =
            self.table.versions(&key.subject).filter(|version| version.key != *key).collect();
        versions.push(&current.version);
        let mut first_error = None;
        for version in versions.into_iter().rev().take(MAX_UNFRAMED_VERSIONS) {
            match choice.next_step() {
                Next::Stop => break,
                Next::DecodeIfItContradicts(chosen) if !self.contradicts(chosen, version.id).await? => {
                    continue;
                }
                Next::DecodeIfItContradicts(_) | Next::Decode => {}
            }
            match self.with(rules::registered(self.table, version)?, false, false).await {
                Ok(candidate) => {
                    if let Some(chosen) = choice.offer(candidate)
                        && self.contradicts(chosen, version.id).await?
                    {
                        return Err(invalid(format!(
                            "it is ambiguous: schemas {} and {} read it as different values",
                            chosen.version.id, version.id
                        )));
                    }
                }
                Err(error @ RegistryError::Request(_)) => return Err(error),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Ok(first_error)
    }

    /// A version that cannot be parsed reads nothing, so it contradicts nothing.
    async fn contradicts(&self, chosen: &Registered, other: SchemaId) -> Result<bool> {
        let first = self.schemas.parsed(self.ctx, self.table, chosen.version.id).await?.map_err(invalid)?;
        let Ok(second) = self.schemas.parsed(self.ctx, self.table, other).await? else { return Ok(false) };
        // For Protobuf, this compares only two names.
        if chosen.record.content.schema_type == SchemaType::Protobuf {
            return Ok(first.contradicts(&*second));
        }
        let job = move || Ok(first.contradicts(&*second));
        self.schemas.parsing.run(self.ctx, self.field.data.len(), Box::new(job)).await
    }

    /// Decodes with one version. Skipped bytes are counted only without a frame.
    fn with(
        &self,
        schema: Registered,
        is_framed: bool,
        with_defaults: bool,
    ) -> BoxFuture<'_, Result<Candidate<Registered>>> {
        Box::pin(async move {
            let schema_type = schema.record.content.schema_type;
            let codec =
                self.schemas.parsed(self.ctx, self.table, schema.version.id).await?.map_err(invalid)?;
            let (data, header) = (self.field.data.to_vec(), self.field.header.map(<[u8]>::to_vec));
            let message = self.message.clone();
            let job = move || {
                let message = message.as_deref();
                if is_framed {
                    let frame = Frame::read(header.as_deref(), &data).map_err(|e| e.to_string())?;
                    return Ok(codec.framed_to_json(message, &frame, with_defaults).map(|json| (json, 0)));
                }
                Ok(codec.to_json(message, &data, with_defaults).map(|json| {
                    let skipped = codec.skipped_bytes(message, &data, &json);
                    (json, skipped)
                }))
            };
            let (json, skipped) = self
                .schemas
                .parsing
                .run(self.ctx, self.field.data.len(), Box::new(job))
                .await?
                .map_err(invalid)?;
            Ok(Candidate { version: schema, schema_type, json, skipped })
        })
    }
}
