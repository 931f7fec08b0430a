//! Tells a client whose program is blocked from one whose machine is gone.
//!
//! Neither answers a ping. HTTP/2 waits minutes for that answer, because a handler may block its runtime for so long. The kernel of a
//! blocked program still acknowledges packets, so a silent connection is closed much sooner unless it does.

#[cfg(target_os = "linux")]
mod kernel;

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_runtime::defaults::{CLIENT_KEEP_ALIVE, CLIENT_PING_TIMEOUT};
use tokio::{
    net::TcpStream,
    time::{Instant, sleep_until},
};

/// A client is dropped after this long without a byte or an acknowledgement.
const SILENCE_LIMIT: Duration = CLIENT_KEEP_ALIVE.saturating_mul(2);
/// A client whose kernel acknowledges is dropped after this long without a byte. HTTP/2's own timeout is not enough, because it
/// waits to send its last frame, for which a full receive window has no room.
const BLOCKED_LIMIT: Duration = CLIENT_KEEP_ALIVE.saturating_add(CLIENT_PING_TIMEOUT);
/// The time between two queries of the kernel, and between two keepalive probes.
const INTERVAL: Duration = Duration::from_secs(5);

/// What the kernel knows about the packets that it has sent to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(any(test, target_os = "linux")), expect(dead_code, reason = "only Linux reports it"))]
enum Packets {
    /// The latest one was acknowledged. With a full receive window, that can be two minutes ago.
    Acknowledged,
    /// The latest one was not, and the last acknowledgement is this old.
    Unacknowledged(Duration),
}

/// When a connection last received bytes. Clones share the time.
#[derive(Clone, Debug)]
pub(crate) struct LastRead(Arc<Mutex<Instant>>);

impl LastRead {
    pub(crate) fn now() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub(crate) fn update(&self) {
        *self.0.lock() = Instant::now();
    }

    fn get(&self) -> Instant {
        *self.0.lock()
    }
}

/// Resolves when the client is silent, and its machine is not known to respond or the ping has timed out. A simulated connection has no `socket`.
pub(crate) fn client_gone(
    socket: Option<&TcpStream>,
    last_read: LastRead,
) -> impl Future<Output = ()> + use<> {
    #[cfg(target_os = "linux")]
    let connection = socket.and_then(|socket| {
        let connection = kernel::Connection::watch(socket);
        connection.inspect_err(|error| tracing::debug!(%error, "cannot probe a connection")).ok()
    });
    #[cfg(not(target_os = "linux"))]
    let _unsupported = socket;
    watch(last_read, move || {
        #[cfg(target_os = "linux")]
        if let Some(connection) = &connection {
            return connection.packets();
        }
        Err(io::ErrorKind::Unsupported.into())
    })
}

async fn watch(last_read: LastRead, mut packets: impl FnMut() -> io::Result<Packets>) {
    let (mut next_query, mut is_suspect) = (Instant::now(), false);
    loop {
        let read_at = last_read.get();
        sleep_until(next_query.max(read_at + SILENCE_LIMIT.saturating_sub(INTERVAL))).await;
        if last_read.get() != read_at {
            is_suspect = false;
            continue;
        }
        let packets = packets();
        let is_overdue = match packets {
            Ok(Packets::Acknowledged) => false,
            Ok(Packets::Unacknowledged(age)) => age + 2 * INTERVAL >= SILENCE_LIMIT,
            Err(_) => true,
        };
        // One query is not enough, because it can fall between a probe and its acknowledgement.
        if (is_overdue && is_suspect) || read_at.elapsed() >= BLOCKED_LIMIT {
            return tracing::debug!(?packets, "closing a connection whose client does not respond");
        }
        (next_query, is_suspect) = (Instant::now() + INTERVAL, is_overdue);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// The second at which a silent client is dropped, if the kernel reports `packets` at each second.
    async fn dropped_at(packets: impl Fn(u64) -> Packets) -> u64 {
        let start = Instant::now();
        watch(LastRead::now(), || Ok(packets(start.elapsed().as_secs()))).await;
        start.elapsed().as_secs()
    }

    fn unacknowledged(seconds: u64) -> Packets {
        Packets::Unacknowledged(Duration::from_secs(seconds))
    }

    #[tokio::test(start_paused = true)]
    async fn a_machine_is_dropped_within_forty_seconds_of_its_last_acknowledgement() {
        assert_eq!(dropped_at(unacknowledged).await, 40);
        let dies_later = |now: u64| now.checked_sub(101).map_or(Packets::Acknowledged, unacknowledged);
        assert_eq!(dropped_at(dies_later).await, 140);
    }

    #[tokio::test(start_paused = true)]
    async fn a_machine_that_acknowledges_stays_until_the_ping_times_out() {
        assert_eq!(dropped_at(|_| unacknowledged(1)).await, 320);
        let rare_probes = |now| if now % 120 == 0 { unacknowledged(120) } else { Packets::Acknowledged };
        assert_eq!(dropped_at(rare_probes).await, 320);
    }

    #[tokio::test(start_paused = true)]
    async fn without_the_kernel_a_client_is_dropped_forty_seconds_after_its_last_byte() {
        let (last_read, start) = (LastRead::now(), Instant::now());
        let reading = async {
            for pause in [20, 39, 39] {
                sleep(Duration::from_secs(pause)).await;
                last_read.update();
            }
        };
        tokio::join!(client_gone(None, last_read.clone()), reading);
        assert_eq!(start.elapsed().as_secs(), 98 + 40);
    }
}
