//! Messages for the events of a consumer that are not records.

use tidemill_cli_common::{
    error::{CliError, Exit},
    output,
};
use tidemill_client::{ErrorCode, Event, Gap, GapKind};

/// What is said about a gap.
pub fn gap_text(gap: &Gap) -> String {
    let why = match gap.kind {
        GapKind::Trimmed => "removed by retention or truncation",
        GapKind::Compacted => "removed by compaction",
        GapKind::DataLoss => "lost",
    };
    format!("gap: {}: offsets {} to {} were {why}", gap.source, gap.from, gap.to.saturating_sub(1))
}

/// The offsets that a reader should have got, and that were gone.
#[derive(Debug, Default)]
pub(crate) struct Missed {
    lost: u64,
    trimmed: u64,
}

impl Missed {
    /// Counts a gap. Compaction removes only records that were replaced, so its gaps do not count.
    pub(crate) fn add(&mut self, gap: &Gap) {
        let count = match gap.kind {
            GapKind::DataLoss => &mut self.lost,
            GapKind::Trimmed => &mut self.trimmed,
            GapKind::Compacted => return,
        };
        *count = count.saturating_add(gap.to.abs_diff(gap.from));
    }

    /// The result of the command `what`. A group meets a gap only once, so the ordinary ways to end must not hide it.
    pub(crate) fn finish(&self, what: &str, result: Result<(), CliError>) -> Result<(), CliError> {
        let missed = match (self.lost, self.trimmed) {
            (0, 0) => return result,
            (0, trimmed) => {
                let why = format!("{trimmed} offsets were deleted before they were read");
                CliError::new(what, why, ErrorCode::Trimmed)
                    .help("the gaps are listed above; read sooner, or raise the topic's retention")
            }
            (lost, _) => CliError::new(what, format!("{lost} offsets are lost"), ErrorCode::DataLoss)
                .help("the gaps are listed above; `tidemill admin partition describe` shows the ledgers"),
        };
        match result {
            Err(error) if error.exit == Exit::TimedOut => output::error(&error),
            Err(error) if error.exit != Exit::Done => return Err(error),
            Ok(()) | Err(_) => {}
        }
        Err(missed)
    }
}

/// What an event that is neither records nor a gap comes to: an error, or a note when the client goes on trying.
pub fn trouble(event: Event) -> Result<(), CliError> {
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
        Event::Failed { error, .. } => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use tidemill_client::TopicPartition;

    use super::*;

    fn source() -> TopicPartition {
        TopicPartition { topic: "t".into(), partition: 3 }
    }

    #[test]
    fn only_missed_records_change_the_exit_code() {
        let mut missed = Missed::default();
        let mut exits_after = |kind| {
            missed.add(&Gap { source: source(), kind, from: 2, to: 5 });
            let results = [Exit::Done, Exit::Interrupted].map(|exit| Err(CliError::quiet(exit)));
            let exit = |result| missed.finish("consume", result).err().map_or(0, |error| error.exit as u8);
            [Ok(())].into_iter().chain(results).map(exit).collect::<Vec<_>>()
        };
        assert_eq!(exits_after(GapKind::Compacted), [0, 0, 130]);
        assert_eq!(exits_after(GapKind::Trimmed), [3, 3, 130]);
        assert_eq!(exits_after(GapKind::DataLoss), [1, 1, 130]);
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
