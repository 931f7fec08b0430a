//! What is read, on standard output; gaps and troubles beside it.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use tidemill_client::{ConsumedBatch, ErrorCode, Event, Gap, GapKind};

use super::format::Format;
use crate::{commands::connect::failed, error::CliError, output};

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
    /// Offsets of gaps by data loss.
    pub(super) lost: u64,
}

impl Printer {
    /// Prints it; true when it was the last one wanted.
    pub(super) fn event(&mut self, event: Event) -> Result<bool, CliError> {
        match event {
            Event::Batch(batch) => self.batch(&batch),
            Event::Gap(gap) => {
                if gap.kind == GapKind::DataLoss {
                    self.lost = self.lost.saturating_add(gap.to.abs_diff(gap.from));
                }
                self.write()?;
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
        let mut n = 0u64;
        for record in batch.records.iter() {
            if self.left.is_some_and(|left| n >= left) {
                break;
            }
            self.form.write(&mut self.out, batch, &record);
            n += 1;
            self.held += 1;
            if self.out.len() >= OUT_BYTES {
                self.write()?;
            }
        }
        if let Some(left) = &mut self.left {
            *left -= n;
        }
        Ok(self.left == Some(0))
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

/// What is said about a gap.
pub(crate) fn gap_text(gap: &Gap) -> String {
    let why = match gap.kind {
        GapKind::Trimmed => "removed by retention or truncation",
        GapKind::Compacted => "removed by compaction",
        GapKind::DataLoss => "lost",
    };
    format!("gap: {}: offsets {} to {} were {why}", gap.source, gap.from, gap.to.saturating_sub(1))
}

/// What an event that is neither records nor a gap comes to: an error, or a note when the client goes on trying.
pub(crate) fn trouble(event: Event) -> Result<(), CliError> {
    match event {
        Event::Batch(_) | Event::Gap(_) => Ok(()),
        Event::Corrupt { source, offset, next_offset, message } => {
            Err(CliError::new(format!("read {source} at offset {offset}"), message, ErrorCode::Corrupt).help(
                format!("`--partition {} --from {next_offset}` skips the corrupt batch", source.partition),
            ))
        }
        Event::OutOfRange { source, offset, log_start, log_end } => Err(CliError::new(
            format!("read {source} at offset {offset}"),
            format!("the partition has offsets {log_start} to {log_end} (exclusive)"),
            ErrorCode::OffsetOutOfRange,
        )
        .help("use --from earliest or --from latest; a Unix time needs a leading @")),
        Event::Failed { source, error } if error.retryable => {
            output::note(&format!("warning: {source}: {error}; retrying"));
            Ok(())
        }
        Event::Failed { error, .. } => Err(failed(&error)),
    }
}

#[cfg(test)]
mod tests {
    use tidemill_client::{ConsumedRecord, TopicPartition};

    use super::{super::format, *};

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
        let mut p = Printer { form, left: Some(4), printed, out, held: 0, broken: None, lost: 0 };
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

    #[test]
    fn troubles_name_place_and_way_on() {
        let e =
            trouble(Event::Corrupt { source: source(), offset: 5, next_offset: 9, message: "crc".into() });
        let e = e.unwrap_err();
        assert_eq!(e.code, "CORRUPT");
        assert!(e.to_string().contains("t/3 at offset 5") && e.to_string().contains("--from 9"));
        let e = trouble(Event::OutOfRange { source: source(), offset: 50, log_start: 2, log_end: 9 });
        assert_eq!(e.unwrap_err().code, "OFFSET_OUT_OF_RANGE");
        let gap = Gap { source: source(), kind: GapKind::DataLoss, from: 2, to: 5 };
        assert_eq!(gap_text(&gap), "gap: t/3: offsets 2 to 4 were lost");
    }
}
