//! Produces one record and consumes it in a group. `docs/client.md` quotes this program.
//!
//! ```text
//! cargo run -p tidemill-client --example quickstart -- 127.0.0.1:7450
//! ```

#![expect(clippy::print_stdout, reason = "the example prints its results")]

use std::{env, error::Error, time::Duration};

use tidemill_client::{
    Client, ClientConfig, Event, GroupConsumerConfig, GroupEvent, ProducerConfig, SendRecord,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let server = env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7450".to_owned());
    let client = Client::connect(ClientConfig::new([server])).await?;
    client.admin().ensure_topic("quickstart", 8, []).await?;
    produce(&client).await?;
    consume(&client).await
}

async fn produce(client: &Client) -> Result<(), Box<dyn Error>> {
    let producer = client.producer(ProducerConfig::default()).await?;
    let topic = producer.topic("quickstart").await?;
    // `send` queues the record. The delivery resolves when the record is durable or has failed.
    let delivery = producer.send(&topic, SendRecord::new(Some(b"customer-1"), Some(b"order 1"))).await?;
    println!("written to partition {}", delivery.await?.partition);
    producer.close().await;
    Ok(())
}

async fn consume(client: &Client) -> Result<(), Box<dyn Error>> {
    let mut consumer = client.group_consumer(GroupConsumerConfig::new("billing", ["quickstart"])).await?;
    let mut count = 0;
    while count == 0 {
        for event in consumer.poll(Duration::from_secs(1)).await? {
            match event {
                GroupEvent::Read(Event::Batch(batch)) => {
                    for record in batch.records {
                        let key = String::from_utf8(record.key.unwrap_or_default().into())?;
                        let value = String::from_utf8(record.value.unwrap_or_default().into())?;
                        println!("{key}: {value}");
                        count += 1;
                    }
                }
                // Gaps, read errors and rebalances.
                other => println!("{other:?}"),
            }
        }
    }
    // Commits what was polled and leaves the group.
    consumer.close().await?;
    Ok(())
}
