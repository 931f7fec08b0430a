//! Puts messages in a temporary queue, through any broker.

use futures::future::BoxFuture;
use tidemill_types::{ErrorCode, GroupName, Subcode};

use super::Sends;
use crate::{
    access::RequestContext,
    api::Record,
    error::RequestError,
    queues::{
        calls::{requests::Put, wire::unexpected},
        records::encoded_size,
    },
};

/// One request to the host takes no further record after this many bytes.
const REQUEST_BYTES: usize = 1 << 20;

fn full(name: &GroupName) -> RequestError {
    let why = format!(
        "temporary queue {name} has no room for the message, because of its length limit or its memory. Send again \
         after messages have left, or raise the limit or memory-bytes of the brokers"
    );
    RequestError::overloaded(why).with_subcode(Subcode::QUEUE_FULL)
}

impl Sends {
    /// Puts records in the temporary queue with this name and ID, in order, and returns the offset of each. After one fails,
    /// all later ones fail too. The caller has authorized the request.
    ///
    /// An error is `UNKNOWN_QUEUE` if the queue has ended, `OVERLOADED` with `QUEUE_FULL` if it has no room, and
    /// `OUTCOME_UNKNOWN` if its broker did not respond. No record is put twice.
    pub(super) fn put_temporary<'a>(
        &'a self,
        ctx: &'a RequestContext,
        (name, id): (&'a GroupName, u64),
        mut records: Vec<Record>,
    ) -> BoxFuture<'a, Vec<Result<u64, RequestError>>> {
        Box::pin(async move {
            let (total, mut results) = (records.len(), Vec::with_capacity(records.len()));
            while !records.is_empty() {
                let mut bytes = 0;
                let fitting = records.iter().take_while(|record| {
                    bytes += encoded_size(record);
                    bytes <= REQUEST_BYTES
                });
                let count = fitting.count().max(1);
                let rest = records.split_off(count);
                let put = Put { id, records: std::mem::replace(&mut records, rest) };
                let (end, sent) = (results.len() + count, count as u64);
                let error = match self.calls.call_queue(ctx, name, put).await {
                    Ok((first, added)) if added <= sent => {
                        results.extend((first..first + added).map(Ok));
                        if added == sent {
                            continue;
                        }
                        full(name)
                    }
                    Ok(_) => unexpected(),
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
            results
        })
    }
}
