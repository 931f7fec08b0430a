//! Reads a connection's `tcp_info` through `sock_diag(7)`, because `getsockopt` would need unsafe code. It needs no privilege.

use std::{
    io::{self, Read},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tidemill_runtime::defaults::CLIENT_KEEP_ALIVE;
use tokio::net::TcpStream;

use super::{INTERVAL, Packets};

// The numbers and layouts are from `linux/netlink.h`, `linux/inet_diag.h` and `linux/tcp.h`.
const AF_NETLINK: i32 = 16;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
const INET_DIAG_INFO: u16 = 2;
const TCP_ESTABLISHED: u8 = 1;
/// `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 16 + 56;
/// `nlmsghdr` and `inet_diag_msg`, after which the attributes start.
const RESPONSE_HEADER_BYTES: usize = 16 + 72;
// Offsets in `tcp_info`.
const STATE: usize = 0;
const PROBES: usize = 3;
const UNACKED: usize = 24;
const LAST_DATA_SENT_MS: usize = 44;
const LAST_ACK_RECEIVED_MS: usize = 56;

/// A TCP connection of this process.
pub(super) struct Connection {
    local: SocketAddr,
    remote: SocketAddr,
}

impl Connection {
    /// Also turns on keepalive probes, so that an idle client has something to acknowledge. One that answers pings gets none.
    pub(super) fn watch(socket: &TcpStream) -> io::Result<Self> {
        let probes = TcpKeepalive::new().with_time(CLIENT_KEEP_ALIVE + INTERVAL).with_interval(INTERVAL);
        SockRef::from(socket).set_tcp_keepalive(&probes)?;
        Ok(Self { local: socket.local_addr()?, remote: socket.peer_addr()? })
    }

    /// Does not block: the kernel queues its response while it receives the request.
    pub(super) fn packets(&self) -> io::Result<Packets> {
        let protocol = Protocol::from(NETLINK_SOCK_DIAG);
        let mut netlink = Socket::new(Domain::from(AF_NETLINK), Type::DGRAM.nonblocking(), Some(protocol))?;
        netlink.send(&self.request())?;
        let mut response = [0; 2_048];
        let length = netlink.read(&mut response)?;
        let packets = tcp_info(&response[..length]).and_then(packets);
        packets.ok_or_else(|| io::Error::other("the kernel reports no established connection"))
    }

    fn request(&self) -> Vec<u8> {
        let (family, interface) = match self.remote {
            SocketAddr::V4(_) => (AF_INET, 0),
            SocketAddr::V6(remote) => (AF_INET6, remote.scope_id()),
        };
        let (sequence_and_port, any_state, any_cookie) = ([0; 8], [0xff; 4], [0xff; 8]);
        [
            &REQUEST_BYTES.to_ne_bytes()[..],
            &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
            &NLM_F_REQUEST.to_ne_bytes(),
            &sequence_and_port,
            &[family, IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), 0],
            &any_state,
            &self.local.port().to_be_bytes(),
            &self.remote.port().to_be_bytes(),
            &padded(self.local.ip()),
            &padded(self.remote.ip()),
            &interface.to_ne_bytes(),
            &any_cookie,
        ]
        .concat()
    }
}

fn padded(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// `None` if the response is an error.
fn tcp_info(response: &[u8]) -> Option<&[u8]> {
    if u16::from_ne_bytes(field(response, 4)?) != SOCK_DIAG_BY_FAMILY {
        return None;
    }
    let mut attributes = response.get(RESPONSE_HEADER_BYTES..)?;
    loop {
        let length = usize::from(u16::from_ne_bytes(field(attributes, 0)?));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes(field(attributes, 2)?) == INET_DIAG_INFO {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

fn packets(info: &[u8]) -> Option<Packets> {
    // For a connection that is gone, the kernel describes its listener.
    if *info.get(STATE)? != TCP_ESTABLISHED {
        return None;
    }
    let number = |offset| field(info, offset).map(u32::from_ne_bytes);
    let last_ack_ms = number(LAST_ACK_RECEIVED_MS)?;
    // A client without buffer space responds to data but does not accept it, so `UNACKED` alone proves nothing.
    let is_data_unanswered = number(UNACKED)? > 0 && number(LAST_DATA_SENT_MS)? < last_ack_ms;
    Some(if is_data_unanswered || *info.get(PROBES)? > 0 {
        Packets::Unacknowledged(Duration::from_millis(last_ack_ms.into()))
    } else {
        Packets::Acknowledged
    })
}

#[cfg(test)]
mod tests {
    use socket2::SockFilter;
    use tokio::{
        net::TcpListener,
        time::{sleep, timeout},
    };

    use super::*;

    /// The broker's side of a connection, and a client that never reads.
    async fn connect() -> (TcpStream, Connection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (socket, _) = listener.accept().await.unwrap();
        socket.writable().await.unwrap();
        let connection = Connection::watch(&socket).unwrap();
        (socket, connection, client)
    }

    /// Makes the client's kernel drop every packet, like a machine that is gone.
    fn unplug(client: &TcpStream) {
        const BPF_RET: u16 = 6;
        SockRef::from(client).attach_filter(&[SockFilter::new(BPF_RET, 0, 0, 0)]).unwrap();
    }

    async fn until(connection: &Connection, is_expected: impl Fn(Packets) -> bool) {
        let waiting = async {
            while !is_expected(connection.packets().unwrap()) {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(Duration::from_mins(1), waiting).await.unwrap();
    }

    fn is_overdue(packets: Packets) -> bool {
        matches!(packets, Packets::Unacknowledged(age) if age > Duration::from_millis(500))
    }

    #[tokio::test]
    async fn data_for_a_machine_that_is_gone_stays_unacknowledged() {
        let (socket, connection, client) = connect().await;
        assert_eq!(connection.packets().unwrap(), Packets::Acknowledged);
        unplug(&client);
        socket.try_write(b"ping").unwrap();
        until(&connection, is_overdue).await;
    }

    #[tokio::test]
    async fn a_full_receive_window_counts_as_acknowledged_until_the_machine_is_gone() {
        let (socket, connection, client) = connect().await;
        let bytes = vec![0; 64 << 10];
        while socket.try_write(&bytes).is_ok() {}
        until(&connection, |packets| packets == Packets::Acknowledged).await;
        unplug(&client);
        until(&connection, is_overdue).await;
    }

    #[tokio::test]
    async fn a_listener_is_not_taken_for_its_closed_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let local = listener.local_addr().unwrap();
        let error = Connection { local, remote: local }.packets().unwrap_err();
        assert_eq!(error.to_string(), "the kernel reports no established connection");
    }
}
