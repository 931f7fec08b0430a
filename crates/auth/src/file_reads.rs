//! Runs work that reads files on the runtime's pool for blocking work.

use tokio::sync::Semaphore;

/// A read from a volume that hangs keeps its thread after the caller has given up. Without a limit, retries would take every thread of
/// the pool, which also serves disks and name lookups.
const MAX_THREADS: usize = 16;

/// The reads of one purpose, so that a volume that hangs holds up no other purpose.
#[derive(Debug)]
pub struct FileReads(Semaphore);

impl FileReads {
    /// For a `static`.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "a default cannot be constant")]
    pub const fn new() -> Self {
        Self(Semaphore::const_new(MAX_THREADS))
    }

    /// Waits for a turn. The work that reads must own the result.
    ///
    /// # Errors
    /// Never, because the semaphore is never closed.
    pub async fn turn(&'static self) -> Result<impl Send + 'static, String> {
        self.0.acquire().await.map_err(|error| error.to_string())
    }

    pub(crate) async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let turn = self.turn().await?;
        let work = move || {
            let _turn = turn;
            work()
        };
        tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
    }
}
