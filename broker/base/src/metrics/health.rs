//! The result of the health check.

use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

use crate::api::{HealthReason, HealthReport};

/// One series for each reason. Clones share the values.
#[derive(Clone, Debug, Default)]
pub struct HealthMetrics(Family<[(&'static str, &'static str); 2], Gauge>);

impl HealthMetrics {
    /// Sets the gauge of each reason to whether `report` has it.
    pub fn show(&self, report: &HealthReport) {
        for &reason in HealthReason::ALL {
            let row = reason.row();
            let labels = [("reason", row.name), ("severity", row.severity.label())];
            self.0.get_or_create(&labels).set(i64::from(report.has(reason)));
        }
    }

    /// Registers the gauges, all at 0.
    pub fn fill(&self, registry: &mut Registry) {
        self.show(&HealthReport::default());
        registry.register("health", "1 while this broker finds the problem or warning", self.0.clone());
    }
}
