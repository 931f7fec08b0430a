//! Turns the records of a read into the messages of one queue, a limited number at a time.

use std::{collections::VecDeque, sync::Arc};

use tidemill_queue::{Message, Now, Options, PartitionQueue, Unread};

use crate::{bodies::chunk::Chunk, headers};

/// Records in one step. A batch can have millions.
const STEP_RECORDS: usize = 10_000;

/// What a queue takes from consecutive records of one chunk.
pub(super) struct Selection {
    messages: Vec<Message>,
    /// The offsets that its filter skips. Those that were redriven to another queue are not its messages.
    filtered: Vec<u64>,
    append_ms: i64,
    end: u64,
    unreadable_from: Option<u64>,
}

impl Selection {
    /// Returns whether all of it fits the partition's index.
    pub(super) fn add_to(&self, partition: &mut PartitionQueue, options: &Options, now: Now) -> bool {
        if let Some(from) = self.unreadable_from {
            partition.skip_unreadable(from..self.end, now);
            return true;
        }
        let unread = Unread {
            messages: &self.messages,
            filtered: &self.filtered,
            time_ms: self.append_ms,
            to: self.end,
        };
        partition.index_fitting(unread, options, now)
    }
}

/// The records that are not selected yet.
pub(super) struct Selector {
    pub(super) chunks: VecDeque<Arc<Chunk>>,
    /// The offset at which the next step begins.
    pub(super) from: u64,
}

impl Selector {
    /// The next step for the queue with this [`headers::recipient`] number.
    pub(super) fn step(&mut self, recipient: u64, options: &Options) -> Vec<Selection> {
        let (mut selections, mut left) = (Vec::new(), STEP_RECORDS);
        while left > 0
            && let Some(chunk) = self.chunks.pop_front()
        {
            let (mut messages, mut filtered, mut end) = (Vec::new(), Vec::new(), chunk.end);
            for (offset, record) in chunk.records_from(self.from) {
                if left == 0 {
                    end = offset;
                    self.chunks.push_front(chunk.clone());
                    break;
                }
                left -= 1;
                match headers::message(&record, offset, recipient, options) {
                    Some(message) => messages.push(message),
                    None if headers::is_redriven(&record) => {}
                    None => filtered.push(offset),
                }
            }
            self.from = self.from.max(end);
            let (append_ms, unreadable_from) = (chunk.append_ms, chunk.unreadable_from);
            selections.push(Selection { messages, filtered, append_ms, end, unreadable_from });
        }
        selections
    }
}
