//! A Kafka connection to a secure cluster, for the state that only Kafka requests create.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use anyhow::{Result, ensure};
use rustls::{ClientConnection, StreamOwned};
use tidemill_e2e::security::{SecureCluster, tls_stream};
use tidemill_kafka_wire::{
    Code, Request, decode_response, encode_request,
    messages::{SaslAuthenticateRequest, SaslHandshakeRequest},
};

pub(crate) struct Kafka(StreamOwned<ClientConnection, TcpStream>);

impl Kafka {
    pub(crate) fn login(secure: &SecureCluster, name: &str, token: &str) -> Result<Self> {
        let mut kafka = Self(tls_stream(secure.kafka, &secure.ca_file())?);
        kafka.call(&SaslHandshakeRequest { mechanism: "PLAIN".into() })?;
        let response = kafka.call(&SaslAuthenticateRequest { token: format!("\0{name}\0{token}").into() })?;
        ensure!(response.error == Code::NONE, "{response:?}");
        Ok(kafka)
    }

    /// Sends a request in its latest version.
    pub(crate) fn call<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        let version = *R::API.versions().end();
        self.0.write_all(&encode_request(version, 1, request).concat())?;
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length).try_into()?];
        self.0.read_exact(&mut frame)?;
        Ok(decode_response::<R>(version, frame.into())?.1)
    }
}
