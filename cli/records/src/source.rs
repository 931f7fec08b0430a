//! Where records come from: partitions followed for ever, or up to where they ended at the start.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_cli_common::{error::CliError, partitions::offsets};
use tidemill_client::{At, Client, ClientError, Consumer, ConsumerConfig, Event, Start, TopicPartition};

use crate::{
    ends::{Ends, refuse_recreated},
    stable_ends::stable_ends,
};

/// Between two looks at the positions of partitions whose last offsets have no records.
const LOOK: Duration = Duration::from_millis(100);

/// A consumer with or without an end.
#[derive(Debug)]
pub struct Source {
    consumer: Consumer,
    ends: Option<Ends>,
}

/// What came.
#[derive(Debug)]
pub enum Step {
    /// Events in order per partition; none when nothing came in time.
    Events(Vec<Event>),
    /// All partitions are at their ends.
    Done,
}

impl Source {
    /// All partitions of topics, also those that are added later.
    pub(crate) async fn follow(client: &Client, topics: &[String], start: Start) -> Result<Self, CliError> {
        let mut consumer = client.consumer(ConsumerConfig::default());
        consumer.assign_topics(topics.iter().map(|t| (t, start))).await?;
        Ok(Self { consumer, ends: None })
    }

    /// One partition.
    pub(crate) fn one(client: &Client, topic: &str, partition: u32, start: Start) -> Result<Self, CliError> {
        let mut consumer = client.consumer(ConsumerConfig::default());
        consumer.assign([(topic, partition, start)])?;
        Ok(Self { consumer, ends: None })
    }

    /// Partitions up to where they end now.
    pub fn until_end(
        client: &Client,
        partitions: Vec<TopicPartition>,
        start: Start,
    ) -> BoxFuture<'_, Result<Self, CliError>> {
        Box::pin(async move {
            // Ends before starts: what is appended in between does not make a start lie behind its end.
            let ends = stable_ends(client, &partitions).await?;
            let starts = match start {
                Start::Earliest => offsets(client, &partitions, At::Earliest).await?,
                Start::Latest => ends.clone(),
                Start::Timestamp(ms) => offsets(client, &partitions, At::Timestamp(ms)).await?,
                Start::Offset(offset) => vec![Some(offset); partitions.len()],
            };
            let bounds = partitions.into_iter().zip(starts).zip(ends).map(|((p, start), end)| {
                let end = end.unwrap_or(0);
                (p, start.unwrap_or(end), end)
            });
            let bounds: Vec<_> = bounds.collect();
            if let Start::Offset(offset) = start
                && bounds.iter().all(|(_, _, end)| offset > *end)
            {
                tidemill_cli_common::output::note(&tidemill_cli_common::from::past_the_end(offset));
            }
            let mut consumer = client.consumer(ConsumerConfig::default());
            let open = bounds.iter().filter(|(_, from, end)| from < end);
            // The earliest one may move on until it is read.
            let at = |from: i64| if start == Start::Earliest { start } else { Start::Offset(from) };
            let assigned = open.map(|(p, from, _)| (&*p.topic, p.partition, at(*from)));
            consumer.assign(assigned)?;
            Ok(Self { consumer, ends: Some(Ends::new(bounds)) })
        })
    }

    /// Each partition from its first offset to its second, or without an end if `follow` is set.
    pub(crate) fn between(
        client: &Client,
        bounds: Vec<(TopicPartition, i64, i64)>,
        follow: bool,
    ) -> Result<Self, CliError> {
        let mut consumer = client.consumer(ConsumerConfig::default());
        let open = bounds.iter().filter(|(_, from, end)| follow || from < end);
        consumer.assign(open.map(|(p, from, _)| (&*p.topic, p.partition, Start::Offset(*from))))?;
        Ok(Self { consumer, ends: (!follow).then(|| Ends::new(bounds)) })
    }

    /// Keeps each key's order across the growths of the topics. The source must have been opened with all their partitions.
    pub(crate) fn in_key_order(mut self) -> Self {
        let ends = self.left();
        self.consumer.keep_key_order(ends);
        self
    }

    /// Goes on at `offset`, after a batch that cannot be read.
    pub fn skip(&mut self, partition: &TopicPartition, offset: i64) -> Result<(), CliError> {
        Ok(self.consumer.seek(&partition.topic, partition.partition, Start::Offset(offset))?)
    }

    /// The partitions that are not at their ends, with these.
    pub fn left(&self) -> Vec<(TopicPartition, i64)> {
        let ends = self.ends.iter();
        ends.flat_map(|e| e.left().filter_map(|p| Some((p.clone(), e.end(p)?)))).collect()
    }

    /// Why a partition is not being read, if one fails.
    #[must_use]
    pub fn last_error(&self) -> Option<ClientError> {
        self.consumer.last_error()
    }

    /// What comes within `wait`.
    pub fn next(&mut self, wait: Duration) -> BoxFuture<'_, Result<Step, CliError>> {
        Box::pin(async move {
            let Some(ends) = &mut self.ends else {
                return Ok(Step::Events(self.consumer.poll(wait).await?));
            };
            if ends.is_done() {
                return Ok(Step::Done);
            }
            let came = self.consumer.poll(wait.min(LOOK)).await?;
            let mut ended = Vec::new();
            if came.is_empty() {
                let at_end: Vec<_> = ends
                    .left()
                    .filter_map(|p| Some((p.clone(), self.consumer.position(&p.topic, p.partition)?)))
                    .collect();
                ended.extend(at_end.into_iter().filter(|(p, at)| ends.reached(p, *at)).map(|(p, _)| p));
            }
            let mut events = Vec::with_capacity(came.len());
            for event in came {
                let (event, end) = ends.cut(event);
                event.iter().try_for_each(refuse_recreated)?;
                events.extend(event);
                ended.extend(end);
            }
            for p in ended {
                self.consumer.pause(&p.topic, p.partition)?;
            }
            Ok(Step::Events(events))
        })
    }
}
