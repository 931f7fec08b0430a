//! The stages of a broker's shutdown.

use tokio_util::sync::CancellationToken;

/// The stages of a shutdown, in order.
#[derive(Clone, Debug, Default)]
pub struct StopTokens {
    /// Cancel it to hand all partitions over and stop.
    pub drain: CancellationToken,
    /// All partitions are handed over. Long polls and streams end, and new requests are rejected.
    pub stopping: CancellationToken,
    /// Fronts stop accepting connections and finish their requests.
    pub close_server: CancellationToken,
    /// The broker has stopped.
    pub stopped: CancellationToken,
}
