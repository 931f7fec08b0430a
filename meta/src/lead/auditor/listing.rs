//! Asks a bookie what its ledgers take on its disks.

use std::time::Duration;

use tidemill_ledger::{
    BookieInfo,
    transport::{Target, Transport},
};
use tidemill_types::ClusterId;

use super::sizes::Size;

const PAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Sizes take 24 bytes each. The ledgers after this many count with their lengths.
const MAX_LEDGERS: usize = 2_000_000;

/// Returns the sizes in order of ID, or `None` if the bookie does not respond.
pub(super) async fn list_sizes(
    transport: &dyn Transport,
    cluster: ClusterId,
    bookie: &BookieInfo,
) -> Option<Vec<Size>> {
    let target = Target {
        cluster,
        bookie: bookie.id,
        incarnation: bookie.incarnation,
        endpoint: bookie.endpoint.clone(),
    };
    let mut sizes: Vec<Size> = Vec::new();
    while sizes.len() < MAX_LEDGERS {
        let request = transport.list_ledgers(target.clone(), sizes.last().map(|size| size.ledger));
        match tokio::time::timeout(PAGE_TIMEOUT, request).await {
            Ok(Ok(page)) if page.is_empty() => break,
            Ok(Ok(page)) => sizes.extend(page.into_iter().map(Size::from)),
            failed => {
                tracing::debug!(bookie = %bookie.id, ?failed, "cannot list a bookie's ledgers; will retry");
                return None;
            }
        }
    }
    Some(sizes)
}
