//! The faults of the mirror scenario. Its steps take no fixed time, so each step requests its own.

use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_types::mirror::PromotionMode;
use tokio::time::sleep;

use super::{EAST, WEST, region::Names};
use crate::{fault::Fault, faults::Requests};

/// What the mirror's leader logs between storing `Promoting` and `Promoted`.
const PROMOTING: &str = "a promotion waits for the final ends";
/// A request has taken effect by then.
const SETTLE: Duration = Duration::from_millis(50);

pub(super) struct Kills {
    /// `None` in a run without random faults.
    rng: Mutex<Option<StdRng>>,
    requests: Requests,
}

impl Kills {
    pub(super) fn new(seed: u64, has_kills: bool, requests: Requests) -> Self {
        Self { rng: Mutex::new(has_kills.then(|| StdRng::seed_from_u64(seed ^ 0x6d69_7272))), requests }
    }

    /// Ends one process of a cluster within this time, and starts it again up to 4 seconds later.
    fn outage(&self, names: Names, within: Duration) -> Vec<(Duration, Fault)> {
        let mut rng = self.rng.lock();
        let Some(rng) = rng.as_mut() else { return Vec::new() };
        let host = match rng.random_range(0..6_usize) {
            0 => names.meta,
            1 => names.bookie,
            n => names.brokers[n % names.brokers.len()],
        };
        let at = within * rng.random_range(0..=1_000_u32) / 1_000;
        let down = Duration::from_millis(rng.random_range(50..=4_000));
        let end =
            if rng.random_bool(0.2) { Fault::Stop(host.to_owned()) } else { Fault::Kill(host.to_owned()) };
        vec![(at, end), (at + down, Fault::Start(host.to_owned()))]
    }

    /// A random time up to `within`, or none in a run without faults.
    pub(super) fn moment(&self, within: Duration) -> Duration {
        self.rng
            .lock()
            .as_mut()
            .map_or(Duration::ZERO, |rng| within * rng.random_range(0..=1_000_u32) / 1_000)
    }

    /// One outage in each cluster within this time.
    pub(super) fn spread(&self, within: Duration) {
        let faults = [EAST, WEST].map(|names| self.outage(names, within)).concat();
        self.requests.lock().extend(faults);
    }

    /// Outages while a planned promotion waits, and one in the short time in which the topics are `Promoting`.
    pub(super) fn during_promotion(&self, promoted: Names, mode: PromotionMode) {
        if mode == PromotionMode::Planned {
            self.spread(Duration::from_secs(4));
        }
        let faults = self.outage(promoted, Duration::from_millis(120));
        if !faults.is_empty() {
            self.requests.lock().push((Duration::ZERO, Fault::Upon(PROMOTING, faults)));
        }
    }

    /// Outages while the mirror's leader compares digests and flags offsets, which it does at once.
    pub(super) fn during_failback(&self) {
        self.spread(Duration::from_millis(1_500));
    }

    async fn now(&self, faults: Vec<Fault>) {
        self.requests.lock().extend(faults.into_iter().map(|fault| (Duration::ZERO, fault)));
        sleep(SETTLE).await;
    }

    /// Does `work` while these hosts are down.
    pub(super) async fn while_down(
        &self,
        hosts: &[&str],
        work: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let each = |fault: fn(String) -> Fault| -> Vec<Fault> {
            hosts.iter().map(|host| fault((*host).to_owned())).collect()
        };
        self.now(each(Fault::Kill)).await;
        work.await?;
        self.now(each(Fault::Start)).await;
        Ok(())
    }

    /// Applies a fault of links to all those between the clusters.
    pub(super) async fn between_clusters(&self, fault: fn(String, String) -> Fault) {
        let mut faults = Vec::new();
        for east in EAST.brokers {
            faults.extend(WEST.brokers.iter().map(|west| fault((*east).to_owned(), (*west).to_owned())));
        }
        self.now(faults).await;
    }
}
