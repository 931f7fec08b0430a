//! A client of `tidemill.v1.Messages` for the Kubernetes tests. Like an application, it has only the generated stubs, a channel
//! with default settings and one address.
//!
//! - `publish ADDRESS TOPIC` publishes each `KEY<tab>VALUE` line of its standard input.
//! - `consume ADDRESS TOPIC GROUP` prints `record<tab>PARTITION<tab>OFFSET<tab>KEY<tab>VALUE` for each record, until it is stopped.
//!
//! Both print `retry<tab>REASON` when they retry.
//!
//! It is also a small Kafka client for a secure cluster. These commands take `ADDRESS TOKEN_FILE TOPIC`:
//!
//! - `kafka-produce` writes the record `over-kafka`.
//! - `kafka-fetch` prints the first values.
//! - `kafka-load` produces until the CA has rotated.
//!
//! `idle` keeps a container running for `kubectl exec`.

mod kafka;
mod messages;

use std::io::{Write, stdout};

use anyhow::{Result, bail};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["publish", address, topic] => messages::publish_input(messages::connect(address)?, topic).await,
        ["consume", address, topic, group] => {
            messages::consume_until_stopped(messages::connect(address)?, topic, group).await
        }
        ["kafka-produce", address, token_file, topic] => {
            kafka::Connection::open(address, token_file)?.produce(topic, "over-kafka")
        }
        ["kafka-fetch", address, token_file, topic] => {
            let values = kafka::Connection::open(address, token_file)?.fetch(topic)?;
            Ok(values.iter().try_for_each(|value| writeln!(stdout(), "{value}"))?)
        }
        ["kafka-load", address, token_file, topic] => {
            kafka::produce_until_rotated(address, token_file, topic)
        }
        ["idle"] => std::future::pending().await,
        _ => bail!(
            "usage: tidemill-e2e-client publish ADDRESS TOPIC | consume ADDRESS TOPIC GROUP | idle \
             | kafka-produce|kafka-fetch|kafka-load ADDRESS TOKEN_FILE TOPIC"
        ),
    }
}
