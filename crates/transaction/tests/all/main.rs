//! The coordinator and the partition state through their public interface. Interleavings are the model checker's job.

#![expect(clippy::unwrap_used, reason = "helpers of tests, outside of test functions")]

mod coordinator;
mod partition;
mod pressure;
