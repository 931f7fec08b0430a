//! Transactions: the real coordinator, partition state and group coordinator on a network that delays, reorders, repeats and
//! loses messages, with failovers, timeouts and a producer that is replaced while it runs.
//!
//! | invariant | |
//! | --- | --- |
//! | A | a consumer sees nothing of a transaction that was not committed |
//! | T | nothing of a committed transaction is discarded |
//! | H | whatever is open at a participant is owed a marker by the coordinator |
//! | F | a replaced producer commits nothing new |
//! | O | the coordinator reports a transaction as committed exactly if it is, and knows the last one of every producer |

mod invariants;
mod participant;
mod scope;
mod steps;

pub use scope::TransactionScope;
pub use steps::{Step, TransactionModel, World};
