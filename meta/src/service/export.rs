//! `Export`: streams a snapshot of the state, as of a moment after the request.

use std::pin::Pin;

use futures::{Stream, StreamExt, stream};
use tidemill_proto::meta::{ExportRequest, ExportResponse};
use tidemill_types::ErrorCode;
use tonic::Status;

use super::{MetaService, proven_term, refuse};

/// Retry hint while there is no quorum, ms.
const NO_QUORUM_MS: u64 = 100;

pub(super) type Pieces = Pin<Box<dyn Stream<Item = Result<ExportResponse, Status>> + Send>>;

pub(super) async fn export(service: &MetaService, request: ExportRequest) -> Result<Pieces, Status> {
    let node = &service.node;
    node.cluster.check(&request.cluster)?;
    if proven_term(node.check.wait().await, NO_QUORUM_MS)?.is_none() {
        let hint = ExportResponse { leader: Some(service.elsewhere()?), ..ExportResponse::default() };
        return Ok(Box::pin(stream::iter([Ok(hint)])));
    }
    let state = node.machine.state();
    let (revision, wall_ms) = (state.revision().0, state.wall_ms());
    // A piece has 1 MiB, and is encoded only when the client has room for it.
    let pieces = stream::iter(state.snapshot().pieces()).map(move |piece| match piece {
        Ok(piece) => Ok(ExportResponse { leader: None, piece, revision, wall_ms }),
        Err(e) => Err(refuse(ErrorCode::Internal, &e.to_string())),
    });
    Ok(Box::pin(pieces))
}
