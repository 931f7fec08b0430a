//! Clients never mistake another topic of the same name, or another cluster at the same address, for their own.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use tidemill_client::{
    Client, ClientConfig, Consumer, ConsumerConfig, ErrorCode, Event, NotDelivered, ProducerConfig,
    SendRecord, Start, v1,
};
use tidemill_e2e::{Cluster, Options, client, read_all};
use tidemill_runtime::net;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
};

/// Longer than this is a hang.
const LIMIT: Duration = Duration::from_secs(90);

async fn start() -> Result<(Cluster, Client)> {
    let options = Options { processes: false, ..Options::default() };
    let cluster = tokio::task::spawn_blocking(|| Cluster::start(options)).await??;
    let client = client(&cluster.server()).await?;
    client.admin().create_topic("t", 1, [], false).await?;
    Ok((cluster, client))
}

async fn write(client: &Client, values: &[&str]) -> Result<()> {
    let producer = client.producer(ProducerConfig::default()).await?;
    let topic = producer.topic("t").await?;
    for value in values {
        producer.send(&topic, SendRecord::new(None, Some(value.as_bytes()))).await?.await?;
    }
    Ok(())
}

/// Polls for `count` records. Also returns the codes of the retryable failures on the way.
async fn read(consumer: &mut Consumer, count: usize) -> Result<(Vec<String>, Vec<ErrorCode>)> {
    let (mut values, mut codes) = (Vec::new(), Vec::new());
    while values.len() < count {
        let events = consumer.poll(LIMIT).await?;
        ensure!(!events.is_empty(), "only {values:?}");
        for event in events {
            match event {
                Event::Batch(batch) => {
                    values.extend(
                        batch
                            .records
                            .iter()
                            .filter_map(|r| r.value)
                            .map(|v| String::from_utf8_lossy(v).into_owned()),
                    );
                }
                Event::Failed { error, .. } if error.retryable => codes.extend(error.code),
                other => bail!("{other:?}"),
            }
        }
    }
    Ok((values, codes))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_position_in_a_deleted_topic_is_not_applied_to_its_successor() -> Result<()> {
    let (cluster, admin) = start().await?;
    write(&admin, &["old 0", "old 1"]).await?;
    let old_id = admin.admin().describe(["t"]).await?.topics.first().context("no topic")?.id;
    // It never checks its topic by itself, so only the broker can tell.
    let config = ConsumerConfig { follow_every: LIMIT * 10, ..ConsumerConfig::default() };
    let mut consumer = client(&cluster.server()).await?.consumer(config);
    consumer.assign([("t", 0, Start::Earliest)])?;
    read(&mut consumer, 2).await?;
    consumer.pause("t", 0)?;
    admin.admin().delete_topic("t").await?;
    admin.admin().create_topic("t", 1, [], false).await?;
    write(&admin, &["new 0", "new 1", "new 2"]).await?;
    consumer.resume("t", 0)?;
    let (values, codes) = read(&mut consumer, 3).await?;
    ensure!(
        values == ["new 0", "new 1", "new 2"] && codes == [ErrorCode::UnknownTopic],
        "{values:?} {codes:?}"
    );

    let channel = net::connect(&net::endpoint(&cluster.server())?.keep_alive_timeout(LIMIT)).await?;
    let mut stub = v1::producer_client::ProducerClient::new(channel);
    for (topic_id, code) in [(old_id, ErrorCode::UnknownTopic), (u64::MAX, ErrorCode::NotReady)] {
        let records = vec![v1::Record::default()];
        let request = v1::ProduceRequest { topic: "t".into(), topic_id, records, ..Default::default() };
        let status = stub.produce(request).await.err().context("it was written")?;
        ensure!(tidemill_proto::convert::code_of(&status).map(|(code, _)| code) == Some(code), "{status:?}");
    }
    ensure!(read_all(&admin, "t", LIMIT).await?[0].len() == 3, "a refused record was written");
    Ok(())
}

/// An address that leads wherever the sender says. As with a changed DNS answer, only new connections go to the new target; the
/// connections to `own` are closed whenever it changes.
async fn movable_address(own: SocketAddr) -> Result<(SocketAddr, watch::Sender<SocketAddr>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, (point, target)) = (listener.local_addr()?, watch::channel(own));
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let mut target = target.clone();
            tokio::spawn(async move {
                let to = *target.borrow_and_update();
                let mut far = TcpStream::connect(to).await?;
                tokio::select! {
                    copied = tokio::io::copy_bidirectional(&mut near, &mut far) => copied.map(drop),
                    _ = target.changed(), if to == own => Ok(()),
                }
            });
        }
    });
    Ok((address, point))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_address_is_retried_and_never_used() -> Result<()> {
    let ((own, own_client), (other, other_client)) = (start().await?, start().await?);
    write(&other_client, &["foreign 0", "foreign 1", "foreign 2"]).await?;
    let (address, point) = movable_address(own.address()).await?;
    let connect_to = vec![(own.address().to_string(), address.to_string())];
    let client = Client::connect(ClientConfig { connect_to, ..ClientConfig::new([own.server()]) }).await?;
    let config = ProducerConfig { delivery_timeout: Duration::from_secs(2), ..ProducerConfig::default() };
    let producer = client.producer(config).await?;
    let topic = producer.topic("t").await?;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign([("t", 0, Start::Offset(0))])?;

    let bookie = SocketAddr::new(own.address().ip(), own.port("bookie-0")?);
    for wrong in [other.address(), bookie] {
        point.send(wrong)?;
        // Once a request fails, the connection to the right broker is gone.
        while tokio::time::timeout(Duration::from_secs(2), client.admin().describe(["t"]))
            .await
            .is_ok_and(|d| d.is_ok())
        {}
        let delivery = producer.send(&topic, SendRecord::new(None, Some(b"lost"))).await?;
        let error = delivery.await.err().context("it was acknowledged")?;
        ensure!(error.kind == NotDelivered::NotWritten, "{error}");
    }
    point.send(own.address())?;
    write(&client, &["own"]).await?;
    let (values, _) = read(&mut consumer, 1).await?;
    ensure!(values == ["own"], "{values:?}");
    ensure!(read_all(&own_client, "t", LIMIT).await?[0].len() == 1);
    ensure!(read_all(&other_client, "t", LIMIT).await?[0].len() == 3, "it wrote to the other cluster");
    Ok(())
}
