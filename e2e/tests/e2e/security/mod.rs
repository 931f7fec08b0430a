//! TLS, authentication, authorization and quotas on clusters of `tidemill up --secure`.

mod rules;
mod tokens;
mod transport;
