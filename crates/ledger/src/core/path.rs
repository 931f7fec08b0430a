//! What a probe tells about the network path to a bookie. A probe is a series of echo requests, which use no disk.

use std::time::Duration;

/// The padding of the echo requests of a full probe, in bytes. The first fits into any packet, and the second exceeds a jumbo frame.
/// The others are round trips: on a path that loses a share of all packets, each loss costs a retransmission timeout.
pub const FULL_PROBE: &[usize] = &[0, 16 << 10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// A probe that finds only the loss of large packets.
pub const SHORT_PROBE: &[usize] = &[0, 16 << 10];
/// A working path finishes a probe within this time, including its new connection.
pub const PROMPT: Duration = Duration::from_secs(1);
/// A probe is given up after this time.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// The result of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    /// Everything returned promptly.
    Prompt,
    /// The large echo returned, but the probe was slow. The cause is overload or packet loss.
    Slow,
    /// The small echo returned promptly and the large one never, which overload does not explain.
    LosesLargePackets,
    /// Nothing returned promptly, and the large echo never.
    Silent,
}

impl Path {
    /// Evaluates a probe of `sent` requests. `echoes` has the time from its start to each response.
    #[must_use]
    pub fn of(echoes: &[Duration], sent: usize) -> Self {
        match echoes {
            [.., last] if echoes.len() == sent && *last <= PROMPT => Self::Prompt,
            [small] if *small <= PROMPT => Self::LosesLargePackets,
            [] | [_] => Self::Silent,
            _ => Self::Slow,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_large_packets_are_told_apart_from_overload() {
        let path =
            |ms: &[u64]| Path::of(&ms.iter().copied().map(Duration::from_millis).collect::<Vec<_>>(), 3);
        assert_eq!(path(&[1, 2, 1_000]), Path::Prompt);
        assert_eq!([path(&[1, 2, 1_001]), path(&[1, 2])], [Path::Slow; 2]);
        assert_eq!(path(&[1]), Path::LosesLargePackets);
        assert_eq!([path(&[]), path(&[1_001])], [Path::Silent; 2]);
    }
}
