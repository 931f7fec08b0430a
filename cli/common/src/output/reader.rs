//! Notices that the reader of standard output has gone. A write does not, if it only filled the pipe's buffer.

use std::{io, os::fd::AsFd};

use futures::FutureExt;
use tokio::{io::Interest, net::unix::pipe::Sender};

use super::write_error;
use crate::error::CliError;

/// Watches the other end of standard output.
#[derive(Debug)]
pub struct Reader(Option<Sender>);

impl Reader {
    /// Needs a runtime. A file cannot be watched, and has no reader that could go.
    #[must_use]
    pub fn watch() -> Self {
        // Nothing is written through this copy. The checked constructor would make standard output non-blocking.
        Self(io::stdout().as_fd().try_clone_to_owned().and_then(Sender::from_owned_fd_unchecked).ok())
    }

    /// Fails like a write to a closed pipe if the reader has gone.
    pub fn check(&self) -> Result<(), CliError> {
        match self.0.as_ref().and_then(|output| output.ready(Interest::WRITABLE).now_or_never()) {
            Some(Ok(state)) if state.is_write_closed() => Err(write_error(&io::ErrorKind::BrokenPipe.into())),
            Some(Err(error)) => Err(write_error(&error)),
            Some(Ok(_)) | None => Ok(()),
        }
    }
}
