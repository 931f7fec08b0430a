//! A bounded queue of lines, and the thread that writes them.

use std::{
    collections::VecDeque,
    fmt, io,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::watch;

use super::Line;
use crate::telemetry::LogFormat;

/// A change waits for its line until the oldest unwritten line is this old.
const PATIENCE: Duration = Duration::from_secs(1);
/// Health warns once the oldest unwritten line is this old.
const WARN_DELAY: Duration = Duration::from_secs(5);
/// Health warns for this long after a line was dropped.
const WARN_AFTER_DROP: Duration = Duration::from_secs(300);
/// A pipe is often full for only a moment. The pause doubles with each failure.
const FIRST_RETRY: Duration = Duration::from_millis(1);
/// The longest pause between two attempts, and the interval of [`Output::idle`].
const INTERVAL: Duration = Duration::from_secs(1);

/// Decides which lines are dropped first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    /// A line of the ordinary log.
    Ordinary,
    /// An audit line of a kind that clients can cause at any rate.
    Thinned,
    /// The audit line of a change, or a message that must be seen.
    Change,
}

impl Priority {
    /// A line is dropped if the queue would be larger than this with it. 4 MiB hold about 10,000 audit lines.
    pub(super) fn max_bytes(self) -> usize {
        match self {
            Self::Ordinary => 2 << 20,
            Self::Thinned => 4 << 20,
            Self::Change => 8 << 20,
        }
    }
}

/// Where lines go. Only the destination's thread calls it, so it may block for any time.
pub(super) trait Output: Send + 'static {
    /// Writes one line. After an error it is called again with the same line, and MUST continue where it stopped.
    fn write(&mut self, line: &[u8]) -> io::Result<()>;

    /// Called every second while there is nothing to write.
    fn idle(&mut self) {}
}

/// Clones share the queue.
#[derive(Clone)]
pub(super) struct Destination(Arc<Shared>);

struct Shared {
    name: &'static str,
    format: LogFormat,
    queue: Mutex<Queue>,
    /// Wakes the thread when the queue is no longer empty, and for a flush.
    work: Condvar,
    emptied: Condvar,
    /// The number of entries that have been written.
    written: watch::Sender<u64>,
}

#[derive(Default)]
struct Queue {
    /// An entry stays at the front while it is being written.
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The number of entries that were ever added.
    added: u64,
    dropped: u64,
    last_drop: Option<Instant>,
}

struct Entry {
    text: Text,
    since: Instant,
}

enum Text {
    Line(Arc<[u8]>),
    /// This many lines were dropped here.
    Gap(u64),
    /// The line that reports a gap of this many lines. Once it is being written, the gap cannot grow.
    Notice(Arc<[u8]>, u64),
}

/// How far a destination is behind.
pub(super) struct Backlog {
    pub(super) lines: u64,
    /// The age of the oldest unwritten line.
    pub(super) delay: Duration,
    /// Since the process started.
    pub(super) dropped: u64,
}

impl Queue {
    fn add(&mut self, text: Text) {
        self.entries.push_back(Entry { text, since: Instant::now() });
        self.added += 1;
    }

    fn delay(&self) -> Duration {
        self.entries.front().map_or(Duration::ZERO, |oldest| oldest.since.elapsed())
    }
}

impl Destination {
    /// Starts the thread, which runs as long as the process. `format` is that of the line that counts dropped lines.
    pub(super) fn start(name: &'static str, format: LogFormat, mut output: impl Output) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            name,
            format,
            queue: Mutex::default(),
            work: Condvar::new(),
            emptied: Condvar::new(),
            written: watch::Sender::new(0),
        });
        let writer = shared.clone();
        std::thread::Builder::new().name("tidemill-log".to_owned()).spawn(move || writer.run(&mut output))?;
        Ok(Self(shared))
    }

    /// Queues a line, or drops and counts it. It never waits for the output.
    pub(super) fn push(&self, line: &[u8], priority: Priority) {
        let mut queue = self.0.queue.lock();
        let was_empty = queue.entries.is_empty();
        if queue.bytes + line.len() <= priority.max_bytes() {
            queue.bytes += line.len();
            queue.add(Text::Line(line.into()));
        } else {
            queue.dropped += 1;
            queue.last_drop = Some(Instant::now());
            match queue.entries.back_mut() {
                Some(Entry { text: Text::Gap(lines), .. }) => *lines += 1,
                _ => queue.add(Text::Gap(1)),
            }
        }
        drop(queue);
        if was_empty {
            self.0.work.notify_one();
        }
    }

    /// Resolves when the lines so far have been written, or when the oldest of them has waited for [`PATIENCE`].
    pub(super) fn written(&self) -> BoxFuture<'static, ()> {
        let queue = self.0.queue.lock();
        let (added, patience) = (queue.added, PATIENCE.saturating_sub(queue.delay()));
        drop(queue);
        let (mut written, deadline) = (self.0.written.subscribe(), tokio::time::Instant::now() + patience);
        Box::pin(async move {
            if !patience.is_zero() {
                // After the timeout the lines stay in the queue, and the metrics show the delay.
                drop(tokio::time::timeout_at(deadline, written.wait_for(|written| *written >= added)).await);
            }
        })
    }

    /// Blocks until the queue is empty or `deadline` has passed. Returns how many lines are neither written nor reported as missing.
    pub(super) fn flush(&self, deadline: Instant) -> u64 {
        let mut queue = self.0.queue.lock();
        self.0.work.notify_one();
        self.0.emptied.wait_while_until(&mut queue, |queue| !queue.entries.is_empty(), deadline);
        let lines = |entry: &Entry| match entry.text {
            Text::Line(_) => 1,
            Text::Gap(lines) | Text::Notice(_, lines) => lines,
        };
        queue.entries.iter().map(lines).sum()
    }

    pub(super) fn is_behind(&self) -> bool {
        let queue = self.0.queue.lock();
        queue.delay() >= WARN_DELAY || queue.last_drop.is_some_and(|at| at.elapsed() < WARN_AFTER_DROP)
    }

    pub(super) fn backlog(&self) -> Backlog {
        let queue = self.0.queue.lock();
        let lines = queue.entries.iter().filter(|entry| matches!(entry.text, Text::Line(_))).count();
        Backlog { lines: lines as u64, delay: queue.delay(), dropped: queue.dropped }
    }
}

impl Shared {
    fn run(&self, output: &mut dyn Output) {
        let mut pause = FIRST_RETRY;
        let mut queue = self.queue.lock();
        loop {
            let Some(line) = self.next_line(&mut queue) else {
                self.emptied.notify_all();
                if self.work.wait_for(&mut queue, INTERVAL).timed_out() {
                    MutexGuard::unlocked(&mut queue, || output.idle());
                }
                continue;
            };
            // An output reports its own errors, if it has anywhere to report them.
            if MutexGuard::unlocked(&mut queue, || output.write(&line)).is_err() {
                self.work.wait_for(&mut queue, pause);
                pause = (pause * 2).min(INTERVAL);
                continue;
            }
            pause = FIRST_RETRY;
            if let Some(Entry { text: Text::Line(_), .. }) = queue.entries.pop_front() {
                queue.bytes -= line.len();
            }
            MutexGuard::unlocked(&mut queue, || self.written.send_modify(|written| *written += 1));
        }
    }

    fn next_line(&self, queue: &mut Queue) -> Option<Arc<[u8]>> {
        let text = &mut queue.entries.front_mut()?.text;
        match *text {
            Text::Line(ref line) | Text::Notice(ref line, _) => Some(line.clone()),
            Text::Gap(lines) => {
                let notice = Line::warning(format!("lines are missing from {}", self.name));
                let line: Arc<[u8]> = notice.number("missing", lines).render(self.format).as_bytes().into();
                *text = Text::Notice(line.clone(), lines);
                Some(line)
            }
        }
    }
}

/// For `tracing`, which writes each line with one call.
impl io::Write for Destination {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line, Priority::Ordinary);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl fmt::Debug for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name)
    }
}
