//! The order of SNS's FIFO topics as pure state machines: no I/O, no clock and no randomness.
//!
//! A [`Journal`] deduplicates and numbers messages, and keeps them until they are delivered. The caller stores each [`Change`],
//! and replaying them rebuilds the state. At each destination, [`Lanes`] keeps the copies in the journal's order.
//!
//! `docs/protocol/exchanges.md` describes the rules, and `docs/formats/fifo-topics.md` the stored bytes.

mod change;
mod journal;
mod lanes;

pub use change::{Change, Entry, FifoReceipt, FifoTopic, ID_BYTES, Message, Original};
pub use journal::{Cursor, Journal, Pending};
pub use lanes::{Lanes, Place};
