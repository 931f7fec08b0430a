//! Verifies credentials: generated tokens, passwords, JWTs, SCRAM exchanges and SigV4 signatures.
//!
//! The cryptography comes from libraries. This crate does not know which users exist or what they may do; the broker's core does.

pub mod credential;
mod file_reads;
mod http;
pub mod jwt;
pub mod login;
pub mod password;
pub mod rabbitmq;
pub mod scram;
pub mod scram_client;
mod scram_proof;
pub mod sigv4;

/// Why credentials were not accepted. The text never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The credentials are wrong.
    #[error("{0}")]
    Rejected(String),
    /// They cannot be checked now.
    #[error("{0}")]
    Unavailable(String),
}
