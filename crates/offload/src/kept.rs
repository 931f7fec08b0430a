//! The recovery point and the catalog from before a restore, which are kept while the restored cluster has holds.

use bytes::Bytes;
use futures::{TryStreamExt, future::BoxFuture};

use crate::{CatalogKey, Location, Operation, PointKey, Store, StoreConfig, StoreError};

/// The folder of the markers. A prefix followed by it names the newest kept point, and a marker's URL names that marker's.
const FOLDER: &str = "before-restore";

/// What a restored cluster found in the bucket when it took over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptPoint {
    /// The generation of the restore.
    pub generation: u64,
    /// The newest catalog.
    pub catalog: CatalogKey,
    /// The newest recovery point, if there was one.
    pub point: Option<PointKey>,
}

fn marker(generation: u64) -> String {
    format!("{FOLDER}/{generation}")
}

impl Location {
    /// The prefix and the generation, if this has the form `PREFIX/before-restore[/GENERATION]`.
    #[must_use]
    pub fn split_kept(&self) -> Option<(Self, Option<u64>)> {
        let text = self.to_string();
        let (prefix, rest) = text.rsplit_once(&format!("/{FOLDER}"))?;
        let generation = if rest.is_empty() { None } else { Some(rest.strip_prefix('/')?.parse().ok()?) };
        Some((prefix.parse().ok()?, generation))
    }

    /// The prefix and the kept point that this names. `None` for an ordinary prefix.
    ///
    /// # Errors
    /// The store's error.
    pub fn find_kept<'a>(
        &'a self,
        config: &'a StoreConfig,
    ) -> BoxFuture<'a, Result<Option<(Self, KeptPoint)>, StoreError>> {
        Box::pin(async move {
            let Some((prefix, generation)) = self.split_kept() else { return Ok(None) };
            let kept = Store::open_read_only(config, &prefix)?.kept_point(generation).await?;
            Ok(kept.map(|kept| (prefix, kept)))
        })
    }
}

impl Store {
    /// Protects the newest recovery point and catalog from pruning. A second call for one generation changes nothing. It does
    /// not need the claim, because it has to precede every other write.
    ///
    /// # Errors
    /// The store's error.
    pub fn keep_point(&self, generation: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let bucket = self.own().filter(|_| self.is_writable()).ok_or(StoreError::ReadOnly)?;
            // First, so that the catalog is at least as new.
            let point = self.latest_point().await?.map(|key| key.to_string()).unwrap_or_default();
            let Some(catalog) = self.latest_catalog().await? else { return Ok(()) };
            let text = Bytes::from(format!("{catalog}\n{point}\n"));
            self.stats().count(Operation::Put, bucket.backend.create(&marker(generation), text).await)
        })
    }

    /// The kept points, oldest first.
    ///
    /// # Errors
    /// The store's error, or [`StoreError::Corrupt`].
    pub fn kept_points(&self) -> BoxFuture<'_, Result<Vec<KeptPoint>, StoreError>> {
        Box::pin(async move {
            let Some(bucket) = self.own() else { return Ok(Vec::new()) };
            let (mut items, mut all) = (bucket.list(FOLDER), Vec::new());
            while let Some(item) = items.try_next().await? {
                let name = item.key.strip_prefix(FOLDER).and_then(|rest| rest.strip_prefix('/'));
                let Some(generation) = name.and_then(|name| name.parse().ok()) else { continue };
                let bytes = bucket.get(&item.key, None).await?.bytes;
                let mut lines = str::from_utf8(&bytes).unwrap_or_default().lines();
                let catalog = lines.next().and_then(CatalogKey::parse);
                let catalog = catalog.ok_or_else(|| StoreError::corrupt(&item.key, "it names no catalog"))?;
                let at = all.partition_point(|kept: &KeptPoint| kept.generation < generation);
                all.insert(
                    at,
                    KeptPoint { generation, catalog, point: lines.next().and_then(PointKey::parse) },
                );
            }
            Ok(all)
        })
    }

    /// The kept point of one restore, or else the newest.
    ///
    /// # Errors
    /// As [`Self::kept_points`].
    pub fn kept_point(
        &self,
        generation: Option<u64>,
    ) -> BoxFuture<'_, Result<Option<KeptPoint>, StoreError>> {
        Box::pin(async move {
            let all = self.kept_points().await?;
            Ok(all.into_iter().rfind(|kept| generation.is_none_or(|wanted| kept.generation == wanted)))
        })
    }

    /// Lets these points be pruned like any other.
    ///
    /// # Errors
    /// The store's error.
    pub fn release_points<'a>(
        &'a self,
        kept: &'a [KeptPoint],
        _: tidemill_types::gate::Permit,
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let markers: Vec<String> = kept.iter().map(|kept| marker(kept.generation)).collect();
            self.writable().await?.0.delete(markers).await
        })
    }

    /// Deletes old catalogs or recovery points, except the kept ones.
    pub(crate) async fn prune(&self, mut old: Vec<String>) -> Result<(), StoreError> {
        if old.is_empty() {
            return Ok(());
        }
        for kept in self.kept_points().await? {
            let (catalog, point) = (kept.catalog.to_string(), kept.point.map(|key| key.to_string()));
            old.retain(|key| *key != catalog && Some(key) != point.as_ref());
        }
        self.writable().await?.0.delete(old).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_folder_of_the_markers_or_a_marker_names_a_kept_point() {
        let split = |url: &str| {
            let found = url.parse::<Location>().unwrap().split_kept();
            found.map(|(prefix, generation)| (prefix.to_string(), generation))
        };
        assert_eq!(split("s3://b/p/before-restore"), Some(("s3://b/p".to_owned(), None)));
        assert_eq!(split("s3://b/before-restore/7"), Some(("s3://b".to_owned(), Some(7))));
        for ordinary in
            ["s3://b/p", "s3://before-restore", "s3://b/before-restore-2", "s3://b/before-restore/p"]
        {
            assert_eq!(split(ordinary), None, "{ordinary}");
        }
    }
}
