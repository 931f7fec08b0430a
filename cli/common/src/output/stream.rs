//! Writes that a signal can abandon. A write to a full pipe blocks in the kernel and restarts after a signal handler,
//! so it runs on its own thread while the caller waits for the result.

use std::{
    io::{self, Write},
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc::{self, Receiver, RecvTimeoutError, Sender},
    },
    time::Duration,
};

/// How long a write may block after a signal: at least this, and at most twice this.
const GRACE: Duration = Duration::from_secs(1);

/// An output stream. Its thread starts with the first write.
pub(super) struct Stream {
    thread: Option<Writer>,
    /// A write was abandoned and may still be blocked, so nothing can follow it.
    abandoned: bool,
}

struct Writer {
    requests: Sender<Vec<u8>>,
    results: Receiver<io::Result<()>>,
}

impl Stream {
    pub(super) const fn new() -> Self {
        Self { thread: None, abandoned: false }
    }

    /// Writes and flushes. Fails with [`io::ErrorKind::Interrupted`] if the write stays blocked after `interrupted` is set.
    pub(super) fn write<W: Write + Send + 'static>(
        &mut self,
        open: impl FnOnce() -> W,
        bytes: &[u8],
        interrupted: &AtomicBool,
    ) -> io::Result<()> {
        if self.abandoned {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let writer = match &mut self.thread {
            Some(writer) => writer,
            empty => empty.insert(Writer::start(open())?),
        };
        writer.requests.send(bytes.to_vec()).map_err(io::Error::other)?;
        loop {
            let last_chance = interrupted.load(Ordering::Relaxed);
            match writer.results.recv_timeout(GRACE) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) if last_chance => break,
                Err(RecvTimeoutError::Timeout) => {}
                Err(e @ RecvTimeoutError::Disconnected) => return Err(io::Error::other(e)),
            }
        }
        self.abandoned = true;
        Err(io::ErrorKind::Interrupted.into())
    }
}

impl Writer {
    fn start(mut sink: impl Write + Send + 'static) -> io::Result<Self> {
        let (requests, pending) = mpsc::channel::<Vec<u8>>();
        let (done, results) = mpsc::channel();
        std::thread::Builder::new().name("tidemill-output".to_owned()).spawn(move || {
            for bytes in pending {
                if done.send(sink.write_all(&bytes).and_then(|()| sink.flush())).is_err() {
                    break;
                }
            }
        })?;
        Ok(Self { requests, results })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_abandons_a_write_to_a_full_pipe() {
        let (_reader, writer) = io::pipe().unwrap();
        let (mut stream, interrupted) = (Stream::new(), AtomicBool::new(true));
        let blocked = stream.write(|| writer, &vec![0; 4 << 20], &interrupted);
        assert_eq!(blocked.unwrap_err().kind(), io::ErrorKind::Interrupted);
        assert_eq!(
            stream.write(io::sink, b"x", &interrupted).unwrap_err().kind(),
            io::ErrorKind::Interrupted
        );
    }
}
