//! The schema registry. A request is decided on a replica of the quorum's table. The quorum rejects a change whose subject
//! has changed since, and the request is then decided again.

mod admin;
mod grants;
mod parsing;
mod read;
mod register;
mod replica;
mod rules;
mod source;

use std::{sync::Arc, time::Duration};

use self::{parsing::Parsing, replica::Replica};
use crate::{
    access::RequestContext, api::schemas::RegistryError, deadline::Deadline, metadata::Metadata, node::Node,
};

/// How often the replica is updated without a request, so that it has the schemas when the quorum becomes unavailable.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

type Result<T, E = RegistryError> = std::result::Result<T, E>;

/// Registers, looks up and deletes schemas.
///
/// Besides the errors that they list, its operations fail for a missing grant and while the quorum is unavailable.
pub struct Schemas {
    metadata: Arc<Metadata>,
    replica: Replica,
    parsing: Parsing,
}

impl Schemas {
    pub(crate) fn new(node: Arc<Node>, metadata: Arc<Metadata>) -> Self {
        Self { replica: Replica::new(&node, metadata.clone()), parsing: Parsing::new(node), metadata }
    }
}

/// Keeps the replica up to date.
pub(crate) async fn run(schemas: Arc<Schemas>) {
    loop {
        if let Err(error) = schemas.replica.current(&RequestContext::system(Deadline::NONE)).await {
            tracing::debug!(%error, "cannot read the schemas");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
