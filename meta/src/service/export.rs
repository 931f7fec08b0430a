//! `Export`: streams a snapshot of the state, as of a moment after the request, or of what this member alone knows.

use std::pin::Pin;

use futures::{Stream, StreamExt, stream};
use tidemill_metadata::State;
use tidemill_proto::meta::{ExportRequest, ExportResponse};
use tidemill_types::ErrorCode;
use tonic::{Response, Status};

use super::{MetaService, proven_term, refuse};
use crate::survivor;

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
    Ok(pieces_of(&node.machine.state()))
}

/// Exports this member's own state, whether or not it has a majority.
pub(super) async fn export_member(
    service: &MetaService,
    request: ExportRequest,
) -> Result<Response<Pieces>, Status> {
    let node = &service.node;
    node.cluster.check(&request.cluster)?;
    let (state, applied, _) = node.machine.cut();
    let first = applied.map_or(0, |id| id.index + 1);
    let (committed, log) =
        node.log.read_from(first).await.map_err(|e| refuse(ErrorCode::Internal, &e.to_string()))?;
    if log.first().is_some_and(|entry| entry.log_id.index != first) {
        return Err(refuse(ErrorCode::NotReady, "the member is installing a snapshot; retry the export"));
    }
    let survivor =
        tidemill_runtime::work::blocking(move || survivor::replay(state, applied, committed, &log))
            .await
            .map_err(|e| refuse(ErrorCode::Internal, &e.to_string()))?
            .map_err(|e| refuse(e.code, &e.why))?;
    let mut response = Response::new(pieces_of(&survivor.state));
    survivor.unconfirmed.write_to(response.metadata_mut());
    Ok(response)
}

fn pieces_of(state: &State) -> Pieces {
    let (revision, wall_ms) = (state.revision().0, state.wall_ms());
    // A piece has 1 MiB, and is encoded only when the client has room for it.
    let pieces = stream::iter(state.snapshot().pieces()).map(move |piece| match piece {
        Ok(piece) => Ok(ExportResponse { leader: None, piece, revision, wall_ms }),
        Err(e) => Err(refuse(ErrorCode::Internal, &e.to_string())),
    });
    Box::pin(pieces)
}
