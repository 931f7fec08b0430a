//! Passes the copies that a destination has not got to the fallbacks of their bindings.
//!
//! A FIFO topic repeats deliveries. Its copy must not reach both places, so it is first withdrawn from its destination (F4), and
//! the journal records that (F5).

use std::sync::Arc;

use futures::future::join_all;
use tidemill_broker_base::{access::RequestContext, deadline::Deadline, error::RequestError};
use tidemill_broker_queues::sends::copies::Target;
use tidemill_types::{ErrorCode, exchange::Destination};

use super::{Lanes, WRITE_TIMEOUT, Waiting, is_missing};
use crate::exchanges::{progress::CopyResult, retry::is_refusal};

/// The result of a copy that cannot be diverted yet. It is never skipped, so its lane repeats it.
fn postponed(why: &RequestError) -> CopyResult {
    Err(RequestError::new(
        ErrorCode::NotWritten,
        format!("cannot pass a message to a dead-letter queue: {why}"),
    ))
}

/// The indexes of a FIFO topic's copies that are about to go to a fallback. Those after a copy that will be repeated are
/// postponed instead, because their withdrawal would make the destination miss that copy too.
pub(super) fn missed(
    batch: &[Waiting],
    results: &mut [CopyResult],
    is_skipped: impl Fn(&Waiting, &RequestError) -> bool,
) -> Vec<usize> {
    let (mut missed, mut unfinished) = (Vec::new(), None::<RequestError>);
    for (index, (copy, result)) in batch.iter().zip(results).enumerate() {
        let is_missed = match &*result {
            // A copy that other destinations share passes to the next of them.
            Ok(is_stored) => !is_stored && copy.target.destinations() == 1,
            Err(error) if is_skipped(copy, error) => true,
            Err(error) => {
                unfinished.get_or_insert_with(|| error.clone());
                false
            }
        };
        if is_missed && copy.divertible().is_some() {
            match &unfinished {
                Some(why) => *result = postponed(why),
                None => missed.push(index),
            }
        }
    }
    missed
}

impl Lanes {
    /// Gives a copy that the first `missing` of its destinations have not got to their fallbacks. Returns whether all have one.
    pub(super) fn divert(self: &Arc<Self>, copy: &Waiting, missing: usize) -> bool {
        let fallbacks: Vec<_> = copy.target.routes().take(missing).filter_map(Target::fallback_of).collect();
        let count = fallbacks.len();
        if count > 0 {
            self.progress.add_copies(copy.message.sequence, count);
            self.add(&copy.message, fallbacks);
        }
        count == missing
    }

    /// Makes it safe to divert the [`missed`] copies. It changes the result of each that the destination has after all, or that has
    /// to be repeated.
    pub(super) async fn prepare_diversion(
        &self,
        destination: &Destination,
        batch: &[Waiting],
        missed: &[usize],
        results: &mut [CopyResult],
    ) {
        let (sends, ctx) = (&self.exchanges.sends, RequestContext::system(Deadline::within(WRITE_TIMEOUT)));
        let (mut copies, mut messages) = (Vec::new(), Vec::new());
        for &index in missed {
            let message = &batch[index].message;
            if let Some(owed) = message.owed.as_deref() {
                copies.push((&message.record, &owed.position));
                messages.push((index, owed));
            }
        }
        let withdrawn = sends.withdraw_copies(&ctx, destination, &copies).await;
        let (mut indexes, mut records) = (Vec::new(), Vec::new());
        for ((index, owed), is_stored) in messages.into_iter().zip(withdrawn) {
            match is_stored {
                Ok(true) => results[index] = Ok(true),
                Err(error) if !is_missing(&error) && !is_refusal(&error, true) => {
                    results[index] = postponed(&error);
                }
                Ok(false) | Err(_) => {
                    indexes.push(index);
                    records.push(owed.record_diversion(destination));
                }
            }
        }
        for (index, recorded) in indexes.into_iter().zip(join_all(records).await) {
            if let Err(error) = recorded {
                results[index] = postponed(&error);
            }
        }
    }
}
