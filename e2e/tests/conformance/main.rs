//! The conformance suite of the client libraries. `sdk/conformance/README.md` describes the programs and how to run it.
//!
//! Each test starts one cluster and runs its scenario in all languages side by side, with separate topics.

mod access;
mod consuming;
mod errors;
mod faults;
mod history;
mod program;
mod proxy;
mod publisher;
mod publishing;
mod session;
mod working;
