//! Cargo requires one target per package. See `Cargo.toml` for what this package does.

fn main() {}
