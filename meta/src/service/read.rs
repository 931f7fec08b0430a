//! `Read`: linearizable by ReadIndex, never by a lease.

use tidemill_metadata::{codec::MAX_QUERY_LEN, decode_query, encode_answer};
use tidemill_proto::meta::{ReadRequest, ReadResponse, read_response::Outcome};
use tidemill_types::{
    ErrorCode,
    meta::{ControlQuery, Query},
};
use tonic::Status;

use super::{MetaService, invalid, proven_term, refuse};

/// Largest answer in one message; lists come in pages, a whole view by a watch.
const MAX_ANSWER: usize = 32 << 20;
/// Retry hint while there is no quorum, ms.
const NO_QUORUM_MS: u64 = 100;

pub(super) async fn read(service: &MetaService, r: ReadRequest) -> Result<ReadResponse, Status> {
    let node = &service.node;
    node.cluster.check(&r.cluster)?;
    if r.query.len() > MAX_QUERY_LEN {
        let why = format!("a query of {} bytes, at most {MAX_QUERY_LEN} allowed", r.query.len());
        return Err(refuse(ErrorCode::MessageTooLarge, &why));
    }
    let query = decode_query(&r.query).map_err(|e| invalid("query", &e.to_string()))?;
    let checked = if is_poll(&query) {
        node.check.wait_periodic(node.duties.sessions()).await
    } else {
        node.check.wait().await
    };
    if proven_term(checked, NO_QUORUM_MS)?.is_none() {
        let outcome = Some(Outcome::Leader(service.elsewhere()?));
        return Ok(ReadResponse { outcome, revision: 0, last_change: 0 });
    }
    let (state, last_change) = node.machine.state_and_last_change();
    let revision = state.revision();
    // Off the async threads: an answer may have megabytes.
    let bytes = tidemill_runtime::work::blocking(move || encode_answer(&state.query(&query)))
        .await
        .map_err(|e| refuse(ErrorCode::Internal, &e.to_string()))?
        .map_err(|e| refuse(ErrorCode::MessageTooLarge, &e.to_string()))?;
    if bytes.len() > MAX_ANSWER {
        let why = format!(
            "the response has {} bytes, more than the limit of {MAX_ANSWER}: request less, or use a watch",
            bytes.len()
        );
        return Err(refuse(ErrorCode::MessageTooLarge, &why));
    }
    node.counters.reads.inc();
    Ok(ReadResponse {
        outcome: Some(Outcome::Answer(bytes)),
        revision: revision.0,
        last_change: last_change.0,
    })
}

/// Whether all brokers or bookies send this query at about the same time, or on a timer.
fn is_poll(query: &Query) -> bool {
    matches!(
        query,
        Query::Repairs { worker: Some(_), .. }
            | Query::Control(
                ControlQuery::Mirrors { unless_version: Some(_), .. }
                    | ControlQuery::Users { unless_version: Some(_), .. }
            )
    )
}
