//! The schema registry. A request is decided on a replica of the quorum's table. The quorum rejects a change whose subject
//! has changed since, and the request is then decided again.

mod admin;
mod apply;
mod claims;
mod grants;
mod import;
mod listing;
mod overview;
mod parsing;
mod read;
mod records;
mod register;
mod replica;
mod rules;
mod source;
mod topics;
mod unframed;

use std::sync::Arc;

pub(crate) use self::import::{Importer, Upstream};
pub(crate) use self::records::{Input, authorize_subjects};
use self::{parsing::Parsing, replica::Replica, topics::TopicIndex};
use crate::{
    api::schemas::{RegistryError, SchemaParser},
    metadata::Metadata,
    node::Node,
};

type Result<T, E = RegistryError> = std::result::Result<T, E>;

/// Registers, looks up and deletes schemas.
///
/// Besides the errors that they list, its operations fail for a missing grant and while the quorum is unavailable.
pub struct Schemas {
    metadata: Arc<Metadata>,
    replica: Replica,
    topic_index: TopicIndex,
    parsing: Parsing,
    records: records::Records,
    parser: &'static dyn SchemaParser,
}

impl Schemas {
    pub(crate) fn new(node: Arc<Node>, metadata: Arc<Metadata>, parser: &'static dyn SchemaParser) -> Self {
        Self {
            records: records::Records::new(&node),
            topic_index: TopicIndex::default(),
            replica: Replica::new(node.clone(), metadata.clone()),
            parsing: Parsing::new(node),
            parser,
            metadata,
        }
    }
}

/// Keeps the replica up to date, so that it has the schemas when the quorum becomes unavailable.
pub(crate) async fn run(schemas: Arc<Schemas>) {
    schemas.replica.follow().await;
}
