//! SIGINT and SIGTERM: the first one drains, the second one ends at once.

use tidemill_cli_common::error::{CliError, Exit};
use tidemill_runtime::Supervisor;
use tokio::signal::unix::{SignalKind, signal};

/// Cancels `sup` at the first signal (or, with `parent`, when standard input ends); ends the process at the second signal.
pub(crate) fn watch(sup: &Supervisor, parent: bool) -> Result<(), CliError> {
    let fail = |e: std::io::Error| CliError::internal("signals", e);
    let mut int = signal(SignalKind::interrupt()).map_err(fail)?;
    let mut term = signal(SignalKind::terminate()).map_err(fail)?;
    let token = sup.token().clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = int.recv() => {}
            _ = term.recv() => {}
            () = token.cancelled() => {}
            () = parent_gone(), if parent => tracing::info!("the parent process has exited"),
        }
        if !token.is_cancelled() {
            tracing::info!("shutting down; send a second signal to exit immediately");
            token.cancel();
        }
        tokio::select! {
            _ = int.recv() => {}
            _ = term.recv() => {}
        }
        tidemill_runtime::logs::flush();
        std::process::exit(i32::from(Exit::Interrupted as u8));
    });
    Ok(())
}

/// Ends when standard input does: the pipe's other end lives as long as the parent.
async fn parent_gone() {
    use tokio::io::AsyncReadExt;
    let mut input = tokio::io::stdin();
    let mut buf = [0u8; 64];
    loop {
        match input.read(&mut buf).await {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
    }
}
