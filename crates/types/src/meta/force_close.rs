//! The command of a forced close (1.6).

use serde::{Deserialize, Serialize};

use crate::{BookieId, meta::CloseLedger};

/// Closes a ledger that has lost more replicas than its ack quorum tolerates, or removes the lost bookies from a CLOSED ledger.
/// Sent by an administrator who accepts the data loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForceClose {
    /// The end of the ledger. For a CLOSED ledger, this is its existing end. `fragments` is the complete list without any lost
    /// bookie, and each fragment has at least Qa members. `under` is empty.
    pub close: CloseLedger,
    /// Bookies of the last fragment that confirmed the fence. All its other bookies must be lost or retired (M32).
    pub fenced: Vec<BookieId>,
}
