//! The schema registry. A request is decided on a replica of the quorum's table. The quorum rejects a change whose subject
//! has changed since, and the request is then decided again.

mod admin;
mod apply;
mod candidate;
mod claims;
mod grants;
mod identity;
mod import;
mod listing;
mod memo;
mod overview;
mod parsing;
mod read;
mod record_subjects;
mod records;
mod register;
mod replica;
mod rules;
mod source;
mod topics;
mod unframed;

use std::sync::Arc;

pub use self::import::{Importer, Upstream};
pub use self::records::{Input, authorize_subjects};
use self::{
    identity::Identities, parsing::Parsing, record_subjects::RecordSubjects, replica::Replica,
    topics::TopicIndex,
};
use crate::{
    api::schemas::{RegistryError, SchemaParser},
    metadata::Metadata,
    node::Node,
};

type Result<T, E = RegistryError> = std::result::Result<T, E>;

/// Lists the topics that get the dead letters of a topic. The queues know that, and are built on this part.
pub(crate) type DeadLetterTopics = fn(&Metadata, &str) -> Vec<String>;

/// Registers, looks up and deletes schemas.
///
/// Besides the errors that they list, its operations fail for a missing grant and while the quorum is unavailable.
pub struct Schemas {
    metadata: Arc<Metadata>,
    replica: Replica,
    topic_index: TopicIndex,
    record_subjects: RecordSubjects,
    identities: Identities,
    dead_letter_topics: DeadLetterTopics,
    parsing: Parsing,
    records: records::Records,
    parser: &'static dyn SchemaParser,
}

impl Schemas {
    /// Creates the part.
    pub fn new(
        node: Arc<Node>,
        metadata: Arc<Metadata>,
        parser: &'static dyn SchemaParser,
        dead_letter_topics: DeadLetterTopics,
    ) -> Self {
        Self {
            records: records::Records::new(&node),
            topic_index: TopicIndex::default(),
            record_subjects: RecordSubjects::new(parser),
            identities: Identities::default(),
            dead_letter_topics,
            replica: Replica::new(node.clone(), metadata.clone()),
            parsing: Parsing::new(node),
            parser,
            metadata,
        }
    }
}

/// Keeps the replica up to date, so that it has the schemas when the quorum becomes unavailable.
pub async fn run(schemas: Arc<Schemas>) {
    schemas.replica.follow().await;
}
