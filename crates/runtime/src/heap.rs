//! What the process asks of its allocator.

/// Below glibc's ceiling of 32 MiB, above which a block teaches it nothing.
const BLOCK_BYTES: usize = 16 << 20;

/// Makes glibc keep up to 32 MiB of freed memory per arena for the next buffers. Call it once, at the start.
///
/// Left alone it gives back what exceeds twice the largest block it has seen freed (`mallopt(3)`, "dynamic mmap threshold"), and each page of
/// the next fetch or group is a fault again. So it is shown a large block, which is never touched and costs no memory. Thresholds that are set in
/// `GLIBC_TUNABLES` stay; other allocators take no notice.
pub fn keep_freed() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
}
