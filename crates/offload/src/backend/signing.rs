//! Keeps the hashing of large uploads off the threads that serve requests.
//!
//! The signature of an S3 request covers a SHA-256 of its body. `object_store` computes that when the request is first polled and
//! does not yield meanwhile, so a part of 16 MiB would hold up acknowledgements for tens of milliseconds.

use futures::{FutureExt, future::BoxFuture};
use object_store::Error;
use tidemill_runtime::work;

/// A smaller body is hashed in about the time that it takes to wake another thread.
const LARGE_BYTES: usize = 64 << 10;

/// Runs a request whose body has `bytes`. If that is large, the first poll runs on a thread that may block.
pub(super) async fn send(
    bytes: usize,
    mut request: BoxFuture<'static, Result<(), Error>>,
) -> Result<(), Error> {
    if bytes < LARGE_BYTES {
        return request.await;
    }
    let started = work::blocking(move || {
        let result = request.as_mut().now_or_never();
        (result, request)
    });
    match started.await {
        Ok((Some(result), _)) => result,
        Ok((None, request)) => request.await,
        Err(error) => Err(Error::Generic { store: "upload", source: Box::new(error) }),
    }
}

#[cfg(test)]
mod tests {
    use std::thread::current;

    use super::*;

    /// Whether the first and the second poll of a request ran on the caller's thread.
    async fn polled_here(bytes: usize) -> (bool, bool) {
        let (here, (sender, receiver)) = (current().id(), tokio::sync::oneshot::channel());
        let request = async move {
            let first = current().id();
            tokio::task::yield_now().await;
            sender.send((first == here, current().id() == here)).unwrap();
            Ok::<(), Error>(())
        };
        send(bytes, request.boxed()).await.unwrap();
        receiver.await.unwrap()
    }

    #[tokio::test]
    async fn only_the_first_poll_of_a_large_request_leaves_the_runtime() {
        assert_eq!(polled_here(LARGE_BYTES - 1).await, (true, true));
        assert_eq!(polled_here(LARGE_BYTES).await, (false, true));
    }

    #[tokio::test]
    async fn a_request_that_fails_at_once_keeps_its_error() {
        let failed = futures::future::ready(Err(Error::NotSupported { source: "no".into() }));
        assert!(matches!(send(LARGE_BYTES, failed.boxed()).await, Err(Error::NotSupported { .. })));
    }
}
