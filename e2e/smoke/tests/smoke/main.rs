//! The tests with real processes that `cargo xtask test` runs without `--all`. Keep them few and short.

mod checker;
mod usage;
