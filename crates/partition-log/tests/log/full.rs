//! Topics that refuse records at their size limit.

use std::sync::Arc;

use tidemill_partition_log::{OVERFLOW_REJECT, ProduceError, RETENTION_OVERFLOW};
use tidemill_types::{Offset, TopicConfig};

use crate::{
    cluster::{Cluster, batch, produce},
    retention::{config, fill},
};

fn refusing(bytes: u64) -> Arc<TopicConfig> {
    let settings = [(RETENTION_OVERFLOW, OVERFLOW_REJECT)].into_iter().collect();
    Arc::new(TopicConfig { settings, ..TopicConfig::clone(&config(Some(bytes), None)) })
}

#[tokio::test(start_paused = true)]
async fn a_full_partition_keeps_its_records_and_takes_new_ones_after_a_truncation() {
    let c = Cluster::new();
    let b = c.broker(1);
    let log = c.serve(&b).await;
    log.set_config(config(None, None));
    fill(&b, &log, 3).await;
    let keyed = |sequence| vec![batch(&["a"], Some((7, 0, sequence)))];
    let written = log.produce(keyed(0)).await.unwrap();

    log.set_config(refusing(1_000));
    assert!(matches!(log.produce(keyed(1)).await, Err(ProduceError::Full { limit: 1_000, bytes: 3_000.. })));
    let retried = log.produce(keyed(0)).await.unwrap();
    assert_eq!((retried.base_offset, retried.duplicate), (written.base_offset, true));

    log.release().await;
    let next = c.serve(&c.broker(2)).await;
    next.set_config(refusing(1_000));
    assert!(next.is_full());
    assert_eq!(next.log_start(), Offset(0));

    next.delete_records(Offset(37), crate::permit()).await.unwrap();
    assert_eq!(next.produce(keyed(1)).await.unwrap().base_offset, Offset(37));
}

#[tokio::test(start_paused = true)]
async fn a_reservation_for_duplicates_writes_nothing() {
    let c = Cluster::new();
    let log = c.serve(&c.broker(1)).await;
    let keyed = |sequence| vec![batch(&["a"], Some((7, 0, sequence)))];
    log.produce(keyed(0)).await.unwrap();
    for (sequence, expected) in [(0, Ok(Offset(0))), (1, Err(ProduceError::NotDuplicate))] {
        let room = log.reserve(100).await.unwrap().only_for_duplicates();
        assert_eq!(log.submit(keyed(sequence), room).await.map(|outcome| outcome.base_offset), expected);
    }
    assert_eq!(produce(&log, "b").await, Offset(1));
}
