//! A Kafka connection for the state that only Kafka requests create, and for what only they show.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
};

use anyhow::{Result, ensure};
use rustls::{ClientConnection, StreamOwned};
use tidemill_e2e::security::{SecureCluster, tls_stream};
use tidemill_kafka_wire::{
    Code, Request, RequestHeader, decode_response, encode_request_with,
    messages::{SaslAuthenticateRequest, SaslHandshakeRequest},
};

pub(crate) struct Kafka<S = StreamOwned<ClientConnection, TcpStream>>(S);

impl Kafka {
    pub(crate) fn login(secure: &SecureCluster, name: &str, token: &str) -> Result<Self> {
        Self::with_sasl(secure, "PLAIN", format!("\0{name}\0{token}"))
    }

    pub(crate) fn with_sasl(secure: &SecureCluster, mechanism: &str, message: String) -> Result<Self> {
        let mut kafka = Self(tls_stream(secure.kafka, &secure.ca_file())?);
        kafka.call(&SaslHandshakeRequest { mechanism: mechanism.into() })?;
        let response = kafka.call(&SaslAuthenticateRequest { token: message.into() })?;
        ensure!(response.error == Code::NONE, "{response:?}");
        Ok(kafka)
    }
}

impl Kafka<TcpStream> {
    /// Connects to a listener that has neither TLS nor authentication.
    pub(crate) fn connect(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(super::LIMIT))?;
        Ok(Self(stream))
    }
}

impl<S: Read + Write> Kafka<S> {
    /// Sends a request in its latest version.
    pub(crate) fn call<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        self.call_as("", *R::API.versions().end(), request)
    }

    /// Sends a request in this version, and with this client ID unless it is empty.
    pub(crate) fn call_as<R: Request>(
        &mut self,
        client: &str,
        version: i16,
        request: &R,
    ) -> Result<R::Response> {
        let header = RequestHeader { api: R::API, version, correlation_id: 1, client_id: client.to_owned() };
        self.0.write_all(&encode_request_with(&header, request).concat())?;
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length).try_into()?];
        self.0.read_exact(&mut frame)?;
        Ok(decode_response::<R>(version, frame.into())?.1)
    }
}
