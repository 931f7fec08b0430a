//! Where the engine's answers to the adds of one message go.

use std::sync::Arc;

use tidemill_proto::bookie::AddResult;
use tidemill_storage::{AckSink, AddOutcome};
use tokio::time::Instant;

use crate::{
    acks::Acks,
    codes,
    connection::AddPermit,
    shared::{Core, Serving},
    touch::Waiting,
};

/// Shared by all adds of one message. The budget goes back when the last answer is out.
#[derive(Clone)]
pub(crate) struct MessageSink {
    parts: Arc<Parts>,
}

struct Parts {
    acks: Acks,
    core: Arc<Core>,
    serving: Arc<Serving>,
    _budget: AddPermit,
    arrived: Instant,
}

impl Drop for Parts {
    fn drop(&mut self) {
        let now = Instant::now();
        self.core.write_latency.lock().record(self.arrived, now);
    }
}

impl MessageSink {
    pub(crate) fn new(acks: Acks, core: Arc<Core>, serving: Arc<Serving>, budget: AddPermit) -> Self {
        Self { parts: Arc::new(Parts { acks, core, serving, _budget: budget, arrived: Instant::now() }) }
    }

    /// As the engine wants it.
    pub(crate) fn shared(&self) -> Arc<dyn AckSink> {
        Arc::new(self.clone())
    }
}

impl AckSink for MessageSink {
    fn acked(&self, acks: Vec<(u64, AddOutcome)>) {
        self.put(acks);
        self.flush();
    }

    fn flush(&self) {
        self.parts.acks.flush();
    }

    fn put(&self, acks: Vec<(u64, AddOutcome)>) {
        let mut results = Vec::with_capacity(acks.len());
        for (request, outcome) in acks {
            match outcome {
                AddOutcome::FirstTouch { ticket, entry, kind } => {
                    let waiting = Waiting { request, entry, kind, sink: self.shared() };
                    self.parts.serving.touches.ask(ticket.ledger, waiting);
                }
                outcome => {
                    let (code, retry_after_ms) = codes::add(&outcome);
                    if retry_after_ms > 0 {
                        self.parts.core.counters.overloaded.inc();
                    }
                    results.push(AddResult { request_id: request, code: code.into(), retry_after_ms });
                }
            }
        }
        self.parts.acks.put_opened(results);
    }
}
