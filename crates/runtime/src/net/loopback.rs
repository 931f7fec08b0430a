//! Connections that never leave the machine are not paced (docs/data-path.md).
//!
//! Where BBR is the system's choice, the kernel spreads each large write over time with a timer, to spare a bottleneck that loopback
//! does not have. On every other address the system's choice stays.

use std::{io, net::SocketAddr, os::fd::AsFd};

use tokio::net::{TcpSocket, TcpStream};

/// Does not pace, and Linux always has it and allows it to everybody (`tcp(7)`, `tcp_allowed_congestion_control`).
#[cfg(target_os = "linux")]
const UNPACED: &[u8] = b"reno";

/// Ends pacing for a socket that listens at `addr` or will connect to it, if that is on loopback. Not
/// for a connected one: BBR has asked for pacing by then.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux paces"))]
pub fn unpace(socket: &impl AsFd, addr: SocketAddr) {
    #[cfg(target_os = "linux")]
    if addr.ip().is_loopback()
        && let Err(error) = socket2::SockRef::from(socket).set_tcp_congestion(UNPACED)
    {
        tracing::debug!(%error, "cannot set TCP_CONGESTION; loopback connections may be slower");
    }
}

/// The address of a host that is written as one of loopback. Names are not looked up.
pub(super) fn address(host: &str, port: u16) -> Option<SocketAddr> {
    format!("{host}:{port}").parse().ok().filter(|a: &SocketAddr| a.ip().is_loopback())
}

/// Connects, with `TCP_NODELAY`.
pub(super) async fn connect(addr: SocketAddr) -> io::Result<TcpStream> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    unpace(&socket, addr);
    socket.set_nodelay(true)?;
    socket.connect(addr).await
}

#[cfg(test)]
#[cfg(all(target_os = "linux", feature = "server"))]
mod tests {
    use futures::StreamExt;
    use socket2::SockRef;

    use super::*;
    use crate::net::{Socket, bind};

    fn control(socket: &impl AsFd) -> Vec<u8> {
        let mut name = SockRef::from(socket).tcp_congestion().unwrap();
        name.retain(|b| *b != 0);
        name
    }

    /// Both ends of a connection over loopback to who listens at `at`.
    async fn ends(at: &str) -> (TcpStream, TcpStream) {
        let listener = bind("test", at.parse().unwrap()).await.unwrap();
        let ours = connect(address("127.0.0.1", listener.local_addr().port()).unwrap()).await.unwrap();
        let Some(Ok(Socket::Kernel(theirs))) = listener.incoming().next().await else {
            panic!("not accepted")
        };
        (ours, theirs)
    }

    #[tokio::test]
    async fn both_ends_on_loopback_are_unpaced() {
        let (ours, theirs) = ends("127.0.0.1:0").await;
        assert_eq!([control(&ours), control(&theirs)], [UNPACED, UNPACED]);
        assert!(ours.nodelay().unwrap());
    }

    #[tokio::test]
    async fn a_listener_for_other_machines_keeps_the_systems_choice() {
        let (_ours, theirs) = ends("0.0.0.0:0").await;
        assert_eq!(control(&theirs), control(&TcpSocket::new_v4().unwrap()));
    }

    #[test]
    fn only_written_addresses_of_loopback_count() {
        let hosts = ["127.0.0.1", "127.8.0.3", "[::1]", "10.0.0.1", "0.0.0.0", "[fd00::1]", "localhost"];
        assert_eq!(hosts.map(|h| address(h, 1).is_some()), [true, true, true, false, false, false, false]);
    }
}
