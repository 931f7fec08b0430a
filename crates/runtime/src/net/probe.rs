//! Whether anybody listens at an address.

use std::{io, time::Duration};

use tokio::net::{TcpStream, lookup_host};

use crate::world;

/// Whether a machine answers for this address and says that nobody listens there. That is how the end of a process looks from outside;
/// one that is frozen or overloaded still listens, and everything else (silence within `patience`, an unknown name, no route) is no
/// answer, so it is `false`.
pub async fn is_refused(host: &str, port: u16, patience: Duration) -> bool {
    let asked = async {
        if let Some(world) = world::current() {
            let answer = world.connect(host.to_owned(), port);
            drop(world);
            return answer.await.map(drop).is_err_and(|e| refused(&e));
        }
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let Ok(addresses) = lookup_host((host, port)).await else { return false };
        let mut any = false;
        for address in addresses {
            match TcpStream::connect(address).await {
                Err(e) if refused(&e) => any = true,
                _ => return false,
            }
        }
        any
    };
    tokio::time::timeout(patience, asked).await.unwrap_or(false)
}

fn refused(e: &io::Error) -> bool {
    e.kind() == io::ErrorKind::ConnectionRefused
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::bind;

    #[tokio::test]
    async fn a_closed_port_is_refused_and_a_busy_one_is_not() {
        let patience = Duration::from_secs(10);
        let listener = bind("test", "127.0.0.1:0".parse().unwrap()).await.unwrap();
        let port = listener.local_addr().port();
        // Nobody accepts: the process is there all the same.
        assert!(!is_refused("127.0.0.1", port, patience).await);
        drop(listener);
        assert!(is_refused("127.0.0.1", port, patience).await);
        assert!(!is_refused("no-such-host.invalid", port, patience).await);
    }
}
