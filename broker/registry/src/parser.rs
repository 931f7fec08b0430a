//! Gives the core the parsers of `tidemill-schema`.

use tidemill_broker_core::api::schemas::{
    Compatibility, SchemaForms, SchemaParser, SchemaSource, SchemaType,
};
use tidemill_schema::{Direction, Format, Reference, Schema};

pub(crate) struct Parser;

fn parse(source: &SchemaSource) -> Result<Schema, String> {
    let format = match source.schema_type {
        SchemaType::Avro => Format::Avro,
        SchemaType::Protobuf => Format::Protobuf,
        SchemaType::Json => Format::Json,
    };
    let references: Vec<_> = source
        .references
        .iter()
        .map(|(name, record)| Reference { name, definition: &record.content.text })
        .collect();
    Schema::parse(format, &source.text, &references).map_err(|error| error.to_string())
}

impl SchemaParser for Parser {
    fn parse(&self, source: &SchemaSource) -> Result<SchemaForms, String> {
        let schema = parse(source)?;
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
    ) -> Result<Vec<String>, String> {
        let directions: &[Direction] = match level {
            Compatibility::None => &[],
            Compatibility::Backward | Compatibility::BackwardTransitive => &[Direction::Backward],
            Compatibility::Forward | Compatibility::ForwardTransitive => &[Direction::Forward],
            Compatibility::Full | Compatibility::FullTransitive => &[Direction::Backward, Direction::Forward],
        };
        let (new, earlier) = (parse(new)?, parse(earlier)?);
        let mut findings: Vec<_> =
            directions.iter().flat_map(|d| new.check(&earlier, *d)).map(|f| f.to_string()).collect();
        findings.sort();
        findings.dedup();
        Ok(findings)
    }

    fn is_built_in(&self, schema_type: SchemaType, name: &str) -> bool {
        schema_type == SchemaType::Protobuf && tidemill_schema::is_built_in(name)
    }
}
