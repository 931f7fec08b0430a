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
pub(crate) struct Request(BufReader<StreamOwned<ClientConnection, TcpStream>>);

impl Request {
    /// `line` has the method and the path.
    pub(crate) fn send(secure: &SecureCluster, address: SocketAddr, line: &str, body: &str) -> Result<Self> {
        Self::send_with(secure, address, line, "", body)
    }

    /// Each line of the `further` headers has its line break.
    pub(crate) fn send_with(
        secure: &SecureCluster,
        address: SocketAddr,
        line: &str,
        further: &str,
        body: &str,
    ) -> Result<Self> {
        let mut stream = tls_stream(address, &secure.ca_file())?;
        let headers = format!("Authorization: Bearer {}\r\nContent-Length: {}", secure.admin, body.len());
        write!(stream, "{line} HTTP/1.1\r\nHost: localhost\r\n{further}{headers}\r\n\r\n{body}")?;
        stream.flush()?;
        Ok(Self(BufReader::new(stream)))
    }

    /// The status and the body of its response.
    pub(crate) fn response(mut self) -> Result<(u16, String)> {
        let (mut head, mut body) = (String::new(), String::new());
        while self.0.read_line(&mut head)? > 2 {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap_or("0");
        self.0.take(length.parse()?).read_to_string(&mut body)?;
        Ok((head.split(' ').nth(1).context("no status")?.parse()?, body))
    }

    /// The body of its response, which must be a success in JSON.
    pub(crate) fn json(self) -> Result<Value> {
        let (status, body) = self.response()?;
        ensure!(status == 200, "{body}");
        Ok(serde_json::from_str(&body)?)
    }
}
