//! A value that is read from files again and again, such as a certificate or a token.
//!
//! A volume can hang, and a thread that reads from it then hangs too. So files are read on a thread of their own, one read at a time,
//! and callers continue with the last value if that takes too long.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use tokio::sync::watch;

/// How long after the start of a read callers still wait for it.
const PATIENCE: Duration = Duration::from_secs(1);

/// Reads the files. It returns `None` to keep the last value, and logs its own errors.
type Load<T> = Box<dyn FnMut() -> Option<T> + Send>;

/// The last value that was read. Clones share it.
pub struct Reloading<T>(Arc<Shared<T>>);

struct Shared<T> {
    /// What is read, for logs.
    name: String,
    load: Mutex<Load<T>>,
    state: Mutex<State<T>>,
    /// Changes when a read ends.
    ended: watch::Sender<()>,
}

struct State<T> {
    value: Arc<T>,
    /// When the last read began.
    began: Instant,
    is_reading: bool,
    has_warned: bool,
}

/// What a caller does next.
enum Next<T> {
    Use(Arc<T>),
    /// Waits for the read that is in progress, at most for this long.
    Wait(Duration),
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<T: Send + Sync + 'static> Reloading<T> {
    /// `value` is the result of the first read. `load` may block. It returns `None` to keep the last value, and logs its own errors.
    pub fn new(name: String, value: T, load: impl FnMut() -> Option<T> + Send + 'static) -> Self {
        let state =
            State { value: Arc::new(value), began: Instant::now(), is_reading: false, has_warned: false };
        let load: Load<T> = Box::new(load);
        Self(Arc::new(Shared {
            name,
            load: Mutex::new(load),
            state: Mutex::new(state),
            ended: watch::Sender::new(()),
        }))
    }

    /// What the files held at most `age` ago, or the last value if reading them takes more than a second.
    #[must_use]
    pub fn not_older_than(&self, age: Duration) -> BoxFuture<'_, Arc<T>> {
        let asked = Instant::now();
        Box::pin(async move {
            let mut ended = self.0.ended.subscribe();
            loop {
                match self.next(asked, age) {
                    Next::Use(value) => return value,
                    Next::Wait(time) if tokio::time::timeout(time, ended.changed()).await.is_ok() => {}
                    Next::Wait(_) => return lock(&self.0.state).value.clone(),
                }
            }
        })
    }

    /// Begins a read if none is in progress and the last one began more than `age` before `asked`.
    fn next(&self, asked: Instant, age: Duration) -> Next<T> {
        let mut state = lock(&self.0.state);
        if !state.is_reading {
            if state.began + age >= asked {
                return Next::Use(state.value.clone());
            }
            let shared = self.0.clone();
            let thread = std::thread::Builder::new().name("tidemill-reload".to_owned());
            state.began = Instant::now();
            if let Err(error) = thread.spawn(move || shared.read()) {
                tracing::warn!(files = self.0.name, %error, "cannot start a thread to read files again");
                return Next::Use(state.value.clone());
            }
            state.is_reading = true;
        }
        if let Some(time) = PATIENCE.checked_sub(state.began.elapsed()) {
            return Next::Wait(time);
        }
        if !std::mem::replace(&mut state.has_warned, true) {
            tracing::warn!(
                files = self.0.name,
                "reading files does not finish; using their previous contents"
            );
        }
        Next::Use(state.value.clone())
    }
}

impl<T> Shared<T> {
    fn read(&self) {
        let value = lock(&self.load)();
        let mut state = lock(&self.state);
        if let Some(value) = value {
            state.value = Arc::new(value);
        }
        (state.is_reading, state.has_warned) = (false, false);
        drop(state);
        self.ended.send_replace(());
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
    use std::sync::mpsc;

    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_read_that_hangs_takes_one_thread_and_delays_callers_only_once() {
        let (contents, reads) = mpsc::channel();
        let value = Reloading::new("test".to_owned(), 1, move || reads.recv().ok());
        assert_eq!(*value.not_older_than(Duration::from_secs(600)).await, 1);
        assert_eq!(*value.not_older_than(Duration::ZERO).await, 1);
        for _ in 0..100 {
            assert_eq!(value.not_older_than(Duration::ZERO).now_or_never(), Some(Arc::new(1)));
        }
        assert_eq!(Arc::strong_count(&value.0), 2, "one thread holds the other reference");

        let mut ended = value.0.ended.subscribe();
        contents.send(2).unwrap();
        ended.changed().await.unwrap();
        assert_eq!(*value.not_older_than(Duration::from_secs(600)).await, 2);
        drop(contents);
        assert_eq!(*value.not_older_than(Duration::ZERO).await, 2, "a failed read keeps the value");
    }
}
