//! A worker of the transfer test: `tidemill-e2e-transfer SERVER TRANSACTIONAL_ID`.
//!
//! It turns each order `NUMBER PAYER PAYEE CENTS` into a debit and a credit `NUMBER CENTS`. It prints a line for each commit and
//! abort, and exits with code 4 when it is fenced.

use std::{
    io::{Write, stdout},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Result, bail};
use tidemill_client::{
    Client, ClientConfig, Event, GroupConsumerConfig, PipelineEvent, SendRecord, TransactionConfig,
    TransactionError,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [server, id] = &args[..] else { bail!("usage: tidemill-e2e-transfer SERVER TRANSACTIONAL_ID") };
    let config = ClientConfig { timeout: Duration::from_secs(120), ..ClientConfig::new([server]) };
    let client = Client::connect(config).await?;
    // Short timeouts, so that a frozen broker or worker holds the others up only briefly.
    let session_timeout = Some(Duration::from_secs(4));
    let group = GroupConsumerConfig { session_timeout, ..GroupConsumerConfig::new("transfers", ["orders"]) };
    let mut config = TransactionConfig::new(id);
    config.timeout = Duration::from_secs(6);
    config.producer.request_timeout = Duration::from_secs(3);
    let mut pipeline = client.pipeline(group, config).await?;
    let (debits, credits) = (pipeline.topic("debits").await?, pipeline.topic("credits").await?);
    loop {
        let events = match pipeline.poll(Duration::from_secs(1)).await {
            Ok(events) => events,
            Err(TransactionError::Fenced(_)) => return Ok(ExitCode::from(4)),
            Err(e) if e.cause().retryable => continue,
            Err(e) => return Err(e.into()),
        };
        for event in events {
            match event {
                PipelineEvent::Committed => writeln!(stdout(), "committed")?,
                PipelineEvent::Aborted(cause) => writeln!(stdout(), "aborted: {cause}")?,
                PipelineEvent::Read(Event::Failed { error, .. }) if error.retryable => {}
                PipelineEvent::Read(Event::Batch(batch)) => {
                    for order in batch.records.iter() {
                        let fields: Vec<_> =
                            str::from_utf8(order.value.unwrap_or_default())?.split(' ').collect();
                        let [number, payer, payee, cents] = fields[..] else {
                            bail!("invalid order {fields:?}")
                        };
                        let value = format!("{number} {cents}");
                        for (topic, account) in [(&debits, payer), (&credits, payee)] {
                            pipeline
                                .send(
                                    topic,
                                    SendRecord::new(Some(account.as_bytes()), Some(value.as_bytes())),
                                )
                                .await?;
                        }
                    }
                }
                other => bail!("unexpected event: {other:?}"),
            }
        }
    }
}
