//! An AMQP connection with one channel to a secure cluster, for the state that only AMQP clients create.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
};

use anyhow::{Result, ensure};
use bytes::{Bytes, BytesMut};
use rustls::{ClientConnection, StreamOwned};
use tidemill_amqp_wire::{
    Assembler, Command, Credentials, Encoder, FRAME_MAX, Frame, Method, PROTOCOL_HEADER, Properties, Table,
    methods::{BasicPublish, ConnectionOpen, ConnectionStartOk, ConnectionTuneOk},
};
use tidemill_e2e::security::{SecureCluster, tls_stream};

const CHANNEL: u16 = 1;

pub(crate) struct Amqp {
    stream: StreamOwned<ClientConnection, TcpStream>,
    input: BytesMut,
    assembler: Assembler,
}

impl Amqp {
    /// Logs in as the administrator, without heartbeats.
    pub(crate) fn login(secure: &SecureCluster, address: SocketAddr, vhost: &str) -> Result<Self> {
        let stream = tls_stream(address, &secure.ca_file())?;
        let mut amqp = Self { stream, input: BytesMut::new(), assembler: Assembler::new(usize::MAX) };
        amqp.stream.write_all(&PROTOCOL_HEADER)?;
        amqp.require("connection.start")?;
        let login = ConnectionStartOk {
            client_properties: Table::default(),
            mechanism: "PLAIN".to_owned(),
            response: Credentials { user: "admin".to_owned(), password: secure.admin.clone() }.to_plain(),
            locale: "en_US".to_owned(),
        };
        amqp.send(0, &login.into())?;
        amqp.require("connection.tune")?;
        amqp.send(
            0,
            &ConnectionTuneOk { channel_max: CHANNEL, frame_max: FRAME_MAX, heartbeat_secs: 0 }.into(),
        )?;
        amqp.send(0, &ConnectionOpen { virtual_host: vhost.to_owned() }.into())?;
        amqp.require("connection.open-ok")?;
        amqp.call(Method::ChannelOpen)?;
        Ok(amqp)
    }

    /// Sends a method that must succeed, and returns its response.
    pub(crate) fn call(&mut self, method: impl Into<Method>) -> Result<Command> {
        let method = method.into();
        self.send(CHANNEL, &method)?;
        self.require(&format!("{}-ok", method.name()))
    }

    /// Sends a method that must close the channel, and returns the reply code.
    pub(crate) fn refusal(mut self, method: impl Into<Method>) -> Result<u16> {
        self.send(CHANNEL, &method.into())?;
        match self.receive()?.method {
            Method::ChannelClose(close) => Ok(close.reply_code),
            other => anyhow::bail!("expected channel.close, got {other:?}"),
        }
    }

    /// The message is stored before the next call returns.
    pub(crate) fn publish(&mut self, method: BasicPublish, properties: &Properties) -> Result<()> {
        self.publish_body(method, properties, &Bytes::from_static(b"message"))
    }

    pub(crate) fn publish_body(
        &mut self,
        method: BasicPublish,
        properties: &Properties,
        body: &Bytes,
    ) -> Result<()> {
        let mut encoder = Encoder::new(FRAME_MAX);
        encoder.content(CHANNEL, &method.into(), properties, body);
        Ok(self.stream.write_all(&encoder.take().concat())?)
    }

    /// The next method from the broker, which must have this name.
    pub(crate) fn require(&mut self, name: &str) -> Result<Command> {
        let command = self.receive()?;
        ensure!(command.method.name() == name, "expected {name}, got {command:?}");
        Ok(command)
    }

    fn send(&mut self, channel: u16, method: &Method) -> Result<()> {
        let mut encoder = Encoder::new(FRAME_MAX);
        encoder.method(channel, method);
        Ok(self.stream.write_all(&encoder.take().concat())?)
    }

    fn receive(&mut self) -> Result<Command> {
        loop {
            while let Some(frame) = Frame::decode(&mut self.input, FRAME_MAX)? {
                if let Some(command) = self.assembler.push(frame)? {
                    return Ok(command);
                }
            }
            let mut buffer = [0; 4_096];
            let read = self.stream.read(&mut buffer)?;
            ensure!(read > 0, "the broker has closed the socket");
            self.input.extend_from_slice(&buffer[..read]);
        }
    }
}
