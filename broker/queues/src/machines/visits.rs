//! What a state machine remembers of the queues that its ticks do not visit.

use std::{collections::BTreeMap, time::Duration};

use tidemill_queue::{Now, Store};
use tidemill_runtime::TimerQueue;
use tidemill_types::GroupName;

use crate::bounds::millis;

/// An idle coordinator ticks this often.
const IDLE_TICK: Duration = Duration::from_secs(1);
/// The wall clock has jumped if it has moved this far from the monotonic one.
const JUMP_MS: u64 = 50;

/// The next deadline and the memory of each queue, as of its last visit.
#[derive(Default)]
pub(super) struct Visits {
    /// On the monotonic clock.
    deadlines: TimerQueue<GroupName, Duration>,
    last_tick: Duration,
    /// The difference between the two clocks with which the deadlines were computed.
    wall_offset_ms: i64,
    /// Whether a jump of the time was not trusted yet. A queue has to see it, to keep its delays when the jump ends.
    had_jump: bool,
    memory: BTreeMap<GroupName, u64>,
    total_memory: u64,
}

impl Visits {
    /// Begins a tick: makes the next sweep visit the queues whose deadlines have come.
    pub(super) fn wake_due(&mut self, store: &mut Store, now: Now) {
        self.last_tick = now.mono;
        // Delays and times to live end by the wall clock.
        let offset_ms = now.wall_ms.saturating_sub_unsigned(millis(now.mono));
        if offset_ms.abs_diff(self.wall_offset_ms) > JUMP_MS || self.had_jump != now.jump.is_some() {
            (self.wall_offset_ms, self.had_jump) = (offset_ms, now.jump.is_some());
            store.wake_all();
        }
        while let Some(name) = self.deadlines.pop_due(now.mono) {
            store.wake(&name);
        }
    }

    /// Notes a visit in the current tick. The next one is due after `wait`.
    pub(super) fn note(&mut self, name: &GroupName, memory: u64, wait: Option<Duration>) {
        let before =
            if memory > 0 { self.memory.insert(name.clone(), memory) } else { self.memory.remove(name) };
        self.total_memory = self.total_memory + memory - before.unwrap_or(0);
        match wait {
            Some(wait) => self.deadlines.set(name.clone(), self.last_tick.saturating_add(wait)),
            None => self.deadlines.remove(name),
        }
    }

    pub(super) fn total_memory(&self) -> u64 {
        self.total_memory
    }

    /// Whether no deadline comes before the next tick of an idle coordinator.
    pub(super) fn is_idle(&self) -> bool {
        self.deadlines.next_deadline().is_none_or(|at| at > self.last_tick + IDLE_TICK)
    }
}
