//! Asks the coordinators of queues for their counts, and renders those under RabbitMQ's names.

use std::collections::HashMap;

use futures::future::{BoxFuture, join_all};
use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError, Work,
    api::{ConnectionFilter, QueueState},
};
use tidemill_types::ErrorCode;
use tokio::time::Instant;

use super::{
    CONCURRENCY, Call, connections,
    paging::MAX_PAGE_SIZE,
    rates::{MIN_INTERVAL, Totals},
};

/// The counts of one queue, or the sums of several.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) consumers: u64,
    ready: u64,
    unacknowledged: u64,
    delayed: u64,
    totals: Totals,
    /// Per second, for each of the totals.
    rates: [f64; 3],
}

/// A queue that still existed when it was asked.
pub(super) struct Counted {
    /// Its position among the requested names.
    pub(super) index: usize,
    pub(super) is_exclusive: bool,
    pub(super) counts: Counts,
    has_rates: bool,
}

/// Deliveries are not counted as such, so this counts the messages that consumers hold or have settled.
fn totals(state: &QueueState) -> Totals {
    let (stats, tally) = (&state.accounts.stats, &state.accounts.tally);
    let delivered = stats.in_flight + stats.acknowledged + tally.rejected + tally.delivery_limit;
    [state.accounts.accepted(), delivered, stats.acknowledged]
}

/// Counts the queues with these stored names. It fails if one does not respond: a count of 0 would stop its workers.
pub(super) async fn count(call: Call<'_>, names: &[&str]) -> Result<Vec<Counted>, RequestError> {
    let counted = count_once(call, names).await?;
    // For the same reason, a rate that is not known yet is measured, except in a list that is too long to repeat.
    if names.len() > MAX_PAGE_SIZE || counted.iter().all(|queue| queue.has_rates) {
        return Ok(counted);
    }
    tokio::time::sleep(MIN_INTERVAL).await;
    count_once(call, names).await
}

async fn count_once(call: Call<'_>, names: &[&str]) -> Result<Vec<Counted>, RequestError> {
    call.ctx.principal().charge_work(Work::Items(names.len()));
    let mut counted = Vec::with_capacity(names.len());
    for start in (0..names.len()).step_by(CONCURRENCY) {
        let mut requests = Vec::new();
        for (offset, name) in names[start..].iter().take(CONCURRENCY).enumerate() {
            requests.push(count_queue(call, start + offset, name));
        }
        for result in join_all(requests).await {
            match result {
                Ok(queue) => counted.push(queue),
                Err(error) if error.code() == ErrorCode::UnknownQueue => {}
                Err(error) => return Err(error),
            }
        }
    }
    count_stream_consumers(call, names, &mut counted).await;
    Ok(counted)
}

/// A stream has no coordinator, so its consumers are found on the connections that the caller may see.
async fn count_stream_consumers(call: Call<'_>, names: &[&str], counted: &mut [Counted]) {
    let mut streams: HashMap<&str, &mut u64> = counted
        .iter_mut()
        .map(|queue| (names[queue.index], &mut queue.counts.consumers))
        .filter(|(name, _)| call.broker.queues().streams().known_stream(call.ctx, name).is_some())
        .collect();
    let Some(first) = streams.keys().next() else { return };
    let queue = (streams.len() == 1).then(|| (*first).to_owned());
    let filter =
        ConnectionFilter { queue, with_channels: true, with_consumers: true, ..ConnectionFilter::default() };
    let found = connections::find_quickly(call, filter).await;
    let channels = found.iter().flatten().flat_map(|connection| &connection.channels);
    for consumer in channels.flat_map(|channel| &channel.consumers) {
        if let Some(count) = streams.get_mut(consumer.stored_queue.as_str()) {
            **count += 1;
        }
    }
}

/// The state of the queue or the stream with this stored name.
pub(super) async fn state(call: Call<'_>, name: &str) -> Result<QueueState, RequestError> {
    let queues = call.broker.queues();
    match queues.streams().find_stream(call.ctx, name).await? {
        Some(_) => queues.streams().stream_state(call.ctx, name).await,
        None => queues.admin().queue_state(call.ctx, name).await,
    }
}

fn count_queue<'a>(
    call: Call<'a>,
    index: usize,
    name: &'a str,
) -> BoxFuture<'a, Result<Counted, RequestError>> {
    Box::pin(async move {
        let state = state(call, name).await?;
        let (stats, totals) = (&state.accounts.stats, totals(&state));
        let rates = call.rates.record((name, state.info.options.id), totals, Instant::now());
        let counts = Counts {
            consumers: state.consumers,
            ready: state.ready(),
            unacknowledged: stats.in_flight,
            delayed: stats.delayed,
            totals,
            rates: rates.unwrap_or_default(),
        };
        Ok(Counted { index, is_exclusive: state.exclusive, counts, has_rates: rates.is_some() })
    })
}

impl Counts {
    pub(super) fn sum(queues: &[Counted]) -> Self {
        queues.iter().map(|queue| &queue.counts).fold(Self::default(), |sum, next| Self {
            consumers: sum.consumers + next.consumers,
            ready: sum.ready + next.ready,
            unacknowledged: sum.unacknowledged + next.unacknowledged,
            delayed: sum.delayed + next.delayed,
            totals: std::array::from_fn(|index| sum.totals[index] + next.totals[index]),
            rates: std::array::from_fn(|index| sum.rates[index] + next.rates[index]),
        })
    }

    /// An object with the messages by state. As in RabbitMQ, `messages` leaves out the delayed ones.
    pub(super) fn messages(&self) -> Value {
        json!({
            "messages": self.ready + self.unacknowledged,
            "messages_ready": self.ready,
            "messages_unacknowledged": self.unacknowledged,
            "messages_delayed": self.delayed,
        })
    }

    /// The field `message_stats`.
    pub(super) fn stats(&self) -> Value {
        let ([publish, deliver, ack], [publish_rate, deliver_rate, ack_rate]) = (self.totals, self.rates);
        json!({
            "publish": publish,
            "publish_details": { "rate": publish_rate },
            "deliver_get": deliver,
            "deliver_get_details": { "rate": deliver_rate },
            "ack": ack,
            "ack_details": { "rate": ack_rate },
        })
    }
}
