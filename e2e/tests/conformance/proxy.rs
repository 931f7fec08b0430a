//! A TCP proxy whose connections can fall silent, as they do when a node or a NAT entry disappears.

use std::{future::pending, net::SocketAddr};

use anyhow::Result;
use tokio::{
    io::{self, copy},
    net::{TcpListener, TcpStream},
    runtime::{Builder, Runtime},
    sync::watch,
};

/// Dropping it closes its port and its connections.
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    silence: watch::Sender<()>,
    _runtime: Runtime,
}

impl Proxy {
    pub(crate) fn start(server: SocketAddr) -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_io().build()?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let (address, silence) = (listener.local_addr()?, watch::Sender::new(()));
        let signal = silence.clone();
        runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, server, signal.subscribe()));
            }
        });
        Ok(Self { address, silence, _runtime: runtime })
    }

    /// The open connections deliver nothing more to their clients, not even a close. Their requests still reach the server,
    /// so a client cannot know what was written. New connections work.
    pub(crate) fn silence_connections(&self) {
        self.silence.send_replace(());
    }
}

async fn forward(
    mut client: TcpStream,
    server: SocketAddr,
    mut silence: watch::Receiver<()>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let requests = async {
        if copy(&mut from_client, &mut to_server).await.is_err() {
            // The server may have given up on a silent connection, which the client must not learn.
            copy(&mut from_client, &mut io::sink()).await?;
        }
        Ok(())
    };
    let responses = async {
        tokio::select! {
            biased;
            _ = silence.changed() => pending().await,
            ended = copy(&mut from_server, &mut to_client) => ended.map(drop),
        }
    };
    tokio::select! {
        ended = requests => ended,
        ended = responses => ended,
    }
}
