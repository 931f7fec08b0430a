//! Reads many ranges of a file with one request to the kernel and one wakeup, through Linux's native asynchronous I/O.
//!
//! This is the only crate of Tidemill with unsafe code. The default seccomp profiles of containers forbid `io_uring`, and no
//! maintained library wraps `io_submit(2)` safely. The interface is safe because it blocks: the kernel has finished with every
//! buffer before the call that borrows it returns.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(not(target_os = "linux"))]
mod unsupported;

#[cfg(target_os = "linux")]
pub use linux::Context;
#[cfg(not(target_os = "linux"))]
pub use unsupported::Context;

/// One range of a file, and the memory that it fills. With `O_DIRECT`, the offset, the address and the length must be aligned.
#[derive(Debug)]
pub struct Read<'a> {
    /// The range's first byte in the file.
    pub offset: u64,
    /// Its length is the range's length.
    pub buffer: &'a mut [u8],
}
