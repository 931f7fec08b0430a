//! The commands that use `tidemill.v1.Messages`.

use std::io::{Write, stdout};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tidemill_proto::v1::messages_client::MessagesClient;
use tidemill_proto::v1::{CommitRequest, ConsumeRequest, PublishRequest, Record};
use tokio::io::{AsyncBufReadExt, BufReader};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

type Client = MessagesClient<Channel>;

const RETRY_DELAY: Duration = Duration::from_millis(200);
const MAX_BATCH: usize = 100;

/// Consumes until a failure that no retry can cure.
pub(crate) async fn consume_until_stopped(mut client: Client, topic: &str, group: &str) -> Result<()> {
    loop {
        let Err(error) = consume(&mut client, topic, group).await;
        retry_if_transient(error.downcast()?).await?;
    }
}

pub(crate) fn connect(address: &str) -> Result<Client> {
    Ok(MessagesClient::new(Endpoint::from_shared(format!("http://{address}"))?.connect_lazy()))
}

pub(crate) async fn publish_input(mut client: Client, topic: &str) -> Result<()> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut batch = Vec::new();
    while let Some(line) = lines.next_line().await? {
        let (key, value) = line.split_once('\t').with_context(|| format!("no tab in {line:?}"))?;
        let (key, value) = (Some(key.to_owned().into()), Some(value.to_owned().into()));
        batch.push(Record { key, value, ..Record::default() });
        if batch.len() == MAX_BATCH || lines.get_ref().buffer().is_empty() {
            publish(&mut client, topic, std::mem::take(&mut batch)).await?;
        }
    }
    Ok(())
}

/// Publishes the records, and then again those that failed, until all are durable.
async fn publish(client: &mut Client, topic: &str, mut records: Vec<Record>) -> Result<()> {
    while !records.is_empty() {
        let request =
            PublishRequest { topic: topic.to_owned(), records: records.clone(), ..Default::default() };
        let results = match client.publish(request).await {
            Ok(response) => response.into_inner().results,
            Err(status) => {
                retry_if_transient(status).await?;
                continue;
            }
        };
        ensure!(results.len() == records.len(), "{} results for {} records", results.len(), records.len());
        let mut failed = Vec::new();
        for (record, result) in records.into_iter().zip(results) {
            if let Some(error) = result.error {
                ensure!(error.retryable, "a record was rejected: {error:?}");
                failed.push(record);
            }
        }
        if !failed.is_empty() {
            retry(&format!("{} records failed", failed.len())).await?;
        }
        records = failed;
    }
    Ok(())
}

/// Prints and commits the records of one stream until it fails.
async fn consume(client: &mut Client, topic: &str, group: &str) -> Result<std::convert::Infallible> {
    let request =
        ConsumeRequest { topics: vec![topic.to_owned()], group: group.to_owned(), ..Default::default() };
    let mut stream = client.consume(request).await?.into_inner();
    while let Some(response) = stream.message().await? {
        ensure!(response.gaps.is_empty(), "records are missing: {:?}", response.gaps);
        for record in response.records {
            let (key, value) = (record.key.unwrap_or_default(), record.value.unwrap_or_default());
            let (key, value) = (str::from_utf8(&key)?, str::from_utf8(&value)?);
            writeln!(stdout(), "record\t{}\t{}\t{key}\t{value}", record.partition, record.offset)?;
        }
        client.commit(CommitRequest { token: response.token }).await?;
    }
    // tonic reports a stream that the transport cancelled as a normal end.
    Err(Status::unavailable("the stream ended").into())
}

/// Brokers return UNAVAILABLE for everything that a retry can cure. tonic reports a broken connection under several codes: with
/// the transport's error as the source, or as UNKNOWN or CANCELLED if the response just ends.
async fn retry_if_transient(status: Status) -> Result<()> {
    let transient = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled);
    if !transient && std::error::Error::source(&status).is_none() {
        return Err(status.into());
    }
    retry(&format!("{:?}: {:?}", status.code(), status.message())).await
}

async fn retry(reason: &str) -> Result<()> {
    writeln!(stdout(), "retry\t{reason}")?;
    tokio::time::sleep(RETRY_DELAY).await;
    Ok(())
}
