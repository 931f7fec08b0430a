//! The topic `orders` of a secure cluster, over plain gRPC calls.

use anyhow::{Result, ensure};
use tidemill_e2e::security::{SecureCluster, with_token};
use tidemill_proto::v1::{self, admin_client::AdminClient, messages_client::MessagesClient};

const TOPIC: &str = "orders";

/// Creates it with one partition, unlimited retention and the record `first`.
pub(crate) async fn create(secure: &SecureCluster) -> Result<()> {
    let channel = secure.channel().await?;
    let config = [("retention.ms".to_owned(), "-1".to_owned())].into();
    let topic =
        v1::CreateTopicRequest { name: TOPIC.to_owned(), partitions: 1, config, ..Default::default() };
    AdminClient::new(channel.clone()).create_topic(with_token(&secure.admin, topic)?).await?;
    let published =
        MessagesClient::new(channel).publish(with_token(&secure.admin, publish("first"))?).await?;
    ensure!(published.get_ref().failed == 0, "{published:?}");
    Ok(())
}

pub(crate) fn publish(value: &'static str) -> v1::PublishRequest {
    let records = vec![v1::Record { value: Some(value.into()), ..Default::default() }];
    v1::PublishRequest { topic: TOPIC.to_owned(), records, ..Default::default() }
}

/// Reads it from the start, without a group.
pub(crate) fn consume() -> v1::ConsumeRequest {
    let offsets = vec![v1::PartitionOffset { topic: TOPIC.to_owned(), partition: 0, offset: 0 }];
    v1::ConsumeRequest { topics: vec![TOPIC.to_owned()], offsets, ..Default::default() }
}

/// Checks that `token` can read the record `first`.
pub(crate) async fn read_first(secure: &SecureCluster, token: &str) -> Result<()> {
    let mut messages = MessagesClient::new(secure.channel().await?);
    let read = async {
        let mut stream = messages.consume(with_token(token, consume())?).await?.into_inner();
        while let Some(response) = stream.message().await? {
            if let Some(record) = response.records.into_iter().next() {
                return Ok(record.value);
            }
        }
        anyhow::Ok(None)
    };
    let value = tokio::time::timeout(std::time::Duration::from_secs(120), read).await??;
    ensure!(value.as_deref() == Some(b"first"), "{value:?}");
    Ok(())
}
