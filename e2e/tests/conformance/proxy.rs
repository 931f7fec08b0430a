//! A TCP proxy in the place of a Kubernetes Service. Its connections can fall silent, as they do when a node or a NAT entry disappears.

use std::{future::pending, net::SocketAddr};

use anyhow::Result;
use tokio::{
    io::{self, copy},
    net::{TcpListener, TcpStream},
    runtime::{Builder, Runtime},
    sync::watch,
};

struct Routes {
    /// Where new connections lead.
    server: SocketAddr,
    /// Whether new connections are silent from their start.
    is_silent: bool,
    /// The server of each open connection.
    open: Vec<SocketAddr>,
}

/// Dropping it closes its port and its connections.
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    routes: watch::Sender<Routes>,
    silence: watch::Sender<()>,
    _runtime: Runtime,
}

impl Proxy {
    pub(crate) fn start(server: SocketAddr) -> Result<Self> {
        let routes = watch::Sender::new(Routes { server, is_silent: false, open: Vec::new() });
        let silence = watch::Sender::new(());
        let (shared, signal) = (routes.clone(), silence.clone());
        let (address, runtime) = serve(move |client| route(client, shared.clone(), signal.subscribe()))?;
        Ok(Self { address, routes, silence, _runtime: runtime })
    }

    /// New connections lead to `server`. The open ones stay where they are.
    pub(crate) fn redirect(&self, server: SocketAddr) {
        self.routes.send_modify(|routes| routes.server = server);
    }

    /// The number of open connections to `server`.
    pub(crate) fn connections_to(&self, server: SocketAddr) -> usize {
        self.routes.borrow().open.iter().filter(|open| **open == server).count()
    }

    /// Like [`Proxy::silence_connections`], also for new connections.
    pub(crate) fn silence_for_ever(&self) {
        self.routes.send_modify(|routes| routes.is_silent = true);
        self.silence_connections();
    }

    /// The open connections deliver nothing more to their clients, not even a close. Their requests still reach the server,
    /// so a client cannot know what was written. New connections work.
    pub(crate) fn silence_connections(&self) {
        self.silence.send_replace(());
    }
}

/// Runs `connection` for each client of a new loopback port, until the runtime is dropped.
pub(crate) fn serve<F: Future<Output = io::Result<()>> + Send + 'static>(
    connection: impl Fn(TcpStream) -> F + Send + 'static,
) -> Result<(SocketAddr, Runtime)> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_io().build()?;
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
    let address = listener.local_addr()?;
    runtime.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(connection(client));
        }
    });
    Ok((address, runtime))
}

async fn route(
    client: TcpStream,
    routes: watch::Sender<Routes>,
    mut silence: watch::Receiver<()>,
) -> io::Result<()> {
    let server = routes.borrow().server;
    if routes.borrow().is_silent {
        silence.mark_changed();
    }
    routes.send_modify(|routes| routes.open.push(server));
    let ended = forward(client, server, silence).await;
    routes.send_modify(|routes| {
        if let Some(index) = routes.open.iter().position(|open| *open == server) {
            routes.open.swap_remove(index);
        }
    });
    ended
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
