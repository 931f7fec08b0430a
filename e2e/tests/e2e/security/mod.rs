//! TLS, authentication, authorization and quotas on clusters of `tidemill up --secure`.

mod cli;
mod client;
mod quotas;
mod grants;
mod rules;
mod tokens;
mod transport;
