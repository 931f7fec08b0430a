//! Gives the core the parsers of `tidemill-schema`.

use std::{any::Any, sync::Arc};

use tidemill_broker_core::api::schema_records::{RecordCodec, WhichMessage};
use tidemill_broker_core::api::schemas::{
    Compatibility, Incompatibility, SchemaForms, SchemaParser, SchemaSource, SchemaType,
};
use tidemill_schema::{Defaults, Direction, Finding, Message, Reference, Schema};

pub(crate) struct Parser;

fn incompatibility(Finding { path, message, fix }: Finding) -> Incompatibility {
    Incompatibility { path, message, fix }
}

fn parse(source: &SchemaSource) -> Result<Schema, String> {
    let references: Vec<_> = source
        .references
        .iter()
        .map(|(name, record)| Reference { name, definition: &record.content.text })
        .collect();
    Schema::parse(source.schema_type.into(), &source.text, &references).map_err(|error| error.to_string())
}

impl SchemaParser for Parser {
    fn parse(&self, source: &SchemaSource) -> Result<SchemaForms, String> {
        let schema = parse(source)?;
        if let Some(pattern) = schema.unsupported_pattern() {
            tracing::warn!(
                ?pattern,
                "validation will reject every value that needs this pattern of a JSON schema"
            );
        }
        Ok(SchemaForms {
            canonical: schema.canonical().to_owned(),
            text: schema.text().to_owned(),
            serialized: schema.serialized().to_owned(),
        })
    }

    fn compare(
        &self,
        new: &SchemaSource,
        earlier: &SchemaSource,
        level: Compatibility,
    ) -> Result<Vec<Incompatibility>, String> {
        let directions: &[Direction] = match level {
            Compatibility::None => &[],
            Compatibility::Backward | Compatibility::BackwardTransitive => &[Direction::Backward],
            Compatibility::Forward | Compatibility::ForwardTransitive => &[Direction::Forward],
            Compatibility::Full | Compatibility::FullTransitive => &[Direction::Backward, Direction::Forward],
        };
        let (new, earlier) = (parse(new)?, parse(earlier)?);
        let mut findings: Vec<_> =
            directions.iter().flat_map(|d| new.check(&earlier, *d)).map(incompatibility).collect();
        findings.sort();
        findings.dedup();
        Ok(findings)
    }

    fn compare_unframed(
        &self,
        new: &SchemaSource,
        earlier: &SchemaSource,
    ) -> Result<Vec<Incompatibility>, String> {
        Ok(parse(new)?.check_unframed(&parse(earlier)?).into_iter().map(incompatibility).collect())
    }

    fn codec(&self, source: &SchemaSource) -> Result<Arc<dyn RecordCodec>, String> {
        Ok(Arc::new(Codec(parse(source)?)))
    }

    fn is_built_in(&self, schema_type: SchemaType, name: &str) -> bool {
        schema_type == SchemaType::Protobuf && tidemill_schema::is_built_in(name)
    }
}

struct Codec(Schema);

fn message(which: WhichMessage<'_>) -> Message<'_> {
    match which {
        WhichMessage::Name(name) => name.map_or(Message::First, Message::Name),
        WhichMessage::Indexes(indexes) => Message::Indexes(indexes),
    }
}

impl RecordCodec for Codec {
    fn message_name(&self, which: WhichMessage<'_>) -> Result<Option<&str>, String> {
        self.0.message_name(&message(which)).map_err(|error| error.to_string())
    }

    fn validate(&self, which: WhichMessage<'_>, payload: &[u8]) -> Result<(), String> {
        self.0.validate(&message(which), payload).map_err(|error| error.to_string())
    }

    fn to_json(
        &self,
        which: WhichMessage<'_>,
        payload: &[u8],
        with_defaults: bool,
    ) -> Result<String, String> {
        let defaults = if with_defaults { Defaults::Show } else { Defaults::Omit };
        self.0.to_json_with(&message(which), payload, defaults).map_err(|error| error.to_string())
    }

    fn skipped_bytes(&self, which: WhichMessage<'_>, payload: &[u8], json: &str) -> usize {
        self.0.skipped_bytes(&message(which), payload, json)
    }

    fn contradicts(&self, other: &dyn RecordCodec) -> bool {
        (other as &dyn Any).downcast_ref::<Self>().is_none_or(|other| self.0.contradicts(&other.0))
    }

    fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }
}
