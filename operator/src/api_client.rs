//! The client of the Kubernetes API server.

use std::time::Duration;

use kube::{Client, Config, client::ClientBuilder};
use tower::{
    BoxError,
    util::{MapFutureLayer, MapResponseLayer},
};

/// How long a request waits for the start of its response: slightly longer than the API server's own default limit of 60 s.
/// A watch is not affected, because its response starts at once.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(70);

/// A client whose requests fail, instead of blocking a reconcile for ever, when the server stops responding.
pub(crate) fn new(config: Config) -> kube::Result<Client> {
    let builder = ClientBuilder::try_from(config)?.with_layer(&MapResponseLayer::new(note_date));
    Ok(builder.with_layer(&MapFutureLayer::new(with_timeout)).build())
}

fn note_date<B>(response: http::Response<B>) -> http::Response<B> {
    if let Some(date) = response.headers().get(http::header::DATE) {
        crate::clock::note_date(date.as_bytes());
    }
    response
}

async fn with_timeout<T>(response: impl Future<Output = Result<T, BoxError>>) -> Result<T, BoxError> {
    match tokio::time::timeout(RESPONSE_TIMEOUT, response).await {
        Ok(result) => result,
        Err(_) => Err(format!("the API server did not respond within {RESPONSE_TIMEOUT:?}").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_to_a_silent_server_times_out() {
        // Another test may have installed it already.
        drop(rustls::crypto::aws_lc_rs::default_provider().install_default());
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", server.local_addr().unwrap());
        let client = new(Config::new(url.parse().unwrap())).unwrap();
        let request = tokio::spawn(async move { client.apiserver_version().await });
        let (connection, _) = server.accept().await.unwrap();
        connection.readable().await.unwrap();
        tokio::time::pause();
        let error = request.await.unwrap().unwrap_err();
        assert!(error.to_string().contains("did not respond within 70s"), "{error}");
    }
}
