//! RabbitMQ's password hashes. They are quick to guess from, so [`password::set`](crate::password::set) replaces them.

use aws_lc_rs::digest::{SHA256, SHA512, digest};
use md5::{Digest, Md5};
use tidemill_types::user::{
    UserRecord,
    rabbitmq::{ImportedPassword, RabbitHash, RabbitHashing},
};

use crate::credential;

/// Whether `hash` is that of `password`.
#[must_use]
pub fn matches(hash: &RabbitHash, password: &str) -> bool {
    let salted = [&hash.salt, password.as_bytes()].concat();
    let computed = match hash.function {
        RabbitHashing::Sha256 => digest(&SHA256, &salted).as_ref().to_vec(),
        RabbitHashing::Sha512 => digest(&SHA512, &salted).as_ref().to_vec(),
        RabbitHashing::Md5 => Md5::digest(&salted).to_vec(),
    };
    // RabbitMQ stores the hash of an empty password, but never accepts it.
    credential::equal(&computed, &hash.digest.0) && !password.is_empty()
}

/// Makes `hash` the user's only chosen password. Nothing changes if the user's keys have replaced this very hash.
pub fn set(user: &mut UserRecord, hash: &RabbitHash) {
    // SCRAM shows the salt to anybody, so it depends on a secret key.
    let mac = credential::mac(
        &user.signing_key.0,
        &[&b"imported password"[..], &hash.salt, &hash.digest.0].concat(),
    );
    let imported = ImportedPassword { hash: hash.clone(), scram_salt: std::array::from_fn(|at| mac[at]) };
    if !user.credential.accepts(&imported) {
        user.credential.set_imported(imported);
    }
}
