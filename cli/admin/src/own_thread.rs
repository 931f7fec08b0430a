//! Waits for standard input without blocking the runtime.

use std::io;

/// Runs `work` on its own thread. The runtime waits for its blocking pool when it shuts down, so there a silent input
/// would keep Ctrl-C from ending the command.
pub(super) async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let (sender, result) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().spawn(move || sender.send(work()).is_ok())?;
    result.await.map_err(io::Error::other)
}
