//! Checks the bucket regularly, and writes the catalog when it is this broker's turn.

use std::{
    convert::Infallible,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::HealthReason,
    error::RequestError,
    metadata::live_brokers,
};
use tidemill_offload::StoreError;
use tidemill_proto::v1::OffloadStatus;
use tidemill_runtime::background::Next;
use tokio::time::Instant;

use super::{
    Bucket, Offload, Problem,
    catalog::{Allow, CatalogError},
};

/// Longest time between two checks of a healthy store.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Longest time between two checks after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const CHECK_TIMEOUT: Duration = Duration::from_secs(300);
/// A check that takes longer may be waiting for a store that hangs.
const SLOW_CHECK: Duration = Duration::from_secs(5);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// If the catalog is this much overdue, every broker tries to write it, and so learns the store's error.
const OVERDUE: Duration = Duration::from_secs(60);

/// Coordinators are briefly unavailable at every restart, so a catalog reuses old offsets only after this many failures.
const ATTEMPTS_WITH_NEW_OFFSETS: u32 = 5;
/// The longest that one partition holds up the catalog of all others (O7).
const MAX_DEFERRAL: Duration = Duration::from_hours(1);

/// Runs until the broker stops.
pub(crate) async fn run(offload: Arc<Offload>) {
    let Some(bucket) = &offload.bucket else { return };
    offload.node.metrics().bucket.observe(&bucket.store, &bucket.cache);
    let monitor =
        Monitor { offload: &offload, bucket, catalog_due: Instant::now(), failures: 0, deferred_since: None };
    let task = offload.node.background().task("bucket check");
    tokio::join!(
        task.run_with(monitor, |monitor| Box::pin(monitor.round())),
        Box::pin(super::takeover::keep_renewing(&offload, bucket))
    );
}

struct Monitor<'a> {
    offload: &'a Offload,
    bucket: &'a Bucket,
    catalog_due: Instant,
    failures: u32,
    deferred_since: Option<Instant>,
}

impl Monitor<'_> {
    /// It does not fail, because the bucket's problems have their own reasons in the cluster's health.
    async fn round(&mut self) -> Next {
        let Self { offload, bucket, .. } = *self;
        let interval = offload.catalog_interval();
        // That is no problem of the bucket. If the quorum does not respond, the check reports it.
        if super::guard::is_rebuilding(offload.metadata.client(), &bucket.record).await == Ok(true) {
            return Next::After(interval.min(RETRY_INTERVAL));
        }
        let allow = Allow {
            old_offsets: self.failures >= ATTEMPTS_WITH_NEW_OFFSETS,
            pending_compaction: self.deferred_since.is_some_and(|since| since.elapsed() >= MAX_DEFERRAL),
            unchanged: true,
        };
        let checking = check(offload, bucket, interval, &mut self.catalog_due, allow);
        let checked = tokio::select! {
            biased;
            checked = tokio::time::timeout(CHECK_TIMEOUT, checking) => checked,
            never = Box::pin(report_silence(offload, bucket)) => match never {},
        };
        let failed = !matches!(checked, Ok(Ok(()) | Err(CatalogError::Store(StoreError::Drill))));
        if let Ok(Err(CatalogError::Deferred(partition))) = &checked {
            self.deferred_since.get_or_insert_with(|| {
                tracing::info!(partition, "the catalog waits until compacted ledgers are uploaded");
                Instant::now()
            });
        } else {
            self.failures = if failed { self.failures.saturating_add(1) } else { 0 };
            self.deferred_since = None;
            offload.ownership.logs().tier.hold_compaction(false);
        }
        let problem = match checked {
            Ok(Ok(()) | Err(CatalogError::Deferred(_))) => None,
            Ok(Err(CatalogError::Store(e))) => Some(Problem { reason: e.reason(), message: e.to_string() }),
            // The store responded. The age of the catalog shows it if this lasts.
            Ok(Err(CatalogError::Cluster(error))) => {
                tracing::info!(%error, "cannot write the catalog yet");
                None
            }
            Err(_) => Some(silence()),
        };
        note(offload, bucket, problem);
        Next::After(interval.min(if failed { RETRY_INTERVAL } else { CHECK_INTERVAL }))
    }
}

fn silence() -> Problem {
    Problem { reason: HealthReason::Unreachable, message: "the object store does not respond".to_owned() }
}

/// A check may take minutes if the catalog is large, so a small request tells a slow check from a store that hangs.
async fn report_silence(offload: &Offload, bucket: &Bucket) -> Infallible {
    loop {
        tokio::time::sleep(SLOW_CHECK).await;
        // The check itself reports any error that the store returns.
        if tokio::time::timeout(SILENCE_TIMEOUT, bucket.store.owner()).await.is_err() {
            note(offload, bucket, Some(silence()));
        }
    }
}

async fn check(
    offload: &Offload,
    bucket: &Bucket,
    interval: Duration,
    due: &mut Instant,
    allow: Allow,
) -> Result<(), CatalogError> {
    bucket.store.probe().await?;
    if !bucket.store.is_writable() {
        return Ok(());
    }
    if let Some(fence) = &bucket.fence {
        fence.verify(&bucket.store).await?;
    }
    let latest = bucket.store.latest_catalog().await?;
    bucket.health.lock().catalog = latest;
    let (is_first, now_ms) = {
        let table = offload.metadata.mirror().table();
        (live_brokers(&table).all(|m| offload.node.member() <= m.id), table.wall_ms())
    };
    let age =
        |time_ms: i64| Duration::from_millis(u64::try_from(now_ms.saturating_sub(time_ms)).unwrap_or(0));
    if !is_first {
        Box::pin(offload.learn_confirmations(bucket)).await;
    }
    let overdue = bucket.health.lock().catalog_ms().is_none_or(|ms| age(ms) > interval + OVERDUE);
    if Instant::now() >= *due && (is_first || overdue) {
        let started = Instant::now();
        offload.upload_catalog(bucket, allow).await?;
        *due = started + interval;
    }
    super::fence::check_no_conflict(&bucket.store).await
}

fn note(offload: &Offload, bucket: &Bucket, problem: Option<Problem>) {
    let mut health = bucket.health.lock();
    match (&health.problem, &problem) {
        (Some(old), Some(new)) if old.reason == new.reason => {}
        (_, Some(new)) if StoreError::is_expected(new.reason) => {
            tracing::info!(why = new.message, "the bucket is only read");
        }
        (_, Some(new)) => {
            tracing::warn!(
                error = new.message,
                "the object store is not usable; records stay on the bookies"
            );
        }
        (Some(_), None) => tracing::info!("the object store is usable again"),
        (None, None) => {}
    }
    let is_usable = problem.as_ref().is_none_or(|problem| StoreError::is_expected(problem.reason));
    offload.node.metrics().bucket.note(is_usable, health.catalog_ms().unwrap_or(0));
    health.checked = true;
    health.problem = problem;
}

impl Offload {
    /// The state of the bucket as this broker last saw it, or `None` if it has none and has not needed one.
    ///
    /// # Errors
    /// The request is not authorized.
    pub fn offload_status(&self, ctx: &RequestContext) -> Result<Option<OffloadStatus>, RequestError> {
        authorize(ctx, Permission::Describe, Resource::Cluster)?;
        let Some(bucket) = &self.bucket else { return Ok(self.missing_bucket()) };
        let health = bucket.health.lock().clone();
        let catalog_ms = health.catalog_ms();
        let (reason, error) = match health.problem {
            Some(problem) => (problem.reason.name(), problem.message),
            None if health.checked => ("Available", String::new()),
            None => ("NotProbed", String::new()),
        };
        Ok(Some(OffloadStatus {
            url: bucket.store.location().map(ToString::to_string).unwrap_or_default(),
            healthy: health.checked && error.is_empty(),
            reason: reason.to_owned(),
            error,
            catalog_ms: catalog_ms.unwrap_or(0),
            restored_from: bucket
                .record
                .sources
                .last()
                .map(|source| source.location.clone())
                .unwrap_or_default(),
            offsets_moved: bucket.record.offsets_moved,
            ..self.recovery_status(bucket)
        }))
    }

    /// Whether the cluster was restored from a bucket.
    pub(crate) fn is_restored(&self) -> bool {
        self.bucket.as_ref().is_some_and(|bucket| !bucket.record.sources.is_empty())
    }

    /// A broker without a bucket learns that the cluster has one when it fails to read an offloaded ledger.
    fn missing_bucket(&self) -> Option<OffloadStatus> {
        (self.ownership.logs().tier.counters().read_failures.load(Relaxed) > 0).then(|| OffloadStatus {
            reason: HealthReason::BucketNotFound.name().to_owned(),
            error:
                "records are in object storage, but this broker has none configured; start it with --offload"
                    .to_owned(),
            ..OffloadStatus::default()
        })
    }
}
