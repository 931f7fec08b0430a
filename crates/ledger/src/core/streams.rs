//! Spreads the adds to one bookie over several streams, each on its own connection, so that several cores can carry them.
//!
//! Stream 0 is always used. Further ones are wanted only under load. A ledger changes streams only while it has nothing in flight
//! to the bookie, which keeps the order of its entries.

use std::{
    collections::{HashMap, hash_map::Entry},
    time::Duration,
};

use tidemill_types::LedgerId;

/// The load is counted over this long.
const WINDOW: Duration = Duration::from_secs(1);
/// This many bytes cost a connection about as much as one more entry.
const BYTES_PER_ENTRY: usize = 8 << 10;
/// A further stream is wanted for this long after the load last needed it.
pub const KEEP_FOR: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default)]
struct Stream {
    is_open: bool,
    in_flight: usize,
    wanted_until: Duration,
}

/// The stream that a ledger is bound to, and its adds in flight there.
#[derive(Clone, Copy, Debug)]
struct Binding {
    stream: usize,
    in_flight: usize,
}

/// Which stream carries which ledger.
#[derive(Debug)]
pub struct StreamChoice {
    streams: Vec<Stream>,
    bindings: HashMap<LedgerId, Binding>,
    entries_per_stream: usize,
    window_start: Duration,
    load: usize,
}

impl StreamChoice {
    /// For up to `max_streams`, of which one more is wanted for every `entries_per_stream` in a second.
    #[must_use]
    pub fn new(max_streams: usize, entries_per_stream: usize) -> Self {
        let mut streams = vec![Stream::default(); max_streams.max(1)];
        streams[0] = Stream { is_open: true, in_flight: 0, wanted_until: Duration::MAX };
        Self {
            streams,
            bindings: HashMap::new(),
            entries_per_stream: entries_per_stream.max(1),
            window_start: Duration::ZERO,
            load: 0,
        }
    }

    /// Returns the stream for an add of `bytes`, which is in flight until [`Self::finish`].
    pub fn assign(&mut self, ledger: LedgerId, bytes: usize, now: Duration) -> usize {
        if self.streams.len() == 1 {
            return 0;
        }
        self.count(bytes, now);
        let binding = self.bindings.entry(ledger).or_insert_with(|| {
            let usable = self.streams.iter().enumerate().filter(|(_, s)| s.is_open && now < s.wanted_until);
            let stream = usable.min_by_key(|(_, s)| s.in_flight).map_or(0, |(index, _)| index);
            Binding { stream, in_flight: 0 }
        });
        binding.in_flight += 1;
        self.streams[binding.stream].in_flight += 1;
        binding.stream
    }

    fn count(&mut self, bytes: usize, now: Duration) {
        if now >= self.window_start + WINDOW {
            self.window_start = now;
            self.load = 0;
        }
        self.load += 1 + bytes / BYTES_PER_ENTRY;
        for stream in self.streams.iter_mut().skip(1).take(self.load / self.entries_per_stream) {
            stream.wanted_until = now + KEEP_FOR;
        }
    }

    /// An add of this ledger got its response, or is no longer waited for.
    pub fn finish(&mut self, ledger: LedgerId) {
        if self.bindings.is_empty() {
            return;
        }
        if let Entry::Occupied(mut entry) = self.bindings.entry(ledger) {
            let binding = entry.get_mut();
            self.streams[binding.stream].in_flight -= 1;
            binding.in_flight -= 1;
            if binding.in_flight == 0 {
                entry.remove();
            }
        }
    }

    /// The first stream that is wanted and not open.
    #[must_use]
    pub fn missing(&self, now: Duration) -> Option<usize> {
        self.streams.iter().position(|s| !s.is_open && now < s.wanted_until)
    }

    /// A further stream can be used from now on.
    pub fn opened(&mut self, stream: usize) {
        self.streams[stream].is_open = true;
    }

    /// Stops using a further stream if it is not wanted and has nothing in flight. Returns whether it did.
    pub fn close_if_unused(&mut self, stream: usize, now: Duration) -> bool {
        let stream = &mut self.streams[stream];
        stream.is_open &= now < stream.wanted_until || stream.in_flight > 0;
        !stream.is_open
    }

    /// All streams have ended, and what was in flight will be sent again.
    pub fn reset(&mut self) {
        *self = Self::new(self.streams.len(), self.entries_per_stream);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(100);

    #[test]
    fn streams_are_wanted_only_under_load() {
        let mut choice = StreamChoice::new(3, 10);
        for second in 0..100 {
            (0..9).for_each(|_| assert_eq!(choice.assign(LedgerId(1), 100, Duration::from_secs(second)), 0));
            assert_eq!(choice.missing(Duration::from_secs(second)), None);
        }
        choice.assign(LedgerId(1), 1 << 20, NOW);
        for stream in 1..3 {
            assert_eq!(choice.missing(NOW), Some(stream));
            choice.opened(stream);
        }
        assert_eq!(choice.missing(NOW), None);
        assert!(!choice.close_if_unused(2, NOW));
        assert!(choice.close_if_unused(2, NOW + KEEP_FOR));
    }

    #[test]
    fn a_ledger_changes_streams_only_with_nothing_in_flight() {
        let mut choice = StreamChoice::new(2, 1);
        let [a, b] = [LedgerId(1), LedgerId(2)];
        assert_eq!([a, a, b].map(|ledger| choice.assign(ledger, 0, NOW)), [0; 3]);
        choice.opened(1);
        choice.finish(a);
        assert_eq!(choice.assign(a, 0, NOW), 0);
        choice.finish(a);
        choice.finish(a);
        assert_eq!(choice.assign(a, 0, NOW), 1);
        assert!(!choice.close_if_unused(1, NOW + KEEP_FOR), "it has an add in flight");
        choice.finish(a);
        assert!(choice.close_if_unused(1, NOW + KEEP_FOR));
        assert_eq!(choice.assign(a, 0, NOW + KEEP_FOR), 0);
    }
}
