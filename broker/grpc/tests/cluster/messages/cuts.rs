//! Brokers that reach only a part of the cluster.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;
use tidemill_broker::BrokerConfig;
use tidemill_proto::v1;
use tidemill_types::{ClusterId, ErrorCode};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{AbortHandle, JoinSet},
};
use tonic::Request;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::{PARTITIONS, TOPIC, alone, consume, numbered, publish, stub, to_topic};
use crate::harness::{Broker, Cluster, code, eventually, within};

/// A TCP proxy that can refuse new connections and break those that it has.
struct Link {
    address: String,
    target: Arc<Mutex<String>>,
    is_open: Arc<AtomicBool>,
    connections: Arc<Mutex<JoinSet<()>>>,
    task: AbortHandle,
}

impl Link {
    async fn to(target: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let target = Arc::new(Mutex::new(target.to_owned()));
        let (is_open, connections) = (Arc::new(AtomicBool::new(true)), Arc::new(Mutex::new(JoinSet::new())));
        let (to, accepts, open) = (target.clone(), is_open.clone(), connections.clone());
        let task = tokio::spawn(async move {
            loop {
                let (mut client, _) = listener.accept().await.unwrap();
                let (to, mut open) = (to.lock().clone(), open.lock());
                if accepts.load(Ordering::SeqCst) {
                    open.spawn(async move {
                        if let Ok(mut server) = TcpStream::connect(to).await {
                            drop(tokio::io::copy_bidirectional(&mut client, &mut server).await);
                        }
                    });
                }
            }
        });
        Self { address, target, is_open, connections, task: task.abort_handle() }
    }

    fn accept(&self, is_open: bool) {
        self.is_open.store(is_open, Ordering::SeqCst);
    }

    fn cut(&self) {
        self.accept(false);
        self.connections.lock().abort_all();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A broker that others reach through a link.
async fn behind_link(cluster: &Cluster, name: &str) -> (Broker, Link) {
    let link = Link::to("").await;
    let config = BrokerConfig { advertise: Some(link.address.clone()), ..cluster.config(name) };
    let broker = cluster.start_broker(config).await;
    link.target.lock().clone_from(&broker.address);
    within("a broker", broker.sup.health().ready()).await;
    (broker, link)
}

async fn has_problem(broker: &Broker, reason: &str, text: &str) {
    eventually(reason, async || {
        let health = broker.admin().describe_health(v1::DescribeHealthRequest {}).await.ok()?;
        health.get_ref().problems.iter().any(|p| p.reason == reason && p.message.contains(text)).then_some(())
    })
    .await;
}

async fn refuses_to_name_owners(broker: &Broker) {
    eventually("a refusal", async || {
        let status = broker.metadata().describe(v1::DescribeRequest::default()).await.err()?;
        (tidemill_proto::convert::code_of(&status)?.0 == ErrorCode::NotReady).then_some(())
    })
    .await;
    eventually("readiness", async || {
        broker.sup.health().waiting().iter().any(|(key, _)| key.ends_with("/network")).then_some(())
    })
    .await;
}

async fn publishes_everywhere(broker: &Broker) {
    eventually("writes to all partitions", async || {
        let response = stub(broker).publish(to_topic(TOPIC, numbered(0..50))).await.ok()?;
        (response.get_ref().failed == 0).then_some(())
    })
    .await;
}

fn relayed_to(address: &str) -> Request<HealthCheckRequest> {
    let mut request = Request::new(HealthCheckRequest::default());
    request.metadata_mut().insert("tidemill-asked", "1".parse().unwrap());
    request.metadata_mut().insert("tidemill-relay-to", address.parse().unwrap());
    request
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_cut_off_from_the_quorum_sends_its_clients_away_until_it_is_back() {
    let cluster = Cluster::uninitialised(3).await;
    // The quorum knows only the link's address, so the broker cannot learn another way.
    let link = Link::to(&cluster.meta_addr).await;
    let id = ClusterId(uuid::Uuid::new_v4());
    cluster.client.initialize(id, std::slice::from_ref(&link.address)).await.unwrap();
    within("bookies", cluster.sup.health().ready()).await;
    let healthy = cluster.broker("healthy").await;
    let cut = cluster
        .start_broker(BrokerConfig { meta: vec![link.address.clone()], ..cluster.config("cut") })
        .await;
    within("a broker", cut.sup.health().ready()).await;
    healthy.create(TOPIC, PARTITIONS, &[]).await;
    let is_shared = |owners: &[String]| owners.contains(&cut.address) && owners.contains(&healthy.address);
    cut.owners_when(TOPIC, is_shared).await;
    let mut stream = consume(&cut, alone()).await;

    link.cut();
    refuses_to_name_owners(&cut).await;
    within("the end of a stream", async { while let Ok(Some(_)) = stream.message().await {} }).await;
    has_problem(&healthy, "BrokerIsolated", "broker cut ").await;
    has_problem(&cut, "BrokerIsolated", "broker cut ").await;
    eventually("the cut broker to count no partitions", async || {
        (cut.metric("tidemill_broker_partitions_owned") == 0.0).then_some(())
    })
    .await;
    publishes_everywhere(&healthy).await;

    link.accept(true);
    within("readiness", cut.sup.health().ready()).await;
    cut.owners_when(TOPIC, is_shared).await;
    publishes_everywhere(&cut).await;
    cut.kill().await;
    healthy.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_reaches_an_owner_through_a_third_broker() {
    let cluster = Cluster::start(3).await;
    let (owner, link) = behind_link(&cluster, "owner").await;
    let relay = cluster.broker("relay").await;
    relay.create(TOPIC, PARTITIONS, &[]).await;
    relay.owners_when(TOPIC, |owners| owners.contains(&link.address)).await;
    let mut checks = HealthClient::new(relay.channel());
    assert!(
        checks.check(relayed_to(&link.address)).await.unwrap().metadata().contains_key("tidemill-relayed")
    );
    let not_a_broker = checks.check(relayed_to(&cluster.meta_addr)).await.unwrap_err();
    assert_eq!(code(&not_a_broker), ErrorCode::NotReady);

    // The relay keeps its connection to the owner, and the new broker gets none.
    link.accept(false);
    let sender = cluster.broker("sender").await;
    let owns =
        |owners: &[String], address: &str| owners.iter().filter(|owner| *owner == address).count() == 2;
    let is_even =
        |owners: &[String]| [&link.address, &relay.address, &sender.address].iter().all(|a| owns(owners, a));
    let owners = sender.owners_when(TOPIC, is_even).await;
    let results = publish(&sender, numbered(0..50)).await;
    assert!(results.iter().any(|result| owners[result.partition as usize] == link.address));
    has_problem(&sender, "BrokerUnreachable", "only through another broker").await;

    link.accept(true);
    eventually("the direct route", async || {
        (sender.metric("tidemill_broker_relayed_brokers") == 0.0).then_some(())
    })
    .await;
    publish(&sender, numbered(0..50)).await;
    for broker in [owner, relay, sender] {
        broker.kill().await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_no_other_can_reach_gives_its_partitions_up_and_gets_them_back() {
    let cluster = Cluster::start(3).await;
    let (cut, link) = behind_link(&cluster, "cut").await;
    let (a, b) = (cluster.broker("a").await, cluster.broker("b").await);
    a.create(TOPIC, PARTITIONS, &[]).await;
    a.owners_when(TOPIC, |owners| owners.contains(&link.address)).await;

    link.cut();
    a.owners_when(TOPIC, |owners| owners.iter().all(|owner| [&a.address, &b.address].contains(&owner))).await;
    publishes_everywhere(&a).await;
    refuses_to_name_owners(&cut).await;

    link.accept(true);
    within("readiness", cut.sup.health().ready()).await;
    a.owners_when(TOPIC, |owners| owners.contains(&link.address)).await;
    publishes_everywhere(&a).await;
    for broker in [cut, a, b] {
        broker.kill().await;
    }
    cluster.stop().await;
}
