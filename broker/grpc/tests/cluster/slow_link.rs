//! The Rust client behind a link of 1 Mbit/s.

use std::time::Duration;

use tidemill_client::{Client, ClientConfig, ConsumerConfig, Event, Start};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{MissedTickBehavior, interval, timeout},
};

use crate::harness::Cluster;

/// Forwards connections to `target`, and passes at most 2 500 bytes of each response every 20 ms.
async fn throttle(listener: TcpListener, target: String) {
    loop {
        let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
        let (mut from_broker, mut to_broker) = TcpStream::connect(&target).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_broker).await });
        tokio::spawn(async move {
            let (mut buffer, mut pace) = ([0; 2_500], interval(Duration::from_millis(20)));
            pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while let Ok(n @ 1..) = from_broker.read(&mut buffer).await {
                pace.tick().await;
                if to_client.write_all(&buffer[..n]).await.is_err() {
                    break;
                }
            }
        });
    }
}

/// The batch needs 8 s on the link, which is longer than both the keepalive and the timeout of a call.
#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_receives_a_full_batch_over_a_slow_link() {
    let c = Cluster::start(3).await;
    let b = c.broker("a").await;
    b.create("t", 1, &[]).await;
    b.produce("t", 0, &["x".repeat(1_000_000)]).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let connect_to = vec![(b.address.clone(), listener.local_addr().unwrap().to_string())];
    let link = tokio::spawn(throttle(listener, b.address.clone()));

    let client =
        Client::connect(ClientConfig { connect_to, ..ClientConfig::new([&b.address]) }).await.unwrap();
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign([("t", 0, Start::Offset(0))]).unwrap();
    let first_batch = async {
        loop {
            for event in consumer.poll(Duration::from_secs(1)).await.unwrap() {
                if let Event::Batch(batch) = event {
                    return batch;
                }
            }
        }
    };
    let batch = timeout(Duration::from_secs(100), first_batch).await.expect("the consumer made no progress");
    assert_eq!(batch.records.into_iter().next().unwrap().value.unwrap().len(), 1_000_000);
    drop((consumer, client));
    link.abort();
    b.stop().await;
    c.stop().await;
}
