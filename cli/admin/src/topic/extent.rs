//! The offsets and sizes in `topic describe`.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt, stream};
use tidemill_client::{Client, v1};

/// Partitions that are asked at once.
const CONCURRENCY: usize = 32;
/// Partitions whose owner has not responded by then are shown without figures.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The first offset, the end offset and the bytes of one replica on the bookies, by partition.
pub(super) async fn of(client: &Client, topic: &v1::Topic) -> BTreeMap<u32, (i64, i64, u64)> {
    let admin = client.admin();
    let one = async |index| {
        let t = admin.describe_tiers(&topic.name, index).await.ok()?;
        Some((index, (t.log_start, t.high_watermark, t.local_bytes)))
    };
    let owned = topic.partitions.iter().filter(|p| !p.owner.is_empty()).map(|p| one(p.index));
    let found = stream::iter(owned).buffer_unordered(CONCURRENCY).take_until(tokio::time::sleep(TIMEOUT));
    found.filter_map(std::future::ready).collect().await
}
