//! The sender, the worker and the reader of a queue. The body of a message is its index in the queue's account.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use rand::{RngExt, rngs::StdRng};
use tidemill_client::{Settlement, v1};
use tokio::time::sleep;

use super::{LIST_PAUSE, Run, subject::Subject};
use crate::oracle::{Delivery, Observation, Record, Removal, Span};

/// A delay that outlasts a run.
const LONG_DELAY_MS: u64 = 600_000;
const RECEIVE_WAIT: Duration = Duration::from_secs(2);

/// Sends until the writes are over. Some messages have their own delay or time to live.
pub(super) async fn send(subject: &Subject, run: &Run, mut rng: StdRng) {
    let queues = run.client.queues();
    while run.pause(&mut rng, 400..1_000).await {
        let (began, own_ms) = (crate::now(), rng.random_range(2_000..6_000));
        let (delay_ms, ttl_ms) = match (subject.has_worker(), rng.random_range(0..5)) {
            (true, 0) => (Some(LONG_DELAY_MS), None),
            (true, 1 | 2) => (Some(own_ms), None),
            (false, 0 | 1) => (None, Some(own_ms)),
            _ => (None, None),
        };
        let index = {
            let records = &mut subject.account.lock().records;
            records.push(Record { delay_ms, ttl_ms, ..Record::sent_at(began) });
            records.len() - 1
        };
        let (body, ttl_ms) = (index.to_string().into(), ttl_ms.unwrap_or(0));
        let message = v1::OutgoingMessage { body, delay_ms, ttl_ms, ..Default::default() };
        match queues.send(subject.name, vec![message]).await.and_then(|mut all| all.pop().transpose()) {
            Ok(stored) => {
                let record = &mut subject.account.lock().records[index];
                record.sent = run.disturbances.span(began, crate::now());
                record.offset = stored.map(|stored| stored.offset);
                run.trace.line(format_args!("deletion: {} has {record:?}", subject.name));
            }
            Err(error) => run.trace.line(format_args!("deletion: {error}")),
        }
    }
}

/// Acknowledges every message that it gets, until the run ends.
pub(super) async fn work(subject: Arc<Subject>, run: Arc<Run>) -> Result<()> {
    let queues = run.client.queues();
    loop {
        let messages = match queues.receive(subject.name, 100, RECEIVE_WAIT).await {
            Ok(received) => received.messages,
            Err(error) => {
                run.trace.line(format_args!("deletion: {error}"));
                sleep(LIST_PAUSE).await;
                continue;
            }
        };
        let (at, mut receipts) = (crate::now(), Vec::new());
        for message in messages {
            let mut account = subject.account.lock();
            let index = String::from_utf8_lossy(&message.body).parse().ok();
            let record = index.filter(|index| *index < account.records.len());
            let record = record.with_context(|| format!("nobody sent {message:?}"))?;
            account.deliveries.push(Delivery { record, at });
            account
                .removals
                .push(Removal { offsets: message.offset..message.offset + 1, span: Span::since(at) });
            receipts.push(message.receipt);
        }
        if !receipts.is_empty()
            && let Err(error) = queues.settle_all(subject.name, receipts, Settlement::Acknowledge).await
        {
            run.trace.line(format_args!("deletion: {error}"));
        }
    }
}

/// Lists the queue's messages without leasing them.
pub(super) async fn list(subject: &Subject, run: &Run) -> Result<()> {
    let (began, queues) = (crate::now(), run.client.queues());
    let (mut from, mut present) = (String::new(), BTreeSet::new());
    loop {
        let request = v1::PeekMessagesRequest { queue: subject.name.to_owned(), from, ..Default::default() };
        let page = queues.peek(request).await?;
        present.extend(page.messages.into_iter().filter_map(|peeked| Some(peeked.message?.offset)));
        if page.next.is_empty() {
            break;
        }
        from = page.next;
    }
    subject.account.lock().observations.push(Observation {
        during: began..crate::now(),
        present,
        end: i64::MAX,
    });
    Ok(())
}
