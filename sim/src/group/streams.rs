//! Members' streams, which break and are replaced while the coordinator learns of it late.

use std::time::Duration;

use tidemill_group::{Now, StreamId};

use super::world::{MEMBERS, Message, NOW, World, group, id};

/// What the model knows about one member's streams at the current coordinator.
#[derive(Clone, Debug, Default)]
pub(super) struct Streams {
    /// The stream that the member opened last.
    pub(super) latest: Option<StreamId>,
    /// The coordinator has learned that `latest` broke, and has not heard from the member since.
    pub(super) lost: bool,
}

impl World {
    /// The member opens a stream with a heartbeat. The stream may break at any later time.
    pub(super) fn open_stream(&mut self, m: usize) {
        let Some(beat) = self.beat(m) else { return };
        self.deliver(beat);
        if self.is_in(m)
            && let Some(stream) = self.coordinator.stream_opened(&group(), &id(m))
        {
            self.streams[m].latest = Some(stream);
            self.net.insert(Message::Broke { m, stream });
        }
    }

    pub(super) fn stream_broke(&mut self, m: usize, stream: StreamId) {
        self.coordinator.stream_broke(&group(), &id(m), stream, NOW);
        self.streams[m].lost |= self.streams[m].latest == Some(stream);
    }

    /// Invariant D: within 3 seconds the coordinator removes exactly the members whose latest stream is lost.
    pub(super) fn fast_leave_violation(&self) -> Option<String> {
        let mut later = self.coordinator.clone();
        later.expire_members(Now { mono: NOW.mono + Duration::from_secs(3), ..NOW });
        (0..MEMBERS).filter(|m| self.coordinator.assignment(&group(), &id(*m)).is_some()).find_map(|m| {
            let (removed, lost) = (later.assignment(&group(), &id(m)).is_none(), self.streams[m].lost);
            (removed != lost).then(|| format!("D: m{m} removed: {removed}, its latest stream lost: {lost}"))
        })
    }
}
