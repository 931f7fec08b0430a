//! Tells `--version` which commit is built, and the binary which profile builds it.

use std::{env, path::Path};

fn main() {
    print!(
        "{}",
        tidemill_commit::instructions(env::var(tidemill_commit::VARIABLE).ok().as_deref(), Path::new(".."))
    );
    // It is `debug` for every profile that inherits from `dev`.
    println!("cargo::rustc-env=TIDEMILL_PROFILE={}", env::var("PROFILE").unwrap_or_default());
}
