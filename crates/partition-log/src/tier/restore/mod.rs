//! Plans a restore from a bucket: what it brings back, what it leaves out, and whether every object is there. Brokers,
//! `tidemill up` and `tidemill offload verify` all use it, so they agree. It changes nothing.

mod check;
mod omissions;
mod takeover;

use std::fmt;

use futures::future::BoxFuture;
use tidemill_metadata::{State, decode_offsets, decode_point};
use tidemill_offload::{CatalogKey, KeptPoint, Location, Source, Store, StoreConfig, StoreError};
use tidemill_types::{ClusterId, Offset, TopicName};
use uuid::Uuid;

/// Gaps that an error names.
const MAX_NAMED: usize = 5;

/// A restore that is ready to be imported.
pub struct RestorePlan {
    /// The metadata of the new cluster, with all gaps accepted.
    pub state: State,
    /// The catalog that topics, groups and users come from.
    pub catalog: CatalogKey,
    /// The time of the recovery point in milliseconds since the Unix epoch. `None` if the bucket has only catalogs.
    pub recovery_point_ms: Option<i64>,
    /// What the new cluster lacks apart from the gaps, one phrase each.
    pub left_out: Vec<String>,
    /// The records whose objects are missing or damaged, in order.
    pub gaps: Vec<MissingRecords>,
    /// The number of objects that are intact.
    pub objects: u64,
    /// Their size, bytes.
    pub bytes: u64,
}

/// Records whose object is missing or damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingRecords {
    /// The topic.
    pub topic: TopicName,
    /// The partition's index.
    pub partition: u32,
    /// The first offset.
    pub from: Offset,
    /// The offset after the last one.
    pub to: Offset,
    /// What is wrong with which object.
    pub why: String,
}

impl fmt::Display for MissingRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, from, to, why } = self;
        write!(f, "{topic}/{partition} offsets {from} to {}: {why}", to.0 - 1)
    }
}

/// Why a restore cannot be planned.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// No cluster has written a catalog to the prefix.
    #[error("there is no catalog under this prefix")]
    NoCatalog,
    /// The store failed, or the newest catalog or recovery point is damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An object has a valid checksum, and content that this version cannot use.
    #[error("cannot use {0}: {1}")]
    Unusable(String, String),
}

impl RestorePlan {
    /// Reads the newest catalog and recovery point at `source`, and checks the size and footer of every object that they need.
    /// It also reads the blocks that each partition needs to open, and with `blocks` all of them. The same bucket always gives
    /// the same plan.
    ///
    /// # Errors
    /// [`PlanError`].
    pub fn read<'a>(
        config: &'a StoreConfig,
        source: &'a Location,
        blocks: bool,
    ) -> BoxFuture<'a, Result<Self, PlanError>> {
        Box::pin(async move {
            let found = source.find_kept(config).await?;
            let (source, kept) =
                found.as_ref().map_or((source, None), |(prefix, kept)| (prefix, Some(*kept)));
            let mut plan =
                Self::prepare(&Store::open_read_only(config, source)?, &source.to_string(), kept).await?;
            let mut sources = Vec::new();
            for source in &plan.state.restore_record().sources {
                sources.push(Source { location: source.location.parse()?, next_ledger: source.next_ledger });
            }
            // Without a prefix of its own, the store never uses the ID.
            let store = Store::open(config, ClusterId(Uuid::nil()), None, &sources)?;
            check::objects(&mut plan, &store, blocks).await?;
            Ok(plan)
        })
    }

    async fn prepare(store: &Store, url: &str, kept: Option<KeptPoint>) -> Result<Self, PlanError> {
        let unusable = |key: &dyn fmt::Display, why: &dyn fmt::Display| {
            PlanError::Unusable(key.to_string(), why.to_string())
        };
        // First, so that the catalog is at least as new.
        let (point, catalog) = match kept {
            Some(kept) => (kept.point, kept.catalog),
            None => (store.latest_point().await?, store.latest_catalog().await?.ok_or(PlanError::NoCatalog)?),
        };
        let point = match point {
            Some(key) => Some(decode_point(&store.get_point(key).await?).map_err(|e| unusable(&key, &e))?),
            None => None,
        };
        let content = store.get_catalog(catalog).await?;
        let mut state = State::decode(&content.snapshot).map_err(|e| unusable(&catalog, &e))?;
        let recovery_point_ms = point.as_ref().map(|point| point.time_ms);
        let mut left_out;
        let moved = if let Some(point) = point {
            left_out = omissions::of_point(&state, &point);
            state.prepare_recovery(url, point)
        } else {
            let offsets = decode_offsets(&content.offsets).map_err(|e| unusable(&catalog, &e))?;
            left_out = omissions::of_catalog(&state, &offsets);
            state.prepare_restore(url, offsets)
        };
        left_out.extend(omissions::of_moves(&moved));
        left_out.extend(state.describe_missing_sqs_keys());
        state.check().map_err(|why| unusable(&catalog, &why))?;
        Ok(Self { state, catalog, recovery_point_ms, left_out, gaps: Vec::new(), objects: 0, bytes: 0 })
    }

    /// Describes the gaps in one line. `None` if there is none.
    #[must_use]
    pub fn describe_gaps(&self) -> Option<String> {
        let named: Vec<String> = self.gaps.iter().take(MAX_NAMED).map(ToString::to_string).collect();
        let more = match self.gaps.len() - named.len() {
            0 => String::new(),
            more => format!("; and {more} more"),
        };
        (!named.is_empty()).then(|| format!("objects are missing or damaged: {}{more}", named.join("; ")))
    }
}
