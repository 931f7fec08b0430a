//! Memory and snapshot size of large backlogs: a twentieth of the targets, or all of them with `TIDEMILL_FULL`.
#![allow(clippy::print_stdout, reason = "the figures are of interest")]

use std::time::Instant;

use tidemill_queue::Message;

use crate::world::World;

const BATCH: u64 = 1_000;

fn fits(what: &str, fifo: bool, count: u64, message: impl Fn(u64, u64) -> Message) {
    let divisor = if std::env::var_os("TIDEMILL_FULL").is_some() { 1 } else { 20 };
    let (mut w, count) = (World::new(fifo, &[]), count / divisor);
    let memory = allocation_counter::measure(|| {
        for first in (0..count).step_by(1_000) {
            w.send(&(first..first + BATCH).map(|n| message(n, divisor)).collect::<Vec<_>>());
            w.log.clear();
            w.pass(10);
        }
    });
    w.snapshot();
    let (counts, bytes, began) =
        (w.queue().counts(), w.log.iter().map(Vec::len).sum::<usize>(), Instant::now());
    w.fail_over();
    let took = began.elapsed();
    println!(
        "{count} {what}: {} bytes of memory, a snapshot of {bytes} bytes, replayed in {took:?}",
        memory.bytes_max
    );
    assert!(memory.bytes_max < (256 << 20) / divisor);
    assert_eq!((w.queue().counts(), counts.available + counts.delayed), (counts, count));
}

#[test]
fn ten_million_waiting_messages() {
    fits("waiting", false, 10_000_000, |_, _| Message::default());
}

#[test]
fn a_million_delayed_messages() {
    fits("delayed", false, 1_000_000, |n, _| Message { delay_ms: Some(3_600_000 + n), ..Message::default() });
}

#[test]
fn ten_million_messages_in_a_hundred_thousand_groups() {
    fits("in groups", true, 10_000_000, |n, divisor| Message {
        group: n % (100_000 / divisor),
        ..Message::default()
    });
}
