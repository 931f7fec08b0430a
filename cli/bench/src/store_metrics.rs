//! What the brokers' metrics say about their use of the bucket.

use std::{path::Path, time::Duration};

use tidemill_cli_common::error::CliError;
use tidemill_client::ErrorCode;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// Requests of all brokers since they started, and the fullest of their caches.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct StoreMetrics {
    pub(super) puts: f64,
    pub(super) gets: f64,
    pub(super) cache_bytes: f64,
}

impl StoreMetrics {
    /// Scrapes each HTTP address.
    pub(super) async fn scrape(addresses: &[String], token_file: Option<&Path>) -> Result<Self, CliError> {
        let unusable = |why: String| CliError::usage("--metrics-token-file", why);
        let bytes = token_file.map(std::fs::read).transpose().map_err(|e| unusable(e.to_string()))?;
        let tokens =
            tidemill_types::text::decode(&bytes.unwrap_or_default()).map_err(|e| unusable(e.to_string()))?;
        let token = tokens.split_whitespace().next();
        let header = token.map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default();
        let mut all = Self::default();
        for address in addresses {
            let failed = |why: String| {
                CliError::new(format!("--metrics {address}"), why, ErrorCode::InvalidArgument)
                    .help("give the --http address of each broker")
            };
            let text = tokio::time::timeout(TIMEOUT, get(address, &header)).await;
            let text = text.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))?;
            if text.split(' ').nth(1) == Some("401") {
                let why = "it requires a token that was not given".to_owned();
                return Err(failed(why).help("give the brokers' token with --metrics-token-file"));
            }
            if !all.add(&text) {
                return Err(failed("it has no metrics of a bucket".to_owned()));
            }
        }
        Ok(all)
    }

    /// Returns false if the text has none of the series.
    fn add(&mut self, text: &str) -> bool {
        let mut found = false;
        for line in text.lines().filter_map(|line| line.strip_prefix("tidemill_broker_store_")) {
            let Some(value) = line.rsplit_once(' ').and_then(|(_, value)| value.parse::<f64>().ok()) else {
                continue;
            };
            let counts = |operation| line.starts_with("requests_total") && line.contains(operation);
            if counts("operation=\"put\"") {
                self.puts += value;
            } else if counts("operation=\"get\"") {
                self.gets += value;
            } else if line.starts_with("cache_bytes") {
                self.cache_bytes = self.cache_bytes.max(value);
            }
            found = true;
        }
        found
    }
}

async fn get(address: &str, header: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(format!("GET /metrics HTTP/1.0\r\nhost: {address}\r\n{header}\r\n").as_bytes()).await?;
    let mut text = String::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut text).await?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_summed_and_the_fullest_cache_counts() {
        let text = "tidemill_broker_store_requests_total{member=\"a\",operation=\"put\"} 3\n\
                    tidemill_broker_store_errors_total{operation=\"put\"} 100\n\
                    tidemill_broker_store_requests_total{operation=\"get\"} 5\n\
                    tidemill_broker_store_cache_bytes 7\n";
        let mut metrics = StoreMetrics::default();
        assert!(metrics.add(text) && metrics.add(text) && !metrics.add("other 1\n"));
        assert_eq!(metrics, StoreMetrics { puts: 6.0, gets: 10.0, cache_bytes: 7.0 });
    }
}
