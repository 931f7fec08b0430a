//! Keeps the URL of the bucket in the metadata, and compares this broker's bucket with it.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    api::HealthReason as Reason,
    deadline::Deadline,
    error::RequestError,
};
use tidemill_metadata::FollowedTable;
use tidemill_offload::StoreError;
use tidemill_proto::v1::OffloadStatus;
use tidemill_runtime::background::Next;
use tidemill_types::{
    ErrorCode,
    meta::{ControlAction, ControlAnswer, ControlQuery},
    tier::KnownBucket,
};

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

/// The time between two reads of the metadata while its changes are not announced. A request for the cluster's health reads it too.
const INTERVAL: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(10);

/// What this broker last read from the metadata.
#[derive(Clone, Default)]
pub(super) struct Remembered {
    known: KnownBucket,
    /// Whether the metadata has had this broker's URL. Until then another URL means that the bucket was moved.
    was_own: bool,
}

impl Diagnostics {
    /// Makes the cluster forget its bucket, so that it is healthy without one.
    ///
    /// # Errors
    /// `WRONG_STATE` if this broker still has a bucket or records are stored in it.
    pub fn forget_bucket<'a>(&'a self, ctx: &'a RequestContext) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
            if self.bucket_status().is_some_and(|status| !status.url.is_empty()) {
                let why = "forget the bucket: the brokers still use it; restart them without --offload first";
                return Err(RequestError::new(ErrorCode::WrongState, why));
            }
            if self.read_known_bucket(ctx).await?.has_ledgers {
                let why = "forget the bucket: topics still have records in it; delete or truncate them first";
                return Err(RequestError::new(ErrorCode::WrongState, why));
            }
            self.metadata.control(ctx, "forget the bucket", ControlAction::SetBucket(None)).await.map(drop)
        })
    }

    pub(super) fn bucket_status(&self) -> Option<OffloadStatus> {
        // It fails only for a caller without the grant.
        self.offload.offload_status(&RequestContext::system(Deadline::NONE)).ok().flatten()
    }

    pub(super) async fn read_known_bucket(&self, ctx: &RequestContext) -> Result<KnownBucket, RequestError> {
        const ACTION: &str = "read the cluster's bucket";
        let (ControlAnswer::Bucket(known), _) =
            self.metadata.control_query(ctx, ACTION, ControlQuery::Bucket).await?
        else {
            return Err(RequestError::unexpected_response(ACTION));
        };
        self.bucket.lock().known = known.clone();
        Ok(known)
    }

    /// Runs until the broker stops.
    pub(super) async fn follow_bucket(&self) {
        let version = self.metadata.client().table_version(FollowedTable::Bucket);
        let task = self.node.background().task("bucket URL").on_change(version.clone()).every(INTERVAL);
        let round = || async {
            let status = self.bucket_status().filter(|status| !status.url.is_empty());
            // A mistyped bucket is not remembered.
            if status.as_ref().is_some_and(|status| !status.healthy) {
                return Ok(Next::After(RETRY_INTERVAL));
            }
            let is_announced = version.borrow().is_some();
            let remembered = self.remember(status.map(|status| status.url)).await;
            // Whether ledgers are left in the bucket is not announced, and matters only for a problem.
            let is_settled = is_announced && self.bucket_findings().is_empty();
            remembered.map(|()| if is_settled { Next::Idle } else { Next::Interval })
        };
        task.min_pause(RETRY_INTERVAL).run(round).await;
    }

    async fn remember(&self, own: Option<String>) -> Result<(), RequestError> {
        let ctx = &RequestContext::system(Deadline::within(TIMEOUT));
        let known = self.read_known_bucket(ctx).await?;
        if own.is_none() {
            return Ok(());
        }
        // Brokers with different buckets do not take turns: the difference has to stay visible.
        if known.url.is_some() && self.bucket.lock().was_own {
            return Ok(());
        }
        if known.url != own {
            self.metadata.control(ctx, "remember the bucket", ControlAction::SetBucket(own.clone())).await?;
        }
        *self.bucket.lock() = Remembered { known: KnownBucket { url: own, ..known }, was_own: true };
        Ok(())
    }

    pub(super) fn bucket_wait(&self) -> Option<Finding> {
        let status = self.bucket_status()?;
        let is_waiting = Reason::named(&status.reason) == Some(Reason::WaitingForBucket);
        is_waiting.then(|| Finding::new(Reason::WaitingForBucket, Subject::InText, status.error))
    }

    pub(super) fn bucket_findings(&self) -> Vec<Finding> {
        let (remembered, status) = (self.bucket.lock().clone(), self.bucket_status());
        let own = status.as_ref().map(|status| status.url.as_str()).filter(|url| !url.is_empty());
        let misfit = compare(&remembered, own);
        let finding =
            misfit.map(|(reason, text)| Finding::new(reason, Subject::ThisBroker, text)).or_else(|| {
                let failing = status.as_ref()?;
                let reason =
                    Reason::named(&failing.reason).filter(|reason| !StoreError::is_expected(*reason))?;
                Some(
                    Finding::new(reason, Subject::ThisBroker, "cannot use the bucket")
                        .with_detail(&failing.error),
                )
            });
        // A broker that cannot use the bucket knows nothing about the recovery point.
        let finding = finding.or_else(|| stalled(status.as_ref()?));
        finding.into_iter().map(Finding::of_offload).collect()
    }
}

fn stalled(status: &OffloadStatus) -> Option<Finding> {
    status.recovery_point_stalled.then(|| {
        Finding::new(Reason::RecoveryPointStalled, Subject::Cluster, "cannot advance its recovery point")
            .with_detail(&status.recovery_point_held_back_by)
    })
}

/// The reason and the text, if a broker with the bucket `own` does not fit the cluster.
fn compare(remembered: &Remembered, own: Option<&str>) -> Option<(Reason, String)> {
    let KnownBucket { url, has_ledgers } = &remembered.known;
    match (url.as_deref(), own) {
        (None, None) if !*has_ledgers => None,
        (url, None) => {
            let mut text = format!(
                "has no bucket, but the cluster offloads to one; start it with --offload {}",
                url.unwrap_or("URL")
            );
            if !*has_ledgers {
                text += ", or run `tidemill admin forget-bucket`";
            }
            Some((Reason::BucketNotConfigured, text))
        }
        (Some(url), Some(own)) if remembered.was_own && url != own => {
            Some((Reason::BucketMismatch, format!("offloads to {own}, but another broker offloads to {url}")))
        }
        (_, Some(_)) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remembered(url: Option<&str>, has_ledgers: bool, was_own: bool) -> Remembered {
        Remembered { known: KnownBucket { url: url.map(str::to_owned), has_ledgers }, was_own }
    }

    #[test]
    fn a_missing_bucket_is_noticed_by_its_url_or_by_its_ledgers() {
        assert_eq!(compare(&remembered(None, false, false), None), None);
        let remedy = |url, has_ledgers| {
            let (reason, text) = compare(&remembered(url, has_ledgers, false), None).unwrap();
            assert_eq!(reason, Reason::BucketNotConfigured);
            text.split_once("; ").unwrap().1.to_owned()
        };
        assert_eq!(remedy(Some("s3://a"), true), "start it with --offload s3://a");
        assert_eq!(remedy(None, true), "start it with --offload URL");
        assert_eq!(
            remedy(Some("s3://a"), false),
            "start it with --offload s3://a, or run `tidemill admin forget-bucket`"
        );
    }

    #[test]
    fn a_recovery_point_that_waits_is_a_problem_only_once_it_has_stalled() {
        let waiting =
            OffloadStatus { recovery_point_held_back_by: "orders/0".to_owned(), ..OffloadStatus::default() };
        assert_eq!(stalled(&waiting), None);
        let finding = stalled(&OffloadStatus { recovery_point_stalled: true, ..waiting }).unwrap();
        assert_eq!(finding.message("b", |_| None), "the cluster cannot advance its recovery point: orders/0");
    }

    #[test]
    fn a_bucket_may_move_but_brokers_may_not_differ() {
        assert_eq!(compare(&remembered(Some("s3://a"), true, true), Some("s3://a")), None);
        assert_eq!(compare(&remembered(Some("s3://a"), true, false), Some("s3://b")), None);
        let differs = compare(&remembered(Some("s3://a"), true, true), Some("s3://b"));
        assert_eq!(differs.unwrap().0, Reason::BucketMismatch);
    }
}
