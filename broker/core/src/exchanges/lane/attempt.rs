//! Builds the records of a batch, and writes them once.

use tidemill_broker_base::{
    access::RequestContext, api::Record, deadline::Deadline, error::RequestError,
    names::is_generated_queue_name, routing::leaves_doubt,
};
use tidemill_broker_queues::sends::{
    copies::{Sink, Writer},
    implicit, once,
};
use tidemill_broker_topics::produce::trace;
use tidemill_types::{ErrorCode, exchange::Destination};
use tokio::time::Instant;

use super::{Lanes, WRITE_TIMEOUT, Waiting};
use crate::exchanges::progress::CopyResult;

impl Lanes {
    pub(super) async fn attempt(
        &self,
        ctx: &RequestContext,
        destination: &Destination,
        batch: &[Waiting],
        has_refreshed: bool,
    ) -> Vec<CopyResult> {
        let sends = &self.exchanges.sends;
        let sink = match sends.find_sink(ctx, destination).await {
            Ok(Some(sink)) => sink,
            Ok(None) => return vec![Ok(false); batch.len()],
            Err(error) => return vec![Err(error); batch.len()],
        };
        let (mut results, mut records) = (Vec::with_capacity(batch.len()), Vec::with_capacity(batch.len()));
        let (start, mut undecided) = (Instant::now(), None);
        for copy in batch {
            if !sink.takes(&copy.target) {
                results.push(copy.target.stop().cloned().map_or(Ok(false), Err));
                continue;
            }
            let is_diverted = copy.message.owed.as_ref().is_some_and(|owed| owed.is_diverted(destination));
            if is_diverted && copy.divertible().is_some() {
                results.push(Err(once::missed()));
                continue;
            }
            // No copy may overtake one whose validation will be repeated.
            let mut built = undecided.clone().map_or_else(|| self.record(&sink, copy), Err);
            if let (Ok(record), Some(topic)) = (&built, sink.unchecked_topic(&copy.message.checked))
                && let Err(error) = sends.check_copy_schema(ctx, topic, record, start).await
            {
                undecided = error.code().retryable().then(|| error.clone());
                built = Err(error);
            }
            results.push(built.map(|record| {
                records.push(record);
                true
            }));
        }
        if records.is_empty() {
            return results;
        }
        let stored = sends.store_copies(ctx, &sink, records, true).await;
        // Only its broker knows that a temporary queue has ended, because its record is removed later. Nobody can declare a
        // generated name again, and for other names a refresh shows a successor.
        let has_no_successor =
            is_generated_queue_name(destination.name()) || (has_refreshed && sink.is_temporary());
        // It does not matter whether a copy was written to a destination that has been deleted since.
        let is_moot = stored.iter().any(|result| result.as_ref().is_err_and(leaves_doubt))
            && sends.has_ended(&RequestContext::system(Deadline::within(WRITE_TIMEOUT)), &sink).await;
        let written = results.iter_mut().filter(|result| matches!(result, Ok(true)));
        for (result, stored) in written.zip(stored) {
            match stored {
                Ok(()) => {}
                Err(error) if error.code() == ErrorCode::UnknownQueue && has_no_successor => {
                    *result = Ok(false);
                }
                Err(error) if is_moot && leaves_doubt(&error) => *result = Ok(false),
                Err(error) => *result = Err(error),
            }
        }
        results
    }

    fn record(&self, sink: &Sink, copy: &Waiting) -> Result<Record, RequestError> {
        let Waiting { message, target, is_in_order } = copy;
        let mut record = message.record.clone();
        if let Some((hook, route)) = message.hook.as_ref().zip(target.route()) {
            hook(&route.binding.arguments, &mut record);
        }
        if let Some(owed) = &message.owed {
            sink.use_own_deduplication(&mut record);
            record.headers.extend(is_in_order.then(|| owed.position.header(target.destination())));
        }
        let writer = message.sender.as_ref().map_or(Writer::Binding, Writer::Sender);
        let mut record = self.exchanges.sends.complete_copy(
            (sink, target),
            writer,
            record,
            message.hidden_keys.as_ref(),
        )?;
        if let Some(context) = &message.trace {
            trace::add(context, &mut record, sink.max_new_bytes());
        }
        if let Some(request) = message.request.filter(|_| !sink.is_temporary()) {
            let copy = format!("{} {}", message.sequence, target.destination());
            record.headers.push(implicit::key(request, &copy));
        }
        Ok(record)
    }
}
