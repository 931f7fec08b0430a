//! Writes lines to a stream that may take only a part of one.

use std::io::{self, Write};

use super::destination::Output;

/// A stream, and how much of the current line it has.
pub(super) struct Stream<W> {
    pub(super) writer: W,
    pub(super) written: usize,
}

impl<W> Stream<W> {
    pub(super) fn new(writer: W) -> Self {
        Self { writer, written: 0 }
    }
}

impl<W: Write + Send + 'static> Output for Stream<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        while self.written < line.len() {
            match self.writer.write(&line[self.written..]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(bytes) => self.written += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.written = 0;
        Ok(())
    }
}
