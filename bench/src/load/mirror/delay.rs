//! A TCP proxy on loopback that delays every byte. It limits no bandwidth and loses nothing.

use std::{io, net::Ipv4Addr, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until},
};

const CHUNK_BYTES: usize = 64 << 10;
/// In each direction of a connection.
const CHUNKS_IN_FLIGHT: usize = 1_024;

/// Forwards to `port` until `tasks` is dropped, with this delay in each direction. Returns its own port.
pub(super) async fn start(port: u16, delay: Duration, tasks: &mut JoinSet<()>) -> io::Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let own = listener.local_addr()?.port();
    tasks.spawn(async move {
        // A connection that fails is closed, and the mirror reports that.
        let mut connections = JoinSet::new();
        while let Ok((near, _)) = listener.accept().await {
            connections.spawn(connect(near, port, delay));
        }
    });
    Ok(own)
}

async fn connect(mut near: TcpStream, port: u16, delay: Duration) -> io::Result<()> {
    let mut far = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((requests, back), (responses, forth)) = (near.split(), far.split());
    tokio::try_join!(carry(requests, forth, delay), carry(responses, back, delay)).map(drop)
}

async fn carry(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, delay: Duration) -> io::Result<()> {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Vec<u8>)>(CHUNKS_IN_FLIGHT);
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let length = from.read(&mut buffer).await?;
            if length == 0 || sender.send((Instant::now() + delay, buffer[..length].to_vec())).await.is_err()
            {
                return io::Result::Ok(());
            }
        }
    };
    let write = async move {
        while let Some((due, chunk)) = chunks.recv().await {
            sleep_until(due).await;
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}
