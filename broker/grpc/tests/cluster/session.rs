//! Which session with the quorum proves ownership.

use std::sync::Arc;

use tidemill_broker_core::CurrentSession;
use tidemill_meta::MetaConfig;
use tidemill_meta_client::{MetaClient, MetaClientConfig, RenewalReport, ReportSource};
use tidemill_partition_log::OwnerSession;
use tidemill_runtime::{Health, Metrics, Supervisor};
use tidemill_types::{ClusterId, Endpoint, Incarnation, MemberId, MemberRole, meta::MemberSpec};
use uuid::Uuid;

/// M27: while this process was away another broker may have owned the partition, and given it up again.
#[tokio::test(flavor = "multi_thread")]
async fn a_later_session_of_the_same_process_proves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let sup = Supervisor::new(Health::new());
    let config = MetaConfig {
        data_dir: dir.path().join("meta"),
        listen: "127.0.0.1:0".parse().unwrap(),
        ..MetaConfig::default()
    };
    let meta = tidemill_meta::start(config, &sup, &Metrics::new()).await.unwrap();
    let address = meta.addr().to_string();
    let client = MetaClient::connect(MetaClientConfig::new(vec![address.clone()]), &sup);
    client.initialize(ClusterId(Uuid::new_v4()), &[address]).await.unwrap();
    let spec = MemberSpec {
        cluster: None,
        id: MemberId(Uuid::new_v4()),
        role: MemberRole::Broker,
        name: "broker-0".to_owned(),
        incarnation: Incarnation(1),
        endpoint: Endpoint { host: "127.0.0.1".to_owned(), port: 1 },
        zone: String::new(),
        free_bytes: 0,
        read_only: false,
    };
    let report: ReportSource = Arc::new(RenewalReport::default);
    let current = CurrentSession(client.clone());

    let first = client.open_session(spec.clone(), report.clone()).await.unwrap();
    assert!(current.is_valid(first.id()));
    first.close().await.unwrap();
    assert!(!current.is_valid(first.id()));
    let later = client.open_session(spec, report).await.unwrap();
    assert_ne!(later.id(), first.id());
    assert!(current.is_valid(later.id()) && !current.is_valid(first.id()));
    later.close().await.unwrap();
    meta.stop().await;
    sup.stop().await;
}
