//! A size that the storage system does not provide can be taken back.

use proptest::prelude::*;
use serde_json::json;
use tidemill_crd::{Outcome, Quantity};

use super::{super::Action, world::World};
use crate::observe::{ClaimView, Growth, ResizeError};

const CLAIM: &str = "data-c-meta-0";

fn claim(w: &mut World) -> &mut ClaimView {
    w.observed.claims.get_mut(CLAIM).unwrap()
}

fn resize(w: &mut World, size: &str) {
    w.cluster.spec.meta.storage.size = Quantity::new(size);
}

fn set_template(w: &mut World, size: &str) {
    w.observed.sets.get_mut("c-meta").unwrap().storage = Some(size.to_owned());
}

/// The claim and its set ask for 200Ti, and the volume has 10Gi.
fn mistyped() -> World {
    let mut w = World::settled(1, 1, 1);
    resize(&mut w, "200Ti");
    set_template(&mut w, "200Ti");
    claim(&mut w).requested = Some("200Ti".to_owned());
    claim(&mut w).sizing.is_operator_request = true;
    w
}

fn floor(w: &World) -> String {
    w.plan().status.unwrap().meta_volume_size.unwrap().0
}

#[test]
fn rule_9_the_status_has_the_size_that_the_volumes_have_reached() {
    let mut w = mistyped();
    assert_eq!(floor(&w), "10Gi");
    claim(&mut w).capacity = Some("256Ti".to_owned());
    assert_eq!(floor(&w), "200Ti");
    claim(&mut w).bound = false;
    assert_eq!(floor(&w), "0");
}

#[test]
fn rule_9_a_failed_expansion_is_reported_and_a_refused_one_stalls() {
    let mut w = mistyped();
    claim(&mut w).sizing.error = Some(ResizeError { message: "busy".to_owned(), is_final: false });
    assert!(w.condition("StorageReady").ends_with("its last attempt failed: busy"));
    assert_eq!(w.plan().verdict.outcome, Outcome::Working);
    claim(&mut w).sizing.error = Some(ResizeError { message: "too large".to_owned(), is_final: true });
    let (reason, message) = w.stalled();
    assert_eq!(reason, "VolumeNotExpandable");
    assert!(message.starts_with("spec.meta.storage.size: ") && message.contains("too large"), "{message}");
}

#[test]
fn rule_9_the_request_is_lowered_as_far_as_kubernetes_allows() {
    for (size, request, reason) in [("20Gi", "20Gi", "Growing"), ("10Gi", "10241Mi", "Ready")] {
        let mut w = mistyped();
        resize(&mut w, size);
        let deeds = w.deeds();
        assert!(
            matches!(&deeds[..], [Action::GrowClaim { size, .. }, Action::OrphanSet { .. }] if size == request)
        );
        claim(&mut w).requested = Some(request.to_owned());
        set_template(&mut w, size);
        assert_eq!(w.deeds(), []);
        assert_eq!(w.plan().verdict.reason, reason);
    }
}

#[test]
fn an_expansion_by_hand_is_left_alone() {
    let mut w = World::settled(1, 1, 1);
    claim(&mut w).requested = Some("20Gi".to_owned());
    assert_eq!(w.deeds(), []);
}

#[test]
fn a_lower_max_size_takes_back_automatic_growth_that_has_not_happened() {
    let mut w = World::settled(1, 1, 1);
    w.cluster.spec.bookie_pools[0].auto_grow = serde_json::from_value(json!({"maxSize": "12Gi"})).unwrap();
    let claim = w.observed.claims.get_mut("data-c-bookie-hot-0").unwrap();
    claim.growth = Some(Growth { revision: 1, size: Some(Quantity::new("15Gi")), ..Growth::default() });
    claim.requested = Some("15Gi".to_owned());
    claim.sizing.is_operator_request = true;
    let lower = Action::GrowClaim { claim: claim.name.clone(), size: "12Gi".to_owned() };
    assert!(w.deeds().contains(&lower));
    w.observed.claims.get_mut("data-c-bookie-hot-0").unwrap().capacity = Some("15Gi".to_owned());
    assert!(!w.deeds().iter().any(|a| matches!(a, Action::GrowClaim { .. } | Action::NoteGrowth { .. })));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn rule_10_a_smaller_size_deletes_only_a_claim_that_never_had_a_volume(
        flaw in proptest::option::of(0..7u8),
        size in prop_oneof![Just("10Gi"), Just("20Gi")],
    ) {
        let mut w = mistyped();
        w.observed.now_s = 1_000;
        resize(&mut w, size);
        set_template(&mut w, size);
        w.pod("c-meta-0").scheduled = false;
        claim(&mut w).bound = false;
        claim(&mut w).sizing.blank_since_s = Some(0);
        match flaw {
            None => {}
            Some(0) => claim(&mut w).bound = true,
            Some(1) => claim(&mut w).lost = true,
            Some(2) => claim(&mut w).uuid = Some("meta-uuid-0".to_owned()),
            Some(3) => claim(&mut w).sizing.blank_since_s = None,
            Some(4) => claim(&mut w).sizing.blank_since_s = Some(990),
            Some(5) => w.pod("c-meta-0").scheduled = true,
            Some(_) => set_template(&mut w, "200Ti"),
        }
        let is_deleted = w.deeds().iter().any(|action| matches!(action, Action::DeleteClaim { .. }));
        prop_assert_eq!(is_deleted, flaw.is_none());
    }
}
