//! Writes the dead letters of records that keep ending the client's process.

use std::time::Duration;

use tidemill_types::HandlerFailures;
use tokio::time::Instant;

use super::{Event, StreamTask};
use crate::{
    api::DeadLetterRequest, error::RequestError, messages::consume::stream::assignments::FATAL_CRASHES,
};

/// As the libraries' longest backoff.
const RETRY: Duration = Duration::from_secs(2);

impl StreamTask {
    pub(super) fn start_dead_letters(&mut self) {
        let Some((topic, join)) =
            self.options.dead_letter_topic.as_ref().zip(self.options.consume.join.as_ref())
        else {
            return;
        };
        for (assignment, partition, offset) in self.assignments.take_due_letters() {
            let name = self.messages.metadata.topic_name_of(partition.topic).unwrap_or_default();
            let request = DeadLetterRequest {
                group: join.group.to_string(),
                record: (name, partition.index, offset),
                dead_letter_topic: topic.clone(),
                attempts: FATAL_CRASHES,
                rejected: false,
                error: format!(
                    "the consumer's process ended {FATAL_CRASHES} times while it had only this record"
                ),
            };
            let (writer, ctx) = (self.dead_letters.clone(), self.ctx.clone());
            self.events.push(Box::pin(async move {
                let written = writer.write(&ctx, &request).await;
                let (group, (topic, partition, offset)) = (&request.group, &request.record);
                match &written {
                    Ok(is_written) => tracing::warn!(
                        group, topic, partition, %offset, gone = !is_written,
                        "a record keeps ending its consumer's process, and is skipped as a dead letter"
                    ),
                    Err(_) => tokio::time::sleep(RETRY).await,
                }
                Event::DeadLetter(assignment, written.map(drop))
            }));
        }
    }

    /// A failure shows in the group's description, and only that partition waits.
    pub(super) fn on_dead_letter(&mut self, assignment: u64, written: Result<(), RequestError>) {
        let failure = |error: RequestError| {
            let text = format!("cannot write the dead letter of a record that ends the process: {error}");
            HandlerFailures::new(1, &text, self.messages.node.now_ms())
        };
        self.assignments.letter_written(assignment, written.map_err(failure), Instant::now());
    }
}
