//! The conformance suite of the client libraries. `sdk/conformance/README.md` describes the programs and how to run it.
//!
//! Each test starts one cluster and runs its scenario in all languages side by side, with separate topics.

mod access;
mod closing;
mod connecting;
mod consuming;
mod dead_letters;
mod errors;
mod faults;
mod growing;
mod history;
mod http_proxy;
mod load_balancers;
mod options;
mod outages;
mod partitions;
mod program;
mod proxy;
mod publisher;
mod publishing;
mod reading;
mod replaying;
mod resuming;
mod rotating;
mod session;
mod starting;
mod transforming;
mod working;
mod writing;
