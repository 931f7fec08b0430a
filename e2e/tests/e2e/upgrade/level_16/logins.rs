//! Users from RabbitMQ, with their password hashes, tags, permissions and topic permissions.

use std::{
    io::{BufRead, BufReader, Write},
    net::SocketAddr,
};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::security::tls_stream;

use super::{Kafka, Set};

/// RabbitMQ's hashes of the password `old`.
pub(in crate::upgrade) const HASHES: [(&str, &str); 3] = [
    ("sha256", "c2FsdDpFpyHCBobPMnBgAUVm7u+uPdz8gqTOZZYUxSwtttFH"),
    (
        "sha512",
        "c2FsdFRzaTRc6Z3FwuYS++wQWqtxTylyEXQjGazgWGz1CTiotNktfY92atyVFN6yWWMmCSChSCXZjG2EFfKMZCYsBVM=",
    ),
    ("md5", "c2FsdBieAPxOXc69hDR1ir+PkGo="),
];

/// The value for `--set` that [`create`] needs.
pub(in crate::upgrade) fn setting(management: SocketAddr) -> String {
    format!("broker.amqp-management-listen={management}")
}

/// Sends a request that must succeed to the management API. `request` has the method and the path.
pub(in crate::upgrade) fn send(
    set: &Set<'_>,
    management: SocketAddr,
    request: &str,
    body: &Value,
) -> Result<()> {
    let body = body.to_string();
    let (mut stream, mut status) = (tls_stream(management, &set.secure.ca_file())?, String::new());
    let headers = format!("Authorization: Bearer {}\r\nContent-Length: {}", set.secure.admin, body.len());
    write!(stream, "{request} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n\r\n{body}")?;
    BufReader::new(stream).read_line(&mut status)?;
    ensure!(status.starts_with("HTTP/1.1 20"), "{status}");
    Ok(())
}

/// The prefix of the set is also a virtual host.
pub(super) fn create(set: &Set<'_>, management: SocketAddr) -> Result<()> {
    let (vhost, user) = (set.prefix, format!("{}-md5", set.prefix));
    let users = HASHES
        .map(|(name, hash)| json!({ "name": format!("{vhost}-{name}"), "password_hash": hash, "tags": "a" }));
    let file = json!({
        "users": users,
        "permissions": [{ "user": user, "vhost": vhost, "configure": "^(?!no)", "write": ".*", "read": "" }],
        "topic_permissions": [{ "user": user, "vhost": vhost, "exchange": "shut", "write": "", "read": "" }],
    });
    send(set, management, "POST /api/definitions", &file)?;
    set.run("user describe @md5").map(drop)
}

pub(super) fn check(set: &Set<'_>) -> Result<()> {
    for (name, _) in HASHES {
        Kafka::login(set.secure, &format!("{}-{name}", set.prefix), "old")?;
    }
    let token = set.run("user rotate @md5 -o token")?;
    assert_eq!(set.json("user describe @md5")?["rabbitmqPermissions"][0], "tags: a");
    set.run_as(token.trim(), "exchange create @-shut", "")?;
    for line in ["exchange create @-no", "exchange create @outside", "exchange publish @-shut message"] {
        let error = set.run_as(token.trim(), line, "").err().map(|error| format!("{error:#}"));
        assert!(error.as_ref().is_some_and(|text| text.contains("lacks the grant")), "{line}: {error:?}");
    }
    Ok(())
}
