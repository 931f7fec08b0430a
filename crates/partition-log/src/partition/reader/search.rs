//! Binary search over the entries of a ledger.

use tidemill_types::{EntryId, Offset};

use crate::{
    FetchError,
    envelope::{Envelope, Kind},
    partition::entries::read_envelope,
    source::ReadHandle,
};

/// Finds the first `data` or `lost` entry within the bounds that matches, with O(log n) header reads. Once `matches`
/// is true it must stay true for later entries. `offset` is the position that errors name.
pub(super) async fn search(
    handle: &dyn ReadHandle,
    (low, high): (EntryId, Option<EntryId>),
    offset: Offset,
    matches: impl Fn(&Envelope) -> bool,
) -> Result<Option<EntryId>, FetchError> {
    let mut low = low.0;
    // The entry at `high` is known to match, unless `high` is the end of the ledger.
    let mut found = high;
    let mut high = high.map_or(handle.last_entry().0 + 1, |h| h.0);
    while low < high {
        let middle = low + (high - low) / 2;
        let mut at = middle;
        let mut matched = None;
        while at < high && matched.is_none() {
            let e = read_envelope(handle, EntryId(at), offset).await?;
            if matches!(e.kind, Kind::Data | Kind::Lost) {
                matched = Some(matches(&e));
            } else {
                at += 1;
            }
        }
        match matched {
            Some(true) => {
                found = Some(EntryId(at));
                high = middle;
            }
            Some(false) => low = at + 1,
            None => high = middle,
        }
    }
    Ok(found)
}
