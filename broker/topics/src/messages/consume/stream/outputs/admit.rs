//! Validates the outputs of a request before its progress is applied, so that a slot never passes an input whose output is refused.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::{Patience, Quota, RequestContext},
    api::{ConsumeProgress, DeadLetterRequest, GivenUpInput, PartitionUpdate, Record},
    deadline::Deadline,
    error::{RequestError, quoted},
    limits::MAX_RECORDS,
};
use tidemill_types::{Offset, text::label};

use super::Step;
use crate::messages::{
    Messages,
    consume::stream::{DeadLetterWriter, options::StreamOptions},
};

/// The memory of an update or a list besides its records.
const OVERHEAD: usize = 256;
/// The dead letters that one request may make the broker hold. The inputs after those are delivered again.
const MAX_LETTER_BYTES: usize = 16 << 20;
/// For finding a topic, loading its schemas, or reading the input of a dead letter.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Of the error in a reason.
const MAX_ERROR_BYTES: usize = 1_024;

/// The topic and partition of an update's assignment.
pub(in crate::messages::consume::stream) type Input = (String, u32);

/// The outputs of one update.
#[derive(Debug, Default)]
pub(in crate::messages::consume::stream) struct Admitted {
    /// Those before the refusal. Its `inputs` are not set yet.
    pub(in crate::messages::consume::stream) step: Step,
    /// The first and the last input that has any.
    pub(in crate::messages::consume::stream) sources: Option<(Offset, Offset)>,
    /// The first input that cannot be passed.
    pub(in crate::messages::consume::stream) refusal: Option<(Offset, Refusal)>,
}

#[derive(Debug)]
pub(in crate::messages::consume::stream) enum Refusal {
    /// A failure of the input.
    Output(RequestError),
    /// Its dead letter cannot be written now, for this reason.
    Letter(String),
    /// The request has reached [`MAX_LETTER_BYTES`].
    TooManyLetters,
}

/// Takes the outputs out of each update that has an input, and returns them in the order of the updates.
///
/// # Errors
/// The stream must end, because the request is invalid or an output's topic or grant is missing.
pub(in crate::messages::consume::stream) async fn admit(
    (messages, writer, options): (&Messages, &dyn DeadLetterWriter, &StreamOptions),
    ctx: &RequestContext,
    request: &mut ConsumeProgress,
    inputs: Vec<Option<Input>>,
) -> Result<Vec<Admitted>, RequestError> {
    let lists = || request.updates.iter().flat_map(|update| &update.outputs);
    let letters: usize = request.updates.iter().map(|update| update.dead_letters.len()).sum();
    let records = letters + lists().map(|list| list.sources.len()).sum::<usize>();
    RequestError::check_count("outputs", records, 0, MAX_RECORDS)?;
    // The front charges small requests without making them wait.
    ctx.principal.await_turn(&[(Quota::BytesIn, 0)], Patience::Unlimited).await?;
    // Twice, because the batches are built later and must not wait for memory that only their commit can free.
    let memory = 2 * lists().map(|list| OVERHEAD + list.bytes + 16 * list.sources.len()).sum::<usize>();
    let charge = Arc::new(messages.publish_budget.charge(ctx.holder.as_ref(), memory).await);

    let mut admission = Admission { messages, writer, options, ctx, letter_bytes: 0 };
    let mut all = Vec::with_capacity(inputs.len());
    for (update, input) in request.updates.iter_mut().zip(inputs) {
        let mut admitted = match input {
            Some(input) => admission.update(update, &input).await?,
            None => Admitted::default(),
        };
        admitted.step.charges.push(charge.clone());
        all.push(admitted);
    }
    Ok(all)
}

struct Admission<'a> {
    messages: &'a Messages,
    writer: &'a dyn DeadLetterWriter,
    options: &'a StreamOptions,
    ctx: &'a RequestContext,
    letter_bytes: usize,
}

impl Admission<'_> {
    async fn update(
        &mut self,
        update: &mut PartitionUpdate,
        input: &Input,
    ) -> Result<Admitted, RequestError> {
        let sources = source_range(update)?;
        let mut admitted = Admitted { sources, ..Admitted::default() };
        admitted.step.bytes = OVERHEAD;
        let is_before = |source: Offset, admitted: &Admitted| {
            admitted.refusal.as_ref().is_none_or(|(refused, _)| source < *refused)
        };
        for list in std::mem::take(&mut update.outputs) {
            admitted.step.bytes += OVERHEAD + list.bytes;
            let ctx = self.ctx.with_deadline(Deadline::within(TIMEOUT));
            let (accepted, refusal) = self.messages.accept_outputs(&ctx, list).await?;
            if let Some((source, error)) = refusal.filter(|(source, _)| is_before(*source, &admitted)) {
                let mut details = error.into_details();
                let topic = quoted(&accepted.list.topic);
                details.message = format!("topic {topic} refuses an output: {}", details.message);
                admitted.refusal = Some((source, Refusal::Output(details.into())));
            }
            admitted.step.lists.push(accepted);
        }
        for letter in std::mem::take(&mut update.dead_letters) {
            let offset = letter.offset;
            if !is_before(offset, &admitted) {
                break;
            }
            match self.letter(letter, input).await? {
                Ok(None) => {}
                Ok(Some(record)) => {
                    let bytes = record.memory();
                    self.letter_bytes += bytes;
                    admitted.step.bytes += bytes;
                    let charge = self.messages.publish_budget.count(self.ctx.holder.as_ref(), 2 * bytes);
                    admitted.step.charges.push(Arc::new(charge));
                    admitted.step.letters.push(record);
                }
                Err(refusal) => admitted.refusal = Some((offset, refusal)),
            }
        }
        if let Some((source, _)) = &admitted.refusal {
            admitted.step.lists.iter_mut().for_each(|list| list.stop_at(*source));
        }
        admitted.step.lists.retain(|list| list.count > 0);
        Ok(admitted)
    }

    /// The inner result has no record if the input no longer exists. A refusal holds up only that partition.
    async fn letter(
        &self,
        GivenUpInput { offset, attempts, rejected, error }: GivenUpInput,
        (topic, partition): &Input,
    ) -> Result<Result<Option<Record>, Refusal>, RequestError> {
        let (Some(target), Some(join)) = (&self.options.dead_letter_topic, &self.options.consume.join) else {
            return Err(RequestError::missing("dead_letter_topic", "a topic for the dead letters"));
        };
        if self.letter_bytes >= MAX_LETTER_BYTES {
            return Ok(Err(Refusal::TooManyLetters));
        }
        let request = DeadLetterRequest {
            group: join.group.to_string(),
            record: (topic.clone(), *partition, offset),
            dead_letter_topic: target.clone(),
            attempts,
            rejected,
            error,
        };
        let built = self.writer.build(&self.ctx.with_deadline(Deadline::within(TIMEOUT)), &request).await;
        Ok(built.map_err(|error| {
            Refusal::Letter(format!(
                "cannot write the dead letter: {}",
                label(&error.to_string(), MAX_ERROR_BYTES)
            ))
        }))
    }
}

/// The first and the last input for which an update has an output or a dead letter.
fn source_range(update: &PartitionUpdate) -> Result<Option<(Offset, Offset)>, RequestError> {
    let letters: Vec<Offset> = update.dead_letters.iter().map(|letter| letter.offset).collect();
    if !letters.is_sorted_by(|a, b| a < b) {
        return Err(RequestError::invalid_because(
            "dead_letters",
            "an offset does not rise",
            "rising offsets",
        ));
    }
    if !update.outputs.iter().all(|list| list.sources.is_sorted()) {
        return Err(RequestError::invalid_because("outputs.sources", "an offset falls", "offsets in order"));
    }
    let all = || update.outputs.iter().map(|list| &list.sources).chain([&letters]);
    let first = all().filter_map(|sources| sources.first().copied()).min();
    Ok(first.zip(all().filter_map(|sources| sources.last().copied()).max()))
}
