//! The asynchronous drivers of production, run against the models and over gRPC.

mod driver;
mod owner;
mod wire;
