//! The progress of drains, and the estimates before them, as the quorum's leader reports them.

use std::collections::BTreeMap;

use tidemill_meta_client::PlacementStatus;

/// A bookie's drain, or the estimate for one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DrainView {
    /// The estimated time until the bookie is empty.
    pub remaining_ms: u64,
    /// The share of its bytes that has left it during the drain.
    pub percent: u64,
    /// Whether the drain has stopped making progress.
    pub is_stalled: bool,
}

/// The drains by the UUID of their bookie.
pub(super) fn by_bookie(placement: &PlacementStatus) -> BTreeMap<String, DrainView> {
    let mut drains = BTreeMap::new();
    for drain in &placement.drains {
        let Ok(uuid) = uuid::Uuid::from_slice(&drain.bookie) else { continue };
        let total =
            drain.moved_bytes.saturating_add(drain.remaining_bytes).saturating_add(drain.offloaded_bytes);
        let percent = drain.moved_bytes.saturating_mul(100).checked_div(total).unwrap_or(0);
        drains.insert(
            uuid.to_string(),
            DrainView { remaining_ms: drain.remaining_ms, percent, is_stalled: drain.stalled },
        );
    }
    drains
}
