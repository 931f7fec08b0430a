//! The metrics of authentication, authorization and quotas.

use std::{sync::atomic::AtomicU64, time::Duration};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
    registry::{Registry, Unit},
};

use super::quota::Quota;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByQuota {
    quota: &'static str,
}

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub struct AccessMetrics {
    pub(crate) failed_authentications: Counter,
    pub(crate) denials: Counter,
    throttled: Family<ByQuota, Counter<f64, AtomicU64>>,
    refusals: Family<ByQuota, Counter>,
    charged_in: Counter,
    charged_out: Counter,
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
        let (help_in, help_out) =
            ("Bytes charged to quotas of bytes in", "Bytes charged to quotas of bytes out");
        r.register_with_unit("quota_charged_in", help_in, Unit::Bytes, self.charged_in.clone());
        r.register_with_unit("quota_charged_out", help_out, Unit::Bytes, self.charged_out.clone());
    }

    pub(super) fn charged(&self, quota: Quota, amount: u64) {
        let counter = match quota {
            Quota::BytesIn if amount > 0 => &self.charged_in,
            Quota::BytesOut if amount > 0 => &self.charged_out,
            _ => return,
        };
        counter.inc_by(amount);
    }

    pub(crate) fn throttled(&self, quota: &'static str, time: Duration) {
        self.throttled.get_or_create(&ByQuota { quota }).inc_by(time.as_secs_f64());
    }

    pub(crate) fn refused(&self, quota: &'static str) {
        self.refusals.get_or_create(&ByQuota { quota }).inc();
    }
}
