//! The machine that the roles see: turmoil's network, and disks that take their time.

use std::{collections::HashMap, io, net::SocketAddr, sync::Arc, time::Duration};

use futures::StreamExt;
use parking_lot::Mutex;
use tidemill_runtime::world::{Answer, Bound, BoxIo, World};
use turmoil::net::{TcpListener, TcpStream};

use crate::{lines::Lines, network::Interface};

/// What hosts have of their own besides disk and clock, by the runtime of the host. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Machines(Arc<Mutex<HashMap<tokio::runtime::Id, (Delay, Lines)>>>);

/// How long operations of one disk take.
#[derive(Clone, Debug, Default)]
pub struct Delay(Arc<Mutex<Pace>>);

#[derive(Debug, Default)]
struct Pace {
    rng: u64,
    usual_us: u64,
    extra: Duration,
    /// The simulated times until which syncs and reads hang.
    syncs_hang_until: Duration,
    reads_hang_until: Duration,
}

impl Delay {
    /// A disk of this seed whose operations take up to `usual`.
    #[must_use]
    pub fn new(seed: u64, usual: Duration) -> Self {
        let usual_us = u64::try_from(usual.as_micros()).unwrap_or(0);
        Self(Arc::new(Mutex::new(Pace { rng: seed | 1, usual_us, ..Pace::default() })))
    }

    /// Every operation takes so much longer.
    pub fn slow(&self, extra: Duration) {
        self.0.lock().extra = extra;
    }

    /// No sync that begins from now on returns before `time` has passed.
    pub fn hang_syncs(&self, time: Duration) {
        self.0.lock().syncs_hang_until = crate::now() + time;
    }

    /// The same for a bookie's reads.
    pub fn hang_reads(&self, time: Duration) {
        self.0.lock().reads_hang_until = crate::now() + time;
    }

    fn next_read(&self) -> Duration {
        self.0.lock().reads_hang_until.saturating_sub(crate::now())
    }

    fn next(&self) -> Duration {
        let mut p = self.0.lock();
        // xorshift64.
        p.rng ^= p.rng << 13;
        p.rng ^= p.rng >> 7;
        p.rng ^= p.rng << 17;
        let usual = p.rng % (p.usual_us + 1);
        Duration::from_micros(usual) + p.extra + p.syncs_hang_until.saturating_sub(crate::now())
    }
}

impl Machines {
    /// The host that runs now has a disk of this speed and these connections.
    pub fn mine(&self, delay: Delay, lines: Lines) {
        self.0.lock().insert(tokio::runtime::Handle::current().id(), (delay, lines));
    }

    fn of_this_host<T>(&self, get: impl FnOnce(&(Delay, Lines)) -> T) -> Option<T> {
        let id = tokio::runtime::Handle::try_current().ok()?.id();
        self.0.lock().get(&id).map(get)
    }
}

/// The simulated machine.
#[derive(Debug)]
pub struct Simulated {
    /// All machines.
    pub machines: Machines,
}

impl Simulated {
    fn interface(&self) -> Option<Interface> {
        self.machines.of_this_host(|(_, lines)| lines.interface.clone()).flatten()
    }
}

impl World for Simulated {
    fn bind(&self, addr: SocketAddr) -> Answer<Bound> {
        if let Some(interface) = self.interface() {
            return Box::pin(std::future::ready(Ok(interface.bind(addr))));
        }
        Box::pin(async move {
            let listener = TcpListener::bind(addr).await?;
            let addr = listener.local_addr()?;
            let incoming = futures::stream::unfold(listener, async |listener| {
                let io = listener.accept().await.map(|(stream, _)| Box::new(stream) as BoxIo);
                Some((io, listener))
            });
            Ok(Bound { addr, incoming: incoming.boxed() })
        })
    }

    fn connect(&self, host: String, port: u16) -> Answer<BoxIo> {
        if let Some(interface) = self.interface() {
            return interface.connect(&host, port);
        }
        let lines = self.machines.of_this_host(|(_, lines)| lines.clone());
        Box::pin(async move {
            // A host that never was, or a name that nobody has, is refused; turmoil itself would panic.
            let stream = TcpStream::connect((host, port)).await.map_err(io::Error::other)?;
            Ok(match lines {
                Some(lines) => lines.carry(stream),
                None => Box::new(stream),
            })
        })
    }

    fn disk_delay(&self) -> Duration {
        self.machines.of_this_host(|(delay, _)| delay.next()).unwrap_or_default()
    }

    fn read_delay(&self) -> Duration {
        self.machines.of_this_host(|(delay, _)| delay.next_read()).unwrap_or_default()
    }
}
