//! What is read, on standard output; gaps and troubles beside it.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use tidemill_cli_common::{error::CliError, output};
use tidemill_client::{ConsumedBatch, Event, GapKind, TopicPartition};

use super::format::Format;
use crate::{
    events::{Missed, gap_text, trouble},
    schemas::Decoder,
};

/// Output is written once there is so much of it, and whenever nothing more is there.
const OUT_BYTES: usize = 64 << 10;

/// Turns events into output.
pub(super) struct Printer {
    pub(super) form: Format,
    /// Records that may still be printed.
    pub(super) left: Option<u64>,
    /// Records on standard output.
    pub(super) printed: Arc<AtomicU64>,
    pub(super) out: Vec<u8>,
    /// Records in `out`.
    pub(super) held: u64,
    /// Why standard output takes no more: what was given since is printed by nobody.
    pub(super) broken: Option<CliError>,
    pub(super) missed: Missed,
    /// The partitions that have given a record, if reading begins with whichever is the oldest. Retention may still move that one.
    pub(super) begun: Option<BTreeSet<TopicPartition>>,
    /// With `--decode`.
    pub(super) decoder: Option<Decoder>,
}

impl Printer {
    /// Call it before printing the events of a poll.
    pub(super) fn polled(&mut self) {
        self.decoder.iter_mut().for_each(Decoder::refresh);
    }

    /// Prints an event, and returns whether it had the last record that is wanted.
    pub(super) async fn print(&mut self, event: Event) -> Result<bool, CliError> {
        if let (Event::Batch(batch), Some(begun)) = (&event, &mut self.begun) {
            begun.insert(batch.source.clone());
        }
        match event {
            Event::Batch(batch) if self.decoder.is_some() => Box::pin(self.decoded_batch(&batch)).await,
            other => self.event(other),
        }
    }

    async fn decoded_batch(&mut self, batch: &ConsumedBatch) -> Result<bool, CliError> {
        for record in batch.records.iter() {
            let Some(decoder) = self.decoder.as_mut().filter(|_| self.left != Some(0)) else { break };
            let parts = decoder.record(&batch.source, &record).await?;
            self.form.write_decoded(&mut self.out, batch, &record, &parts);
            self.count_record()?;
        }
        Ok(self.left == Some(0))
    }

    fn event(&mut self, event: Event) -> Result<bool, CliError> {
        match event {
            Event::Batch(batch) => self.batch(&batch),
            Event::Gap(gap) => {
                self.write()?;
                let has_begun = self.begun.as_ref().is_none_or(|begun| begun.contains(&gap.source));
                if has_begun || gap.kind != GapKind::Trimmed {
                    self.missed.add(&gap);
                }
                output::note(&gap_text(&gap));
                Ok(false)
            }
            other => {
                self.write()?;
                trouble(other).map(|()| false)
            }
        }
    }

    fn batch(&mut self, batch: &ConsumedBatch) -> Result<bool, CliError> {
        for record in batch.records.iter() {
            if self.left == Some(0) {
                break;
            }
            self.form.write(&mut self.out, batch, &record);
            self.count_record()?;
        }
        Ok(self.left == Some(0))
    }

    /// Counts a record that was added to `out`, and writes that if it is full.
    fn count_record(&mut self) -> Result<(), CliError> {
        self.left = self.left.map(|left| left - 1);
        self.held += 1;
        if self.out.len() >= OUT_BYTES { self.write() } else { Ok(()) }
    }

    /// Everything given so far is on standard output.
    pub(super) fn write(&mut self) -> Result<(), CliError> {
        if let Some(e) = &self.broken {
            return Err(e.clone());
        }
        if self.out.is_empty() {
            return Ok(());
        }
        let done = output::write(&self.out);
        self.wrote(&done);
        done
    }

    /// Only what is written counts.
    fn wrote(&mut self, done: &Result<(), CliError>) {
        self.out.clear();
        let held = std::mem::take(&mut self.held);
        match done {
            Ok(()) => drop(self.printed.fetch_add(held, Ordering::Relaxed)),
            Err(e) => self.broken = Some(e.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_client::{ConsumedRecord, ErrorCode};

    use super::*;
    use crate::consume::format;

    fn source() -> TopicPartition {
        TopicPartition { topic: "t".into(), partition: 3 }
    }

    #[test]
    fn a_maximum_ends_within_a_batch() {
        let record = |offset| ConsumedRecord {
            offset,
            timestamp: 1,
            key: None,
            value: Some(format!("v{offset}").into()),
            headers: Vec::new(),
        };
        let batch = |from| {
            let records = (from..from + 3).map(record).collect();
            Event::Batch(ConsumedBatch { source: source(), append_time: 0, high_watermark: 9, records })
        };
        let form = format::parse("value").unwrap();
        let (out, printed) = (Vec::new(), Arc::new(AtomicU64::new(0)));
        let mut p = Printer {
            form,
            left: Some(4),
            printed,
            out,
            held: 0,
            broken: None,
            missed: Missed::default(),
            begun: None,
            decoder: None,
        };
        assert!(!p.event(batch(0)).unwrap());
        assert!(p.event(batch(3)).unwrap());
        assert_eq!(p.out, b"v0\nv1\nv2\nv3\n");
        assert_eq!((p.held, p.printed.load(Ordering::Relaxed)), (4, 0), "counted once they are written");
        p.wrote(&Ok(()));
        assert_eq!(p.printed.load(Ordering::Relaxed), 4);
        p.held = 3;
        p.wrote(&Err(CliError::new("standard output", "full", ErrorCode::Internal)));
        assert_eq!(p.printed.load(Ordering::Relaxed), 4);
        assert!(p.write().is_err(), "and nothing more is written");
    }
}
