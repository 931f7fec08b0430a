//! A value that is read from files again and again, such as a certificate or a token.
//!
//! A volume can hang, and a thread that reads from it then hangs too. So files are read on a thread of their own, and callers
//! continue with the last value if that takes too long.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use tokio::sync::watch;

/// How long after the start of a read callers still wait for it.
const PATIENCE: Duration = Duration::from_secs(1);

/// Reads the files, given the last value. It returns `None` if they have not changed.
type Load<T> = Box<dyn Fn(&T) -> Result<Option<T>, String> + Send + Sync>;

/// The last value that was read. Clones share it.
pub struct Reloading<T>(Arc<Shared<T>>);

struct Shared<T> {
    /// What is read, for logs.
    name: String,
    load: Load<T>,
    state: Mutex<State<T>>,
    /// Changes when a read ends.
    ended: watch::Sender<()>,
}

struct State<T> {
    value: Arc<T>,
    /// When the newest read began, and its number. Only its result counts.
    began: Instant,
    number: u64,
    /// When the first of the reads began that have not ended since.
    reading_since: Option<Instant>,
    /// Why the value may be out of date. Each reason is logged once.
    problem: Option<String>,
}

/// What a caller does next.
enum Next<T> {
    Use(Arc<T>),
    /// Waits for the read that is in progress, at most for this long.
    Wait(Duration),
}

impl<T: Send + Sync + 'static> Reloading<T> {
    /// `value` is the result of the first read. `load` gets the last value, and may block. It returns `None` if the files have not
    /// changed. An error is logged, and leaves the last value in place.
    pub fn new(
        name: String,
        value: T,
        load: impl Fn(&T) -> Result<Option<T>, String> + Send + Sync + 'static,
    ) -> Self {
        let state = State {
            value: Arc::new(value),
            began: Instant::now(),
            number: 0,
            reading_since: None,
            problem: None,
        };
        Self(Arc::new(Shared {
            name,
            load: Box::new(load),
            state: Mutex::new(state),
            ended: watch::Sender::new(()),
        }))
    }

    /// What the files held at most `age` ago, or the last value if reading them takes more than a second.
    pub fn not_older_than(&self, age: Duration) -> BoxFuture<'_, Arc<T>> {
        let asked = Instant::now();
        Box::pin(async move {
            let mut ended = self.0.ended.subscribe();
            loop {
                match self.next(asked, age) {
                    Next::Use(value) => return value,
                    Next::Wait(time) if tokio::time::timeout(time, ended.changed()).await.is_ok() => {}
                    Next::Wait(_) => return self.0.state().value.clone(),
                }
            }
        })
    }

    fn next(&self, asked: Instant, age: Duration) -> Next<T> {
        let mut state = self.0.state();
        let is_due = match state.reading_since {
            None => state.began + age < asked,
            // A file that was replaced can be read although the old one hangs for ever. The time between attempts doubles, so
            // a volume that hangs for a year takes 25 threads.
            Some(since) => state.began.elapsed() > PATIENCE + state.began.duration_since(since),
        };
        if is_due {
            self.begin_read(&mut state);
        }
        if let Some(since) = state.reading_since {
            if let Some(time) = PATIENCE.checked_sub(since.elapsed()) {
                return Next::Wait(time);
            }
            self.0.report(&mut state, Some("reading does not finish".to_owned()));
        }
        Next::Use(state.value.clone())
    }

    fn begin_read(&self, state: &mut State<T>) {
        let (shared, last, number) = (self.0.clone(), state.value.clone(), state.number + 1);
        state.began = Instant::now();
        let thread = std::thread::Builder::new().name("tidemill-reload".to_owned());
        match thread.spawn(move || shared.read(&last, number)) {
            Ok(_) => {
                (state.number, state.reading_since) = (number, state.reading_since.or(Some(state.began)));
            }
            Err(error) => self.0.report(state, Some(format!("cannot start a thread: {error}"))),
        }
    }
}

impl<T> Shared<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self, last: &T, number: u64) {
        let result = (self.load)(last);
        let mut state = self.state();
        if state.number != number {
            return;
        }
        state.reading_since = None;
        self.report(&mut state, result.as_ref().err().cloned());
        if let Ok(Some(value)) = result {
            state.value = Arc::new(value);
        }
        drop(state);
        self.ended.send_replace(());
    }

    fn report(&self, state: &mut State<T>, problem: Option<String>) {
        if let Some(error) = &problem
            && problem != state.problem
        {
            tracing::warn!(files = %self.name, %error, "cannot reload the files; using their previous contents");
        }
        state.problem = problem;
    }
}

impl<T> Clone for Reloading<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> std::fmt::Debug for Reloading<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.name)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        atomic::{AtomicU64, Ordering},
        mpsc,
    };

    use futures::FutureExt;

    use super::*;

    const NEVER: Duration = Duration::from_secs(600);

    #[tokio::test]
    async fn a_read_that_hangs_delays_callers_only_once_and_is_overtaken() {
        let (release, hanging) = mpsc::channel::<()>();
        let (hanging, reads) = (Mutex::new(hanging), AtomicU64::new(0));
        let value =
            Reloading::new("test".to_owned(), "first", move |_| match reads.fetch_add(1, Ordering::SeqCst) {
                0 => Ok(hanging.lock().unwrap().recv().err().map(|_| "late")),
                1 => Ok(Some("second")),
                _ => Err("broken".to_owned()),
            });
        assert_eq!(*value.not_older_than(NEVER).await, "first");
        assert_eq!(*value.not_older_than(Duration::ZERO).await, "first");
        let mut ended = value.0.ended.subscribe();
        assert_eq!(value.not_older_than(Duration::ZERO).now_or_never(), Some(Arc::new("first")));
        ended.changed().await.unwrap();
        assert_eq!(*value.not_older_than(NEVER).await, "second");

        drop(release);
        while Arc::strong_count(&value.0) > 1 {
            std::thread::yield_now();
        }
        assert_eq!(*value.not_older_than(Duration::ZERO).await, "second");
    }
}
