//! The four system calls. The layouts are those of `linux/aio_abi.h`.

use std::{fs::File, io, os::fd::AsRawFd, ptr};

use libc::{c_long, c_ulong};

use crate::Read;

/// The most reads in flight on one context. They count towards the machine's `fs.aio-max-nr`, which is 65,536 by default.
const DEPTH: usize = 128;
/// `IOCB_CMD_PREAD`.
const PREAD: u16 = 0;

/// `struct iocb`.
#[repr(C)]
#[derive(Default)]
struct Request {
    /// Comes back in the event. It holds the expected length.
    data: u64,
    key_and_rw_flags: [u32; 2],
    opcode: u16,
    priority: i16,
    descriptor: u32,
    buffer: u64,
    len: u64,
    offset: i64,
    reserved: u64,
    flags: u32,
    event_descriptor: u32,
}

/// `struct io_event`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Event {
    data: u64,
    request: u64,
    /// The bytes that were read, or a negated error number.
    result: i64,
    second_result: i64,
}

const _: () = assert!(size_of::<Request>() == 64 && size_of::<Event>() == 32);

/// A queue of reads in the kernel. It is empty between calls. Keep it for reuse, because dropping it takes milliseconds.
#[derive(Debug)]
pub struct Context {
    /// Zero once it is destroyed. The kernel refuses that ID.
    id: c_ulong,
}

impl Context {
    /// Creates a context.
    ///
    /// # Errors
    /// `WouldBlock` if the machine's contexts are used up, and another error if the kernel or a seccomp filter refuses the call.
    pub fn new() -> io::Result<Self> {
        let mut id: c_ulong = 0;
        // SAFETY: The kernel writes one `aio_context_t` to `id`, which has that type.
        checked(unsafe { libc::syscall(libc::SYS_io_setup, DEPTH, &raw mut id) })?;
        Ok(Self { id })
    }

    /// Fills every buffer from `file`, and blocks until all reads have ended. They run concurrently only if `file` was opened with
    /// `O_DIRECT`.
    ///
    /// # Errors
    /// `UnexpectedEof` if a read is short, or any I/O error. The buffers may then be partly filled.
    pub fn read_exact(&mut self, file: &File, reads: &mut [Read<'_>]) -> io::Result<()> {
        reads.chunks_mut(DEPTH).try_for_each(|batch| self.read_batch(file, batch))
    }

    fn read_batch(&mut self, file: &File, reads: &mut [Read<'_>]) -> io::Result<()> {
        let mut requests =
            reads.iter_mut().map(|read| request(file, read)).collect::<io::Result<Vec<_>>>()?;
        let pointers: Vec<*mut Request> = requests.iter_mut().map(ptr::from_mut).collect();
        let mut events = vec![Event::default(); pointers.len()];

        // From here until `wait` has returned, the kernel may write to the buffers, so nothing may return early or panic.
        let mut submitted = 0;
        let mut refusal = Ok(());
        while refusal.is_ok()
            && let Some(rest @ [_, ..]) = pointers.get(submitted..)
        {
            // SAFETY: `rest` points to live requests. Each names a buffer that `reads` borrows exclusively until this function
            // returns, and `wait` ends all submitted reads before that.
            match checked(unsafe { libc::syscall(libc::SYS_io_submit, self.id, rest.len(), rest.as_ptr()) }) {
                Ok(0) => refusal = Err(io::ErrorKind::WouldBlock.into()),
                Ok(count) => submitted += count,
                Err(error) => refusal = Err(error),
            }
        }
        events.truncate(submitted);
        self.wait(&mut events)?;

        refusal?;
        events.iter().try_for_each(Event::outcome)
    }

    /// Waits for as many reads as `events` has room for. No read is in flight afterwards, even after an error.
    fn wait(&mut self, events: &mut [Event]) -> io::Result<()> {
        let mut ended = 0;
        while let Some(rest @ [_, ..]) = events.get_mut(ended..) {
            let (len, no_timeout) = (rest.len(), ptr::null::<libc::timespec>());
            // SAFETY: The kernel writes at most `len` events to `rest`.
            let result = unsafe {
                libc::syscall(libc::SYS_io_getevents, self.id, len, len, rest.as_mut_ptr(), no_timeout)
            };
            match checked(result) {
                Ok(count) => ended += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    if self.destroy().is_err() {
                        // Returning would let the kernel write to memory that has another use by then.
                        std::process::abort();
                    }
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Blocks until all reads have ended.
    fn destroy(&mut self) -> io::Result<()> {
        let id = std::mem::take(&mut self.id);
        // SAFETY: The call unmaps only the context's own ring, to which nothing here refers. The ID is never used again.
        checked(unsafe { libc::syscall(libc::SYS_io_destroy, id) }).map(drop)
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // No read is in flight, so a failure only leaves the context to the end of the process.
        let _ = self.destroy();
    }
}

impl Event {
    fn outcome(&self) -> io::Result<()> {
        match u64::try_from(self.result) {
            Ok(len) if len == self.data => Ok(()),
            Ok(_) => Err(io::ErrorKind::UnexpectedEof.into()),
            Err(_) => Err(io::Error::from_raw_os_error(i32::try_from(-self.result).unwrap_or(libc::EIO))),
        }
    }
}

fn request(file: &File, read: &mut Read<'_>) -> io::Result<Request> {
    let len = read.buffer.len() as u64;
    Ok(Request {
        data: len,
        opcode: PREAD,
        descriptor: file.as_raw_fd().cast_unsigned(),
        buffer: read.buffer.as_mut_ptr().expose_provenance() as u64,
        len,
        offset: i64::try_from(read.offset).map_err(|_| io::ErrorKind::InvalidInput)?,
        ..Request::default()
    })
}

/// The count that a system call has just returned, or its error.
fn checked(result: c_long) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

#[cfg(test)]
mod tests {
    use std::{
        fs::OpenOptions,
        os::unix::fs::{FileExt, OpenOptionsExt},
    };

    use super::*;

    const BLOCK: usize = 4_096;
    const BLOCKS: usize = 2 * DEPTH + 44;

    /// A file that is opened for direct reads, and its bytes. The folder for temporary files may not support such reads.
    fn written() -> (File, Vec<u8>) {
        let file = tempfile::tempfile_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let bytes: Vec<u8> = (0_u32..).flat_map(u32::to_le_bytes).take(BLOCKS * BLOCK).collect();
        file.write_all_at(&bytes, 0).unwrap();
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        (OpenOptions::new().read(true).custom_flags(libc::O_DIRECT).open(path).unwrap(), bytes)
    }

    /// Reads one block at each offset.
    fn read(context: &mut Context, file: &File, offsets: &[usize]) -> io::Result<Vec<u8>> {
        let mut memory = vec![0_u8; (offsets.len() + 1) * BLOCK];
        let start = memory.as_ptr().align_offset(BLOCK);
        let aligned = &mut memory[start..][..offsets.len() * BLOCK];
        let mut reads: Vec<_> = std::iter::zip(offsets, aligned.chunks_mut(BLOCK))
            .map(|(offset, buffer)| Read { offset: *offset as u64, buffer })
            .collect();
        context.read_exact(file, &mut reads)?;
        Ok(aligned.to_vec())
    }

    #[test]
    fn each_buffer_gets_its_range_also_beyond_the_depth() {
        let (file, bytes) = written();
        let mut context = Context::new().unwrap();
        for count in [0, 1, DEPTH, BLOCKS] {
            let offsets: Vec<_> = (0..count).map(|index| index * 7 % BLOCKS * BLOCK).collect();
            let expected: Vec<_> = offsets.iter().map(|offset| &bytes[*offset..][..BLOCK]).collect();
            assert!(read(&mut context, &file, &offsets).unwrap() == expected.concat(), "{count} reads");
        }
    }

    #[test]
    fn one_bad_read_fails_the_call_and_leaves_nothing_in_the_context() {
        let (file, bytes) = written();
        let mut context = Context::new().unwrap();
        for (offset, kind) in [
            (bytes.len(), io::ErrorKind::UnexpectedEof),
            // The kernel refuses this request after it has accepted those before it, because its end overflows.
            (usize::MAX / 2 - (BLOCK - 1), io::ErrorKind::InvalidInput),
            (usize::MAX, io::ErrorKind::InvalidInput),
        ] {
            assert_eq!(read(&mut context, &file, &[0, BLOCK, offset, 0]).unwrap_err().kind(), kind);
            assert!(read(&mut context, &file, &[BLOCK, 2 * BLOCK]).unwrap() == bytes[BLOCK..3 * BLOCK]);
        }
    }

    #[test]
    fn a_destroyed_context_refuses_reads() {
        let (file, _) = written();
        let mut context = Context::new().unwrap();
        context.destroy().unwrap();
        assert_eq!(read(&mut context, &file, &[0]).unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}
