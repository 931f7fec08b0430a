//! Refuses connections while the process is short of file descriptors.
//!
//! Without a free descriptor, a connection could not even be accepted and closed, so its client would hang. The process could
//! not open a file or reach another role either.

use std::{
    os::fd::AsRawFd,
    time::{Duration, Instant},
};

use prometheus_client::metrics::counter::Counter;

use super::tls::Protocol;

/// Minimum time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// The part of the limit on open files up to which a listener keeps new connections.
pub(super) struct FileShare {
    sixteenths: u64,
    pub(super) refused: Counter,
    warned: Option<Instant>,
}

impl FileShare {
    /// The more the cluster depends on a port, the longer it accepts connections.
    pub(super) fn of(protocol: Protocol) -> Self {
        let sixteenths = match protocol {
            Protocol::Kafka { .. } | Protocol::Amqp | Protocol::Http => crate::open_files::CLIENT_SIXTEENTHS,
            Protocol::Broker => 12,
            Protocol::Internal => 13,
            Protocol::Monitoring => 14,
        };
        Self { sixteenths, refused: Counter::default(), warned: None }
    }

    /// Whether a connection that was just accepted may stay open, in a process that may open `limit` files.
    ///
    /// The kernel assigns the lowest free descriptor, so its number says how many are in use at least. Connections therefore
    /// never hold the descriptors above their share.
    pub(super) fn admits(&mut self, connection: &impl AsRawFd, limit: u64) -> bool {
        let open = u64::from(connection.as_raw_fd().unsigned_abs());
        if open < limit / 16 * self.sixteenths {
            return true;
        }
        self.refused.inc();
        if self.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            tracing::warn!(
                open,
                limit,
                "refusing connections near the limit on open files; raise the hard limit"
            );
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::RawFd;

    use super::*;

    #[test]
    fn clients_of_other_protocols_are_refused_first_and_probes_last() {
        for (protocol, first_refused) in [
            (Protocol::Kafka { plaintext: true }, 640),
            (Protocol::Amqp, 640),
            (Protocol::Http, 640),
            (Protocol::Broker, 768),
            (Protocol::Internal, 832),
            (Protocol::Monitoring, 896),
        ] {
            let mut share = FileShare::of(protocol);
            let mut admits = |descriptor: RawFd, limit| share.admits(&descriptor, limit);
            assert!(admits(first_refused - 1, 1_024) && !admits(first_refused, 1_024), "{protocol:?}");
            assert!(admits(RawFd::MAX, u64::MAX));
            assert_eq!(share.refused.get(), 1);
        }
    }
}
