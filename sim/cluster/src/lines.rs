//! Late and duplicate connections: a host gives a connection up and makes another one, while what it sent over the first is still on its
//! way. To the other side both are there, and the older request comes last.

use std::{sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy, duplex, split},
    sync::watch,
};
use turmoil::net::TcpStream;

use crate::network::Interface;

/// Bytes on their way between a host and its connection.
const BUFFER: usize = 256 << 10;

/// All connections that a host makes. Clones share them.
#[derive(Clone, Debug)]
pub struct Lines {
    /// Whether they can be late at all: each byte of such a connection is copied once more.
    late: bool,
    state: Arc<watch::Sender<State>>,
    /// Set if they use a [`crate::network::Network`] instead of turmoil's.
    pub(crate) interface: Option<Interface>,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    lag: Duration,
    given_up: u64,
}

impl Lines {
    /// Connections that work; they can be `late`, or stay as they are whatever is asked.
    #[must_use]
    pub fn new(late: bool) -> Self {
        Self { late, state: Arc::default(), interface: None }
    }

    /// The same through `interface`, if there is one.
    pub(crate) fn through(self, interface: Option<Interface>) -> Self {
        Self { interface, ..self }
    }

    /// What the host sends takes so much longer from now on.
    pub fn lag(&self, lag: Duration) {
        self.state.send_modify(|s| s.lag = lag);
    }

    /// The host gives up all its connections. What it sent still arrives; then the other side learns of it.
    pub fn give_up(&self) {
        self.state.send_modify(|s| s.given_up += 1);
    }

    /// A new connection.
    pub(crate) fn carry(&self, stream: TcpStream) -> tidemill_runtime::world::BoxIo {
        if !self.late {
            return Box::new(stream);
        }
        let (near, far) = duplex(BUFFER);
        tokio::spawn(carry(far, stream, self.state.subscribe()));
        Box::new(near)
    }
}

async fn carry(far: DuplexStream, stream: TcpStream, mut state: watch::Receiver<State>) {
    let (mut sent, mut answers) = split(far);
    let (mut from, mut to) = stream.into_split();
    let begun = state.borrow().given_up;
    let mut broken = state.clone();
    let back = async {
        tokio::select! {
            _end = copy(&mut from, &mut answers) => {}
            _broken = broken.wait_for(|s| s.given_up != begun) => {}
        }
        let _gone = answers.shutdown().await;
        // The way there goes on for what is under way.
        std::future::pending::<()>().await;
    };
    let there = async {
        let mut bytes = vec![0; BUFFER];
        loop {
            let read = tokio::select! {
                read = sent.read(&mut bytes) => read.unwrap_or(0),
                _broken = state.wait_for(|s| s.given_up != begun) => 0,
            };
            let lag = state.borrow().lag;
            if !lag.is_zero() {
                tokio::time::sleep(lag).await;
            }
            let Some(part) = bytes.get(..read).filter(|part| !part.is_empty()) else { return };
            if to.write_all(part).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = there => {}
        () = back => {}
    }
}
