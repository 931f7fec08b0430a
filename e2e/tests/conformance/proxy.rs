//! A TCP proxy in the place of a Kubernetes Service. Its connections can break or fall silent, as they do when a node or a NAT entry disappears.

use std::{future::pending, net::SocketAddr};

use anyhow::Result;
use tokio::{
    io::{self, copy},
    net::{TcpListener, TcpStream},
    runtime::{Builder, Runtime},
    sync::watch,
};

use crate::{program::until, session::Session};

struct Routes {
    /// Where new connections lead.
    server: SocketAddr,
    /// Whether new connections are silent from their start.
    is_silent: bool,
    /// The server of each open connection.
    open: Vec<SocketAddr>,
    /// While new connections are held back, how many have come.
    held: Option<usize>,
}

/// Each signal concerns the connections that are open when it is sent.
#[derive(Clone, Default)]
struct Faults {
    silence: watch::Sender<()>,
    cut_clients: watch::Sender<()>,
    cut_server: watch::Sender<()>,
}

/// Dropping it closes its port and its connections.
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    routes: watch::Sender<Routes>,
    faults: Faults,
    _runtime: Runtime,
}

impl Proxy {
    pub(crate) fn start(server: SocketAddr) -> Result<Self> {
        let routes = watch::Sender::new(Routes { server, is_silent: false, open: Vec::new(), held: None });
        let faults = Faults::default();
        let (shared, signals) = (routes.clone(), faults.clone());
        let (address, runtime) = serve(move |client| route(client, shared.clone(), signals.clone()))?;
        Ok(Self { address, routes, faults, _runtime: runtime })
    }

    /// Gives each session's programs a proxy of their own. The CLI still connects directly.
    pub(crate) fn for_each(sessions: &mut [Session], server: SocketAddr) -> Result<Vec<Self>> {
        let start = |session: &mut Session| {
            let proxy = Self::start(server)?;
            session.program_env = vec![("TIDEMILL_SERVER", proxy.address.to_string())];
            Ok(proxy)
        };
        sessions.iter_mut().map(start).collect()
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
        self.faults.silence.send_replace(());
    }

    /// Closes the clients' side of the open connections. The server notices nothing until [`Proxy::cut_server`].
    pub(crate) fn cut_clients(&self) {
        self.faults.cut_clients.send_replace(());
    }

    pub(crate) fn cut_server(&self) {
        self.faults.cut_server.send_replace(());
    }

    /// Causes `fault`, and waits until a client connects again. New connections then get no response until [`Proxy::reopen`].
    pub(crate) fn interrupt(&self, fault: fn(&Self)) -> Result<()> {
        self.routes.send_modify(|routes| routes.held = Some(0));
        fault(self);
        until("a client to connect again", || Ok(self.routes.borrow().held > Some(0)))
    }

    pub(crate) fn reopen(&self) {
        self.routes.send_modify(|routes| routes.held = None);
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

async fn route(client: TcpStream, routes: watch::Sender<Routes>, faults: Faults) -> io::Result<()> {
    routes.send_modify(|routes| routes.held = routes.held.map(|count| count + 1));
    routes.subscribe().wait_for(|routes| routes.held.is_none()).await.map_err(io::Error::other)?;
    let mut silence = faults.silence.subscribe();
    let server = routes.borrow().server;
    if routes.borrow().is_silent {
        silence.mark_changed();
    }
    routes.send_modify(|routes| routes.open.push(server));
    let ended = connect(client, server, silence, &faults).await;
    routes.send_modify(|routes| {
        if let Some(index) = routes.open.iter().position(|open| *open == server) {
            routes.open.swap_remove(index);
        }
    });
    ended
}

async fn connect(
    client: TcpStream,
    server: SocketAddr,
    silence: watch::Receiver<()>,
    faults: &Faults,
) -> io::Result<()> {
    let (mut cut_client, mut cut_server) = (faults.cut_clients.subscribe(), faults.cut_server.subscribe());
    let mut server = TcpStream::connect(server).await?;
    tokio::select! {
        ended = forward(client, &mut server, silence) => return ended,
        _ = cut_client.changed() => {}
    }
    cut_server.changed().await.map_err(io::Error::other)
}

async fn forward(
    mut client: TcpStream,
    server: &mut TcpStream,
    mut silence: watch::Receiver<()>,
) -> io::Result<()> {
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
