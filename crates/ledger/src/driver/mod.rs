//! The cores driven by tokio: connections, timers, metadata calls, handles.

mod client;
mod close;
mod commands;
mod copies;
mod duplicates;
mod explicit_lac;
mod fences;
mod forced;
mod handle;
mod headroom;
mod judge;
mod ledger_writer;
mod link;
mod link_streams;
mod local_reads;
mod members;
mod patience;
mod probe;
mod read;
mod read_calls;
mod read_times;
mod recover;
mod shared;
mod stalls;
mod survey;
mod write_backs;
mod writer;

pub use client::{LedgerClient, LedgerConfig};
pub use close::{CloseTicket, Closed, CommitError};
pub use handle::AppendHandle;
pub use ledger_writer::LedgerWriter;
pub use members::Holds;
pub use read::{EntryHead, LedgerReader};
pub use recover::{Recovered, RecoveredEnd};
pub use survey::{SurveyError, Surveyor};
pub use writer::{PendingEntry, WriterEvent};
