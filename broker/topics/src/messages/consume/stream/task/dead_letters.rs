//! Writes the dead letters of the records that the stream gives up.

use std::time::Duration;

use tidemill_broker_base::{
    api::{DeadLetterRequest, GivenUpInput},
    error::RequestError,
};
use tidemill_types::{HandlerFailures, Offset};
use tokio::time::Instant;

use super::{Event, StreamTask};

/// As the libraries' longest backoff.
const RETRY: Duration = Duration::from_secs(2);

/// The error in the dead letter of a record that has only caused crashes.
const CRASHED: &str = "the consumer's process kept ending while it had only this record";

impl StreamTask {
    /// Takes over what the group has stored about the failing records of the stream's partitions.
    pub(super) fn adopt_failing(&mut self) {
        let assignment = self.membership.assignment.iter().filter(|_| self.options.is_resumable);
        for (partition, record) in assignment.flat_map(|a| &a.failing) {
            self.assignments.adopt(*partition, *record);
        }
    }

    pub(super) fn start_dead_letters(&mut self) {
        let Some((topic, join)) =
            self.options.dead_letter_topic.as_ref().zip(self.options.consume.join.as_ref())
        else {
            return;
        };
        for due in self.assignments.take_due_letters() {
            let error = due.error.unwrap_or_else(|| CRASHED.to_owned());
            if self.options.consume.transforms {
                let (offset, attempts) = (Offset(due.record.offset), due.record.failures);
                self.assignments
                    .pass_letter_on(due.partition, GivenUpInput { offset, attempts, rejected: false, error });
                continue;
            }
            let name = self.messages.metadata.topic_name_of(due.partition.topic).unwrap_or_default();
            let assignment = due.assignment;
            let request = DeadLetterRequest {
                group: join.group.to_string(),
                record: (name, due.partition.index, Offset(due.record.offset)),
                dead_letter_topic: topic.clone(),
                attempts: due.record.failures,
                rejected: false,
                error,
            };
            let (writer, ctx) = (self.dead_letters.clone(), self.ctx.clone());
            self.events.push(Box::pin(async move {
                let written = writer.write(&ctx, &request).await;
                let (group, (topic, partition, offset)) = (&request.group, &request.record);
                match &written {
                    Ok(is_written) => tracing::warn!(
                        group, topic, partition, %offset, gone = !is_written,
                        "a record keeps failing, and is skipped as a dead letter"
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
            let text = format!("cannot write the dead letter: {error}");
            HandlerFailures::new(1, &text, self.messages.node.now_ms())
        };
        self.assignments.letter_written(assignment, written.map_err(failure), Instant::now());
    }
}
