//! Operators take the lead from each other, with a real quorum and no broker.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use tidemill_meta::MetaConfig;
use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_operator::epoch::{Epoch, EpochError};
use tidemill_runtime::{Health, Metrics, Supervisor};
use tidemill_types::ClusterId;

#[tokio::test(flavor = "multi_thread")]
async fn whoever_comes_later_leads_and_the_other_is_told_before_it_changes_anything() {
    let dir = tempfile::tempdir().unwrap();
    let sup = Supervisor::new(Health::new());
    let config = MetaConfig {
        data_dir: dir.path().join("meta"),
        listen: "127.0.0.1:0".parse().unwrap(),
        ..MetaConfig::default()
    };
    let member = tidemill_meta::start(config, &sup, &Metrics::new()).await.unwrap();
    let address = member.addr().to_string();
    let config = MetaClientConfig {
        give_up_after: Duration::from_secs(60),
        ..MetaClientConfig::new(vec![address.clone()])
    };
    let meta = MetaClient::connect(config, &sup);
    meta.initialize(ClusterId(uuid::Uuid::from_u128(7)), &[address]).await.unwrap();

    let (first, second) = (Epoch::new(meta.clone(), "first"), Epoch::new(meta.clone(), "second"));
    let held = first.get().await.unwrap();
    assert_eq!(first.get().await, Ok(held), "asked for once");
    first.check(held).await.unwrap();

    let later = second.get().await.unwrap();
    assert!(later > held);
    assert_eq!(first.check(held).await, Err(EpochError::TakenOver("second".into())));
    second.check(later).await.unwrap();
    // Only the process that leads asks again.
    assert!(first.get().await.unwrap() > later);

    member.stop().await;
    sup.stop().await;
}
