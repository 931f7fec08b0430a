//! A connection to a Kafka client starts with small TLS records (docs/data-path.md).
//!
//! A JVM uses the processor's AES instructions only after it has compiled its cipher, which it does after a number of records.
//! Until then it decrypts dozens of times more slowly, so small records get it there after far fewer bytes.

use std::{
    io::{self, IoSlice, Write},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncWrite, BufReader},
    net::TcpStream,
};
use tokio_rustls::server::TlsStream;

/// The most plain text in a small record, in bytes. Other records have up to 16 KiB.
pub(super) const RECORD_BYTES: usize = 1 << 10;
/// How many records are small. HotSpot's optimising compiler takes a method after at most 15,000 calls.
pub(super) const RECORDS: usize = 16 << 10;
/// rustls sends at most this many records with one system call.
const RECORDS_PER_WRITE: usize = 64;

/// How many more of a connection's TLS records are small. The default is none.
#[derive(Debug, Default)]
pub struct SmallRecords(usize);

impl SmallRecords {
    pub(super) const START: Self = Self(RECORDS);

    /// Writes some of `bufs` to `stream`, in small records while any are left.
    pub(in crate::net) fn poll_write(
        &mut self,
        stream: &mut TlsStream<BufReader<TcpStream>>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.0 == 0 {
            return Pin::new(stream).poll_write_vectored(cx, bufs);
        }
        // After this, rustls has room for all records of one write.
        ready!(Pin::new(&mut *stream).poll_flush(cx))?;
        let mut written = 0;
        for record in bufs.iter().flat_map(|buf| buf.chunks(RECORD_BYTES)).take(self.0.min(RECORDS_PER_WRITE))
        {
            // Each call makes its own record.
            stream.get_mut().1.writer().write_all(record)?;
            written += record.len();
            self.0 -= 1;
        }
        // What the socket does not take now is sent by the next write or flush.
        match Pin::new(stream).poll_flush(cx) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Ready(Ok(())) | Poll::Pending => Poll::Ready(Ok(written)),
        }
    }
}
