//! An HTTP proxy that records what its clients ask for.

use std::net::SocketAddr;

use anyhow::Result;
use tokio::{
    io::{self, AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional},
    net::TcpStream,
    runtime::Runtime,
    sync::watch,
};

use crate::proxy::serve;

/// Dropping it closes its port and its connections.
pub(crate) struct HttpProxy {
    /// The value for `https_proxy`.
    pub(crate) url: String,
    requests: watch::Sender<Vec<String>>,
    _runtime: Runtime,
}

impl HttpProxy {
    /// Every tunnel leads to `server`, whatever its request names.
    pub(crate) fn start(server: SocketAddr) -> Result<Self> {
        let requests = watch::Sender::new(Vec::new());
        let shared = requests.clone();
        let (address, runtime) = serve(move |client| tunnel(client, server, shared.clone()))?;
        Ok(Self { url: format!("http://{address}"), requests, _runtime: runtime })
    }

    /// The first line of each connection's request.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.borrow().clone()
    }
}

async fn tunnel(
    client: TcpStream,
    server: SocketAddr,
    requests: watch::Sender<Vec<String>>,
) -> io::Result<()> {
    let (mut client, mut line) = (BufReader::new(client), String::new());
    client.read_line(&mut line).await?;
    requests.send_modify(|requests| requests.push(line.trim_end().to_owned()));
    while !line.trim_end().is_empty() {
        line.clear();
        client.read_line(&mut line).await?;
    }
    let mut server = TcpStream::connect(server).await?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    copy_bidirectional(&mut client, &mut server).await.map(drop)
}
