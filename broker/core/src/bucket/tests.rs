//! [`Offload`] with a folder as its bucket, on a broker that cannot reach the quorum.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use tidemill_broker_base::node::test_support::{CLUSTER, QUORUM_TIMEOUT, TempPath, system, without_grants};
use tidemill_broker_topics::groups::test_support::{Parts, parts};
use tidemill_offload::{BlockCache, Location, Store, StoreConfig};
use tidemill_proto::v1::OffloadStatus;
use tidemill_types::{
    ErrorCode, LedgerId,
    restore::{RestoreRecord, RestoreSource},
};

use super::{Bucket, Offload, monitor};

const OTHER_CLUSTER: &str = "6ba7b811-9dad-41d1-80b4-00c04fd430c8";

fn store(cluster: &str, folder: Option<&TempPath>) -> Store {
    let location = folder.map(|folder| folder.as_str().parse::<Location>().unwrap());
    Store::open(&StoreConfig::default(), cluster.parse().unwrap(), location.as_ref(), &[]).unwrap()
}

fn bucket(folder: Option<&TempPath>) -> Bucket {
    Bucket {
        store: store(CLUSTER, folder),
        cache: BlockCache::new(4 << 20),
        record: RestoreRecord::default(),
        pending_groups: BTreeSet::new(),
        lost_ledgers: Arc::default(),
        fence: None,
        point_requests: super::recovery::Requests::default(),
        health: parking_lot::Mutex::default(),
        writing: tokio::sync::Mutex::default(),
    }
}

fn offload(bucket: Option<Bucket>) -> Arc<Offload> {
    let Parts { common, groups } = parts();
    Arc::new(Offload::new(common, groups, bucket))
}

fn status(offload: &Offload) -> OffloadStatus {
    offload.offload_status(&system()).unwrap().unwrap()
}

/// Runs the monitor until its first check has given up on the quorum. Paused time does not advance during file operations.
async fn check_once(offload: &Arc<Offload>) {
    let monitoring = Box::pin(monitor::run(offload.clone()));
    let ended = tokio::time::timeout(QUORUM_TIMEOUT * 3 / 2, monitoring).await;
    assert!(ended.is_err(), "the monitor runs until the broker stops");
}

#[tokio::test(start_paused = true)]
async fn a_broker_without_a_bucket_reports_a_problem_only_once_it_needs_one() {
    let offload = offload(None);
    assert!(offload.offload_status(&system()).unwrap().is_none());
    assert_eq!(offload.write_catalog(&system()).await.unwrap_err().code(), ErrorCode::Unsupported);

    offload.ownership.logs().tier.counters().read_failures.fetch_add(1, Relaxed);
    let missing = status(&offload);
    assert_eq!((missing.healthy, missing.reason.as_str()), (false, "BucketNotFound"));
    let denied = offload.offload_status(&without_grants().await).unwrap_err();
    assert_eq!(denied.code(), ErrorCode::PermissionDenied);
}

#[tokio::test(start_paused = true)]
async fn a_bucket_is_healthy_after_its_first_check_even_if_the_quorum_is_unreachable() {
    let folder = TempPath::unused();
    let offload = offload(Some(bucket(Some(&folder))));
    let before = status(&offload);
    assert_eq!((before.healthy, before.reason.as_str()), (false, "NotProbed"));

    check_once(&offload).await;
    let after = status(&offload);
    assert_eq!(
        (after.healthy, after.reason.as_str(), after.catalog_ms),
        (true, "Available", 0),
        "{}",
        after.error
    );
    assert_eq!(after.url, folder.as_str());
}

#[tokio::test(start_paused = true)]
async fn the_prefix_of_another_cluster_is_unhealthy_and_the_error_names_that_cluster() {
    let folder = TempPath::unused();
    store(OTHER_CLUSTER, Some(&folder)).probe().await.unwrap();
    let offload = offload(Some(bucket(Some(&folder))));

    check_once(&offload).await;
    let status = status(&offload);
    assert_eq!((status.healthy, status.reason.as_str()), (false, "PrefixInUse"));
    assert!(status.error.contains(OTHER_CLUSTER), "{}", status.error);
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_without_its_own_prefix_names_its_last_source_and_writes_no_catalog() {
    let source = |location: &str, next_ledger| RestoreSource {
        location: location.to_owned(),
        next_ledger: LedgerId(next_ledger),
        catalog_ms: 0,
    };
    let sources = vec![source("/backups/first", 10), source("/backups/second", 20)];
    let record = RestoreRecord { sources, offsets_moved: 3, ..RestoreRecord::default() };
    let offload = offload(Some(Bucket { record, ..bucket(None) }));

    let status = status(&offload);
    assert_eq!(status.restored_from, "/backups/second");
    assert_eq!((status.url.as_str(), status.offsets_moved), ("", 3));
    assert_eq!(offload.write_catalog(&system()).await.unwrap_err().code(), ErrorCode::Unsupported);
}
