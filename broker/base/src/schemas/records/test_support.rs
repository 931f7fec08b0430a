//! A registry for the tests of other parts, which cannot link the parsers.

use std::sync::Arc;

use crate::{
    api::{
        schema_records::RecordCodec,
        schemas::{
            Compatibility, Incompatibility, SchemaContent, SchemaForms, SchemaIdentity, SchemaParser,
            SchemaSource, SchemaType,
        },
    },
    metadata::Metadata,
    node::Node,
    schemas::Schemas,
};

const NO_PARSER: &str = "this test has no parser";

struct NoParser;

impl SchemaParser for NoParser {
    fn parse(&self, _: &SchemaSource) -> Result<SchemaForms, String> {
        Err(NO_PARSER.to_owned())
    }

    fn parse_stored(&self, _: &SchemaSource) -> Result<SchemaForms, String> {
        Err(NO_PARSER.to_owned())
    }

    fn identity(&self, _: &SchemaSource) -> Result<SchemaIdentity, String> {
        Err(NO_PARSER.to_owned())
    }

    fn record_names(&self, _: &SchemaContent) -> Vec<String> {
        Vec::new()
    }

    fn compare(
        &self,
        _: &SchemaSource,
        _: &SchemaSource,
        _: Compatibility,
    ) -> Result<Vec<Incompatibility>, String> {
        Err(NO_PARSER.to_owned())
    }

    fn compare_unframed(&self, _: &SchemaSource, _: &SchemaSource) -> Result<Vec<Incompatibility>, String> {
        Err(NO_PARSER.to_owned())
    }

    fn codec(&self, _: &SchemaSource) -> Result<Arc<dyn RecordCodec>, String> {
        Err(NO_PARSER.to_owned())
    }

    fn is_built_in(&self, _: SchemaType, _: &str) -> bool {
        false
    }
}

impl Schemas {
    /// A registry whose parser refuses every schema.
    pub fn without_parser(node: Arc<Node>, metadata: Arc<Metadata>) -> Self {
        Self::new(node, metadata, &NoParser, |_, _| Vec::new())
    }
}
