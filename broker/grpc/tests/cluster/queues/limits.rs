//! The limits of tenants, and topics that refuse writes, always or at their size limit.

use std::collections::HashMap;

use tidemill_broker_core::api::{QueueDeclaration, Record};
use tidemill_types::{
    GroupConfig, GroupMode, GroupName,
    tenant::{Tenant, TenantLimits},
    user::NamePattern,
};

use super::{
    declare::{declaration, subcode},
    length::{produce, stream},
    *,
};

impl Node {
    /// Limits the names that start with `q`.
    pub(super) async fn limit(&self, limits: TenantLimits) {
        let names = vec![NamePattern::parse("q*")];
        let tenant = Tenant {
            name: "shop".to_owned(),
            topics: names.clone(),
            queues: names,
            limits,
            ..Tenant::default()
        };
        self.core.tenants().apply_tenant(&ctx(), tenant).await.unwrap();
    }

    /// The subcodes of the refusals of each kind of write to the queue `q`.
    async fn refusals(&self) -> [String; 3] {
        assert_eq!(stream(self, 1).await, [false]);
        let record = Record { value: Some("published".into()), ..Record::default() };
        [
            subcode(produce(self).await),
            subcode(self.core.messages().publish(&ctx(), "q", vec![record]).await),
            subcode(self.core.queues().sends().send_messages(&ctx(), "q", vec![message("sent")]).await),
        ]
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_gets_no_partition_or_queue_beyond_its_limits() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    node.limit(TenantLimits { partitions: Some(50), queues: Some(1), stored_bytes: None }).await;
    let error =
        node.core.admin().create_topic(&ctx(), "q-wide", 51, &HashMap::new(), false).await.unwrap_err();
    assert_eq!(
        (error.code(), error.to_string().as_str()),
        (
            ErrorCode::WrongState,
            "create topic q-wide: tenant shop uses 0 of its limit of 50 partitions, and cannot get 51 more"
        )
    );
    // The dead-letter queue alone would fit.
    let with_dead_letters = spec("q", &[(keys::DEAD_LETTER_TOPIC, "q-dead")]);
    let error = node.core.queues().admin().create_queue(&ctx(), with_dead_letters).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "create queue q: tenant shop uses 0 of its limit of 1 queues, and cannot get 2 more"
    );
    assert_eq!(node.core.metadata().find_topic_id(&ctx(), "q-dead"), None);

    node.create("q", &[]).await;
    let dry_run = async |name: &str| {
        let config = GroupConfig { mode: GroupMode::Queue, ..GroupConfig::default() };
        node.core.queues().configs().validate_group(&ctx(), &GroupName::new(name).unwrap(), &config).await
    };
    dry_run("q").await.unwrap();
    assert_eq!(subcode(dry_run("q2").await), "TENANT_LIMIT");
    assert_eq!(
        subcode(node.core.queues().admin().create_queue(&ctx(), spec("q2", &[])).await),
        "TENANT_LIMIT"
    );
    assert_eq!(subcode(node.declare(declaration("q2", &[])).await), "TENANT_LIMIT");
    let temporary = QueueDeclaration { durable: false, auto_delete: true, ..declaration("q3", &[]) };
    assert_eq!(subcode(node.declare(temporary).await), "TENANT_LIMIT");
    assert_eq!(node.core.metadata().find_topic_id(&ctx(), "q2"), None);
    node.create("other", &[]).await;

    assert!(node.core.tenants().delete_tenant(&ctx(), "shop").await.unwrap());
    node.create("q2", &[]).await;
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_tenant_takes_no_records_but_drains_its_queues() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    node.create("q", &[LONG, (keys::DEAD_LETTER_TOPIC, "q-dead")]).await;
    node.send("q", &["done", "failed", &"x".repeat(20_000)]).await;
    node.limit(TenantLimits { stored_bytes: Some(10_000), ..TenantLimits::default() }).await;
    let stored = async || node.core.tenants().list_tenants(&ctx()).await.unwrap()[0].usage.stored_bytes;
    eventually("the tenant's size", async || (stored().await >= 20_000).then_some(())).await;
    assert_eq!(node.refusals().await, ["TENANT_LIMIT"; 3]);
    node.create("other", &[]).await;
    node.send("other", &["unaffected"]).await;

    let done = node.next("q").await;
    node.settle("q", &done, Settlement::Acknowledge).await.unwrap();
    let failed = node.next("q").await;
    node.settle("q", &failed, Settlement::Reject { error: None }).await.unwrap();
    assert_eq!(bodies(&[node.next("q-dead").await]), ["failed"]);

    node.limit(TenantLimits { stored_bytes: Some(1 << 20), ..TenantLimits::default() }).await;
    produce(&node).await.unwrap();
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_broker_learns_of_the_first_tenant_and_of_its_deletion() {
    let p = Pair::start().await;
    p.b.create("q", &[]).await;
    let send = async || p.b.core.queues().sends().send_messages(&ctx(), "q", vec![message("sent")]).await;
    p.a.limit(TenantLimits { stored_bytes: Some(0), ..TenantLimits::default() }).await;
    eventually("a refusal", async || send().await.err().filter(RequestError::is_over_limit)).await;
    assert!(p.a.core.tenants().delete_tenant(&ctx(), "shop").await.unwrap());
    eventually("room", async || send().await.ok()).await;
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_can_refuse_every_kind_of_write_at_its_size_limit() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    node.create("q", &[LONG]).await;
    node.send("q", &[&"x".repeat(20_000)]).await;
    let limit = [("retention.bytes", "10000"), ("retention.overflow", "reject")];
    let limit: HashMap<String, String> =
        limit.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
    node.core.admin().alter_topic(&ctx(), "q", None, &limit).await.unwrap();
    // The log gets its configuration a moment after the metadata.
    eventually("a refusal", async || produce(&node).await.err().filter(RequestError::is_over_limit)).await;
    assert_eq!(node.refusals().await, ["TOPIC_FULL"; 3]);
    assert_eq!(node.next("q").await.body.len(), 20_000);

    node.core.admin().delete_records(&ctx(), "q", 0, None).await.unwrap();
    eventually("room", async || produce(&node).await.ok()).await;
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_topic_refuses_every_kind_of_change_but_still_delivers() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    node.create("q", &[LONG]).await;
    node.send("q", &["kept"]).await;
    let read_only = |value: bool| HashMap::from([("read.only".to_owned(), value.to_string())]);
    node.core.admin().alter_topic(&ctx(), "q", None, &read_only(true)).await.unwrap();
    eventually("a refusal", async || produce(&node).await.err().filter(RequestError::is_read_only)).await;
    assert_eq!(node.refusals().await, ["TOPIC_READ_ONLY"; 3]);
    assert_eq!(subcode(node.core.admin().delete_records(&ctx(), "q", 0, None).await), "TOPIC_READ_ONLY");
    assert_eq!(bodies(&[node.next("q").await]), ["kept"]);

    node.core.admin().alter_topic(&ctx(), "q", None, &read_only(false)).await.unwrap();
    eventually("a write", async || produce(&node).await.ok()).await;
    node.kill().await;
    cluster.stop().await;
}
