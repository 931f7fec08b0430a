//! The bytes that a broker exchanges with bookies and other brokers, inside its zone and across zones.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
    registry::{Registry, Unit},
};
use tidemill_ledger::{Locality, Traffic, TrafficMeter};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    traffic: &'static str,
    locality: &'static str,
}

/// The series of one kind of traffic.
#[derive(Clone, Debug)]
pub(crate) struct ByLocality {
    same_zone: Counter,
    cross_zone: Counter,
    unknown: Counter,
}

impl ByLocality {
    fn new(family: &Family<Labels, Counter>, traffic: &'static str) -> Self {
        let series = |locality: &'static str| family.get_or_create_owned(&Labels { traffic, locality });
        Self { same_zone: series("same_zone"), cross_zone: series("cross_zone"), unknown: series("unknown") }
    }

    pub(crate) fn add(&self, locality: Locality, bytes: usize) {
        let counter = match locality {
            Locality::SameZone => &self.same_zone,
            Locality::CrossZone => &self.cross_zone,
            Locality::Unknown => &self.unknown,
        };
        counter.inc_by(bytes as u64);
    }
}

/// The metric. Clones share the values.
#[derive(Clone, Debug)]
pub struct ZoneMetrics {
    family: Family<Labels, Counter>,
    write: ByLocality,
    read: ByLocality,
    recovery: ByLocality,
    pub(crate) forward: ByLocality,
}

impl Default for ZoneMetrics {
    fn default() -> Self {
        let family = Family::default();
        Self {
            write: ByLocality::new(&family, "write"),
            read: ByLocality::new(&family, "read"),
            recovery: ByLocality::new(&family, "recovery"),
            forward: ByLocality::new(&family, "forward"),
            family,
        }
    }
}

impl ZoneMetrics {
    pub(crate) fn fill(&self, r: &mut Registry) {
        r.register_with_unit(
            "zone_traffic",
            "Data exchanged with bookies and other brokers, by purpose and by whether it crossed zones",
            Unit::Bytes,
            self.family.clone(),
        );
    }
}

impl TrafficMeter for ZoneMetrics {
    fn count(&self, traffic: Traffic, locality: Locality, bytes: usize) {
        let series = match traffic {
            Traffic::Write => &self.write,
            Traffic::Read => &self.read,
            Traffic::Recovery => &self.recovery,
        };
        series.add(locality, bytes);
    }
}
