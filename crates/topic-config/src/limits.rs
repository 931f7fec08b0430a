//! Fixed limits on the values in a topic's configuration.

use tidemill_types::entry::DEFAULT_MAX_ENTRY_BYTES;

/// Batches of one produce request: one ledger entry, with room for header and envelope.
pub const MAX_PRODUCE_BYTES: usize = DEFAULT_MAX_ENTRY_BYTES - (64 << 10);
/// Largest value of `max.message.bytes`.
#[expect(clippy::cast_possible_truncation, reason = "8 MiB fits")]
pub const MAX_MESSAGE_CEILING: u32 = MAX_PRODUCE_BYTES as u32;
/// Smallest `roll.bytes`.
pub const MIN_ROLL_BYTES: u64 = 1 << 20;
/// Largest `roll.bytes`.
pub const MAX_ROLL_BYTES: u64 = 64 << 30;
/// Smallest `roll.ms`.
pub const MIN_ROLL_MS: u64 = 1_000;
/// Largest time in a configuration: 100 years, ms.
pub const MAX_MS: u64 = 100 * 366 * 24 * 3_600 * 1_000;
