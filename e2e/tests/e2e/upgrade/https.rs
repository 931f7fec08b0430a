//! One request to an HTTP listener of a secure cluster, as its administrator.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
};

use anyhow::{Context, Result, ensure};
use rustls::{ClientConnection, StreamOwned};
use serde_json::Value;
use tidemill_e2e::security::{SecureCluster, tls_stream};

/// A request that has been sent.
pub(super) struct Request(BufReader<StreamOwned<ClientConnection, TcpStream>>);

impl Request {
    /// `line` has the method and the path.
    pub(super) fn send(secure: &SecureCluster, address: SocketAddr, line: &str, body: &str) -> Result<Self> {
        let mut stream = tls_stream(address, &secure.ca_file())?;
        let headers = format!("Authorization: Bearer {}\r\nContent-Length: {}", secure.admin, body.len());
        write!(stream, "{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n\r\n{body}")?;
        stream.flush()?;
        Ok(Self(BufReader::new(stream)))
    }

    /// The body of its response, which must be a success in JSON.
    pub(super) fn json(mut self) -> Result<Value> {
        let mut head = String::new();
        while self.0.read_line(&mut head)? > 2 {}
        let length =
            head.lines().find_map(|line| line.strip_prefix("content-length: ")).context("no length")?;
        let response: Value = serde_json::from_reader(self.0.take(length.parse()?))?;
        ensure!(head.starts_with("HTTP/1.1 200"), "{response}");
        Ok(response)
    }
}
