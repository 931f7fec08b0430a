//! Threads of a lower priority, for catch-up reads, uploads and the connections that carry them (docs/data-path.md).
//!
//! Such work takes milliseconds at a time, during which a thread cannot serve its sockets. On threads of its own it delays no
//! acknowledgement, and the kernel prefers the threads that serve writers. Without [`start`], as in a simulation, the work runs
//! where it is started.

use std::{cell::Cell, io, panic::resume_unwind, sync::OnceLock};

use futures::future::Either;
use tokio::{
    runtime::{Builder, EnterGuard, Handle, Runtime},
    task::{AbortHandle, JoinHandle},
};

use crate::{
    work::{self, Blocking},
    world,
};

const NAME: &str = "tidemill-bulk";

struct Threads {
    /// Never shut down: tasks elsewhere may wait for its timers until the process ends.
    bulk: Runtime,
    ordinary: Handle,
}

static THREADS: OnceLock<Threads> = OnceLock::new();

thread_local! {
    static IS_BULK: Cell<bool> = const { Cell::new(false) };
}

/// Starts as many threads as the `ordinary` runtime has, for the life of the process. Only the first call counts.
///
/// # Errors
/// The system refuses what a runtime needs.
pub fn start(ordinary: &Handle) -> io::Result<()> {
    if THREADS.get().is_some() {
        return Ok(());
    }
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(ordinary.metrics().num_workers()).thread_name(NAME).enable_all();
    #[cfg(target_os = "linux")]
    let niceness = priority::lower_niceness();
    builder.on_thread_start(move || {
        IS_BULK.set(true);
        #[cfg(target_os = "linux")]
        priority::lower_to(niceness);
    });
    if let Err(second) = THREADS.set(Threads { bulk: builder.build()?, ordinary: ordinary.clone() }) {
        second.bulk.shutdown_background();
    }
    Ok(())
}

pub(crate) fn handle() -> Option<&'static Handle> {
    THREADS.get().filter(|_| !world::simulated()).map(|threads| threads.bulk.handle())
}

/// Whether the caller runs on one of these threads.
#[must_use]
pub fn is_current() -> bool {
    IS_BULK.get()
}

/// Starts a task on these threads. The tasks that it starts run there too, unless it uses [`leave`].
pub fn spawn<F>(task: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    match handle() {
        Some(threads) => threads.spawn(task),
        None => tokio::spawn(task),
    }
}

/// Runs `work` on these threads and returns its result. Dropping the future cancels the work, and a panic reaches the caller.
pub async fn run<F>(work: F) -> F::Output
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let Some(threads) = handle() else { return work.await };
    let task = threads.spawn(work);
    let _cancel = CancelOnDrop(task.abort_handle());
    // Only the guard cancels the task, because the runtime never shuts down.
    task.await.unwrap_or_else(|error| resume_unwind(error.into_panic()))
}

struct CancelOnDrop(AbortHandle);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// As [`work::blocking`], at the lower priority.
pub fn blocking<T, F>(job: F) -> Blocking<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    match handle() {
        Some(threads) => Either::Left(threads.spawn_blocking(job)),
        None => work::blocking(job),
    }
}

/// While the result lives, new tasks start on the ordinary threads. Use it where a read or an upload may be the first to need a
/// task that writers share.
///
/// Start no blocking work meanwhile: a new thread inherits the priority of its creator, and cannot raise it.
#[must_use]
pub fn leave() -> Option<EnterGuard<'static>> {
    THREADS.get().filter(|_| is_current()).map(|threads| threads.ordinary.enter())
}

/// Only Linux has a niceness for each thread. Elsewhere, these calls would change the whole process.
#[cfg(target_os = "linux")]
mod priority {
    use std::sync::Once;

    use rustix::{
        io::Result,
        process::{getpriority_process, setpriority_process},
    };

    /// Beside one busy thread of the ordinary priority, this leaves a quarter of a CPU, so consumers never starve.
    const STEP: i32 = 5;
    const MAX_NICENESS: i32 = 19;

    /// The niceness of the bulk threads, if the caller has the ordinary one.
    pub(super) fn lower_niceness() -> Result<i32> {
        getpriority_process(None).map(|ordinary| MAX_NICENESS.min(ordinary + STEP))
    }

    /// Never raises the caller's priority, which needs a privilege.
    pub(super) fn lower_to(niceness: Result<i32>) {
        static WARNING: Once = Once::new();
        let lower = |niceness| {
            if getpriority_process(None)? < niceness { setpriority_process(None, niceness) } else { Ok(()) }
        };
        if let Err(error) = niceness.and_then(lower) {
            WARNING.call_once(|| {
                tracing::warn!(%error, "cannot lower the priority of catch-up reads; they may delay writes");
            });
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use futures::poll;
    use tokio::sync::oneshot;

    use super::*;

    /// The tests of one process share the threads, so the ordinary runtime has to outlive each of them.
    pub(crate) fn start_once() {
        static ORDINARY: OnceLock<Runtime> = OnceLock::new();
        let build = || Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        start(ORDINARY.get_or_init(build).handle()).unwrap();
    }

    #[tokio::test]
    #[cfg(target_os = "linux")]
    async fn tasks_and_blocking_work_have_a_lower_priority_and_their_caller_keeps_its_own() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let before = niceness();
        start_once();
        let lower = (before + 5).min(19);
        assert_eq!(run(async move { niceness() }).await, lower);
        // A thread that a bulk thread creates is not lowered twice.
        assert_eq!(run(async move { work::blocking(niceness).await }).await.unwrap(), lower);
        assert_eq!(blocking(niceness).await.unwrap(), lower);
        assert_eq!((work::blocking(niceness).await.unwrap(), niceness()), (before, before));
    }

    #[tokio::test]
    async fn a_task_stays_on_the_threads_of_its_creator_unless_that_leaves() {
        start_once();
        let (stays, leaves) = run(async {
            let stays = tokio::spawn(async { is_current() });
            let _ordinary = leave();
            (stays, tokio::spawn(async { is_current() }))
        })
        .await;
        assert_eq!((stays.await.unwrap(), leaves.await.unwrap()), (true, false));
    }

    #[tokio::test]
    async fn work_is_cancelled_with_its_caller() {
        start_once();
        let (alive, dropped) = oneshot::channel::<()>();
        let mut running = Box::pin(run(async move {
            let _alive = alive;
            std::future::pending::<()>().await;
        }));
        assert!(poll!(&mut running).is_pending());
        drop(running);
        assert!(dropped.await.is_err());
    }
}
