//! Logs and counts the bindings, alternates and dead-letter routes that are stopped, whether or not they have messages to move.

use std::{ops::Bound, sync::Arc, time::Duration};

use tidemill_routing::Hop;
use tidemill_types::exchange::ExchangeRecord;
use tokio::time::Instant;

use super::{Exchanges, inspect::CHUNK};
use crate::error::RequestError;

/// How often the version of the users is compared. Only a change of the users can stop something that works.
const POLL: Duration = Duration::from_secs(1);
/// How often everything is checked again while something is stopped, because it can be deleted or taken over.
const RECHECK: Duration = Duration::from_secs(5);
/// A log line describes this many.
const EXAMPLES: usize = 3;

#[derive(Default, PartialEq)]
struct Stopped {
    count: i64,
    examples: Vec<String>,
}

impl Stopped {
    fn add(&mut self, errors: impl IntoIterator<Item = RequestError>) {
        for error in errors.into_iter().filter(|error| !error.code().retryable()) {
            self.count += 1;
            if self.examples.len() < EXAMPLES {
                self.examples.push(error.to_string());
            }
        }
    }
}

impl Exchanges {
    /// Runs until it is dropped.
    pub(super) async fn report_stopped(&self) {
        let (mut version, mut reported, mut checked) = (None, Stopped::default(), Instant::now());
        loop {
            tokio::time::sleep(POLL).await;
            let current = self.catalog.access().users_version();
            let is_due = current != version || (reported.count > 0 && checked.elapsed() >= RECHECK);
            if !is_due || !self.metadata.may_route() {
                continue;
            }
            let stopped = self.find_stopped().await;
            self.node.metrics().exchanges.stopped.set(stopped.count);
            if stopped != reported {
                match stopped.count {
                    0 => tracing::info!("all routes that revocations had stopped work again or are deleted"),
                    count => tracing::warn!(
                        count,
                        examples = stopped.examples.join("; "),
                        "revocations have stopped routes; `tidemill user routes --stopped` lists them"
                    ),
                }
            }
            (version, reported, checked) = (current, stopped, Instant::now());
        }
    }

    async fn find_stopped(&self) -> Stopped {
        let mut stopped = Stopped::default();
        stopped.add(self.catalog.stopped_queues());
        for exchange in self.exchange_records() {
            stopped.add(
                self.sends.require_hop(&self.metadata.mirror().table(), Hop::Alternate(&exchange)).err(),
            );
            let mut after = None;
            loop {
                let chunk = self.chunk(&exchange.name, None, after.as_deref());
                for record in &chunk {
                    let hop = Hop::Binding(&record.binding);
                    stopped.add(self.sends.require_hop(&self.metadata.mirror().table(), hop).err());
                }
                tokio::task::yield_now().await;
                if chunk.len() < CHUNK {
                    break;
                }
                after = chunk.last().map(|record| record.binding.clone());
            }
        }
        stopped
    }

    fn exchange_records(&self) -> Vec<Arc<ExchangeRecord>> {
        let table = self.metadata.mirror().table();
        table
            .routing()
            .exchanges(Bound::Unbounded)
            .map(|exchange| table.routing().effective(exchange).clone())
            .collect()
    }
}
