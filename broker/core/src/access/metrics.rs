//! The metrics of authentication, authorization and quotas.

use std::{sync::atomic::AtomicU64, time::Duration};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
    registry::{Registry, Unit},
};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByQuota {
    quota: &'static str,
}

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccessMetrics {
    pub(crate) failed_authentications: Counter,
    pub(crate) denials: Counter,
    throttled: Family<ByQuota, Counter<f64, AtomicU64>>,
    refusals: Family<ByQuota, Counter>,
}

impl AccessMetrics {
    pub(crate) fn fill(&self, r: &mut Registry) {
        r.register("authentication_failures", "Failed authentications", self.failed_authentications.clone());
        r.register("denials", "Operations that the caller was not allowed", self.denials.clone());
        r.register_with_unit(
            "throttled",
            "Time that requests waited for a quota",
            Unit::Seconds,
            self.throttled.clone(),
        );
        r.register("quota_refusals", "Requests and connections refused by a quota", self.refusals.clone());
    }

    pub(crate) fn throttled(&self, quota: &'static str, time: Duration) {
        self.throttled.get_or_create(&ByQuota { quota }).inc_by(time.as_secs_f64());
    }

    pub(crate) fn refused(&self, quota: &'static str) {
        self.refusals.get_or_create(&ByQuota { quota }).inc();
    }
}
