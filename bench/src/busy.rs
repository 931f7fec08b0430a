//! A neighbour that takes whatever is left of the processors.

use std::{sync::Arc, thread};

/// Keeps each core busy, at the lowest priority, until the answer is dropped.
pub(crate) fn loops() -> Arc<()> {
    let wanted = Arc::new(());
    for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
        let wanted = Arc::downgrade(&wanted);
        thread::spawn(move || {
            // Linux has a priority for each thread.
            if let Err(error) = rustix::process::nice(19) {
                eprintln!("  a busy loop keeps its priority: {error}");
            }
            while wanted.strong_count() > 0 {}
        });
    }
    wanted
}
