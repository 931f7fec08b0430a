//! Puts messages in a temporary queue, through any broker.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::Record,
    error::RequestError,
    full::{Full, temporary_full},
    metadata::UsagePath,
    metrics::usage::{Direction, Place},
};
use tidemill_types::{ErrorCode, GroupName};

use super::Sends;
use crate::{
    calls::{requests::Put, wire::unexpected},
    records::encoded_size,
};

/// One request to the host takes no further record after this many bytes.
const REQUEST_BYTES: usize = 1 << 20;

impl Sends {
    /// Puts records in the temporary queue with this name and ID, in order, and returns the offset of each. After one fails
    /// for another reason than the length limit, all later ones fail too. The caller has authorized the request.
    ///
    /// An error is `UNKNOWN_QUEUE` if the queue has ended, `OVERLOADED` with `QUEUE_FULL` if it has no room, and
    /// `OUTCOME_UNKNOWN` if its broker did not respond. No record is put twice.
    pub(super) fn put_temporary<'a>(
        &'a self,
        ctx: &'a RequestContext,
        (name, id): (&'a GroupName, u64),
        records: Vec<Record>,
    ) -> BoxFuture<'a, Vec<Result<u64, RequestError>>> {
        Box::pin(async move {
            let total = records.len();
            let mut results: Vec<Result<u64, RequestError>> = Vec::with_capacity(total);
            // A request is refused as a whole. After that they start with one record, and double.
            let mut max_count = total;
            let mut seen = None;
            let path = self.catalog.host_session(name).map_or(UsagePath::Direct, UsagePath::Host);
            while results.len() < total {
                let (rest, mut bytes) = (&records[results.len()..], 0);
                let fitting = rest.iter().take(max_count).take_while(|record| {
                    bytes += encoded_size(record);
                    bytes <= REQUEST_BYTES
                });
                let count = fitting.count().max(1);
                let put = Put { id, records: rest[..count].to_vec() };
                let (end, sent) = (results.len() + count, count as u64);
                let error = match self.calls.call_queue(ctx, name, put).await {
                    Ok((first, added)) if added <= sent => {
                        results.extend((first..first + added).map(Ok));
                        if added < sent {
                            results.resize(end, Err(temporary_full(name, Full::Length)));
                        }
                        max_count = max_count.saturating_mul(2);
                        continue;
                    }
                    Ok(_) => unexpected(),
                    Err(error) if count > 1 && Full::of(&error).is_some() => {
                        max_count = 1;
                        continue;
                    }
                    Err(error) if Full::of(&error) == Some(Full::Credit) => {
                        seen = self.calls.await_change(ctx.deadline, name, seen).await;
                        if !ctx.deadline.passed() {
                            continue;
                        }
                        error
                    }
                    Err(error) => error,
                };
                let unsent = match error.code() {
                    ErrorCode::UnknownQueue | ErrorCode::Overloaded => error.clone(),
                    _ => {
                        let why =
                            format!("the message was not written, because an earlier one failed: {error}");
                        RequestError::new(ErrorCode::NotWritten, why)
                    }
                };
                results.resize(end, Err(error));
                results.resize(total, Err(unsent));
                break;
            }
            let meter = self.metadata.usage_meter(
                ctx,
                Place::TemporaryQueue(name.as_str()),
                Direction::Written,
                path,
            );
            let stored = records.iter().zip(&results).filter(|(_, result)| result.is_ok());
            meter.count_records(stored.map(|(record, _)| record));
            results
        })
    }
}
