//! Reading a topic from its first offset on.

use std::{collections::BTreeMap, time::Duration};

use anyhow::Result;
use tidemill_client::{Client, Consumer, ConsumerConfig, Event, GapKind, Start, TopicPartition};
use tidemill_history::{Seen, View};
use tokio::{sync::watch, time::Instant};

use super::{Topic, record};

/// Views by partition.
pub type Views = BTreeMap<u32, View>;

/// Reads everything from offset 0 on until `ends` are reached, once they are known.
///
/// # Errors
/// The consumer refuses.
pub async fn read(
    client: &Client,
    topic: &Topic,
    ends: &mut watch::Receiver<Option<Vec<i64>>>,
    patience: Duration,
) -> Result<Views> {
    let consumer = client.consumer(ConsumerConfig::default());
    let views = (0..topic.partitions).map(|p| (p, View::default())).collect();
    let mut reader = Reader { topic, consumer, views };
    reader.consumer.assign((0..topic.partitions).map(|p| (topic.name, p, Start::Offset(0))))?;
    let mut last = Instant::now();
    loop {
        let events = reader.consumer.poll(Duration::from_millis(100)).await?;
        if events.iter().any(|e| matches!(e, Event::Batch(_) | Event::Gap(_)))
            || ends.has_changed().unwrap_or(false)
        {
            last = Instant::now();
        }
        for event in events {
            reader.take(event)?;
        }
        let Some(ends) = ends.borrow_and_update().clone() else { continue };
        let mut all = true;
        for (partition, view) in &mut reader.views {
            let at = reader.consumer.position(topic.name, *partition).unwrap_or(0);
            view.end = view.end.max(at);
            all &= at >= ends.get(*partition as usize).copied().unwrap_or(0);
        }
        if all {
            return Ok(reader.views);
        }
        if last.elapsed() > patience {
            for (partition, view) in &mut reader.views {
                let end = ends.get(*partition as usize).copied().unwrap_or(0);
                view.stuck = (view.end < end).then_some(end);
            }
            return Ok(reader.views);
        }
    }
}

struct Reader<'a> {
    topic: &'a Topic,
    consumer: Consumer,
    views: Views,
}

impl Reader<'_> {
    fn take(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Batch(batch) => {
                let view = self.views.entry(batch.source.partition).or_default();
                // A rewrite puts batches of one second together: they get the latest of their times.
                let is_rewritten = self.topic.keys > 0 || self.topic.is_erased;
                let append_time = batch.append_time.div_euclid(if is_rewritten { 1_000 } else { 1 });
                for r in batch.records {
                    let body = record::recognise(&r, self.topic.keys, self.topic.padding);
                    view.seen.push(Seen { offset: r.offset, body, digest: record::digest(&r, append_time) });
                    view.end = view.end.max(r.offset + 1);
                }
            }
            Event::Gap(gap) => {
                let view = self.views.entry(gap.source.partition).or_default();
                view.end = view.end.max(gap.to);
                match gap.kind {
                    GapKind::Trimmed if self.topic.kept_bytes > 0 => view.start = view.start.max(gap.to),
                    GapKind::Compacted if self.topic.keys > 0 => {}
                    // Nothing may go from here.
                    _ => view.gaps.push((gap.from, gap.to)),
                }
            }
            Event::Corrupt { source, offset, next_offset, .. } => {
                let view = self.views.entry(source.partition).or_default();
                view.gaps.push((offset, next_offset));
                view.end = view.end.max(next_offset);
                self.seek(&source, next_offset)?;
            }
            // Offsets below the start come as a gap: an end that goes back is a loss, and the checker is told where.
            Event::OutOfRange { source, offset, log_end, .. } => {
                let view = self.views.entry(source.partition).or_default();
                view.gaps.push((log_end.min(offset), offset));
                self.seek(&source, log_end)?;
            }
            Event::Failed { source, error } if !error.retryable => {
                let at = self.consumer.position(&source.topic, source.partition).unwrap_or(0);
                self.seek(&source, at)?;
            }
            Event::Failed { .. } => {}
        }
        Ok(())
    }

    fn seek(&mut self, source: &TopicPartition, to: i64) -> Result<()> {
        Ok(self.consumer.seek(&source.topic, source.partition, Start::Offset(to))?)
    }
}
