//! Estimates what packing would save in a segment, by packing a few of its entries. Their size does not tell, because
//! transactional batches and some others stay as they are.

use std::sync::atomic::Ordering;

use tidemill_pack::Packed;

use super::copy::index_error;
use crate::{
    format::{index::Run, record::RECORD_HEAD},
    lane::Lane,
    segment::{IndexError, Segment},
    shared::Shared,
};

/// So many samples of so many consecutive entries are read from a segment.
const SAMPLES: u64 = 8;
const ENTRIES: u32 = 32;
/// Runs whose entries are larger on average would save less than a fiftieth.
const MAX_MEAN_BYTES: u32 = 8 << 10;
/// The most segments that are sampled between two steps of the cleaner.
const SEGMENTS_AT_ONCE: usize = 64;

/// What packing would save in a segment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Saving {
    #[default]
    Unknown,
    /// So many bytes, when it had so many live ones.
    Sampled { saved: u64, live: u64 },
    /// It was written by the packer.
    Nothing,
}

impl Saving {
    /// The bytes saved, now that the segment has `live` ones.
    pub(super) fn bytes(self, live: u64) -> u64 {
        match self {
            Self::Sampled { saved, live: then } => saved.saturating_mul(live) / then.max(1),
            Self::Unknown | Self::Nothing => 0,
        }
    }

    /// Deleted ledgers may have been the ones that pack well, or the others.
    fn is_outdated(self, live: u64) -> bool {
        match self {
            Self::Unknown => true,
            Self::Sampled { saved, live: then } => saved > 0 && live < then - then / 16,
            Self::Nothing => false,
        }
    }
}

/// Samples some of the sealed segments that need it. Returns whether there were any.
pub(super) fn sample_segments(shared: &Shared, lane: &Lane) -> bool {
    let is_due = |s: &Segment| {
        s.footer.get().is_some()
            && s.live() > 0
            && !s.keep.load(Ordering::Relaxed)
            && s.notes.lock().saving.is_outdated(s.live())
    };
    let due: Vec<_> =
        lane.segments.read().values().filter(|s| is_due(s)).take(SEGMENTS_AT_ONCE).cloned().collect();
    for segment in &due {
        let live = segment.live();
        let saved = saved_bytes(shared, segment).unwrap_or_else(|error| {
            index_error(&error, segment);
            0
        });
        segment.notes.lock().saving = Saving::Sampled { saved, live };
    }
    !due.is_empty()
}

fn saved_bytes(shared: &Shared, segment: &Segment) -> Result<u64, IndexError> {
    let Some(footer) = segment.footer.get() else { return Ok(0) };
    let mut runs = segment.read_runs(footer)?;
    runs.retain(|run| {
        run.count > 1 && run.bytes / run.count < MAX_MEAN_BYTES && segment.is_live(shared, run)
    });
    let rows: u64 = runs.iter().map(|run| u64::from(run.count)).sum();
    let mut saved = 0;
    for sample in 0..SAMPLES {
        let mut position = rows * (2 * sample + 1) / (2 * SAMPLES);
        for run in &runs {
            match u32::try_from(position) {
                Ok(offset) if offset < run.count => {
                    saved += saved_per_entry(shared, segment, run, offset)? * rows / SAMPLES;
                    break;
                }
                _ => position -= u64::from(run.count),
            }
        }
    }
    Ok(saved)
}

/// Packs the entries around the row at `offset` in the run.
fn saved_per_entry(shared: &Shared, segment: &Segment, run: &Run, offset: u32) -> Result<u64, IndexError> {
    let count = run.count.min(ENTRIES);
    let first = run.row + offset.min(run.count - count);
    let places = (first..first + count).map(|row| Ok(segment.row(&shared.cache, run.first, row)?.1));
    let places = places.collect::<Result<Vec<_>, IndexError>>()?;
    let (mut packer, mut packed, mut before) = (shared.packer(), Vec::new(), 0);
    // Rows with the same place are in a block already.
    for rows in places.chunk_by(|a, b| a == b).filter(|rows| rows.len() == 1 && rows[0].len < MAX_MEAN_BYTES)
    {
        // Finding damage is left to the copy and the scrub.
        if let Some(Packed::Entry(entry)) = Packed::decode(segment.read(rows[0], rows[0].len as usize)?) {
            before += entry.bytes().len() + RECORD_HEAD;
            packer.push(entry, &mut packed);
        }
    }
    packer.flush(&mut packed);
    let after: usize = packed.iter().map(|item| item.bytes().len() + RECORD_HEAD).sum();
    Ok(before.saturating_sub(after) as u64 / u64::from(count))
}
