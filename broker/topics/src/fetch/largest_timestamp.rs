//! Finds the record with the largest timestamp in a partition.
//!
//! The log only finds the first record at or after a time, so the search starts at the largest timestamp that the partition has
//! seen. If that record is deleted or hidden, it looks up earlier and earlier times until it finds one, then later ones, and bisects.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::{FoundOffset, OffsetQuery},
    error::RequestError,
    limits,
};
use tidemill_partition_log::OffsetSpec;

use super::Reads;

type Found = Result<FoundOffset, RequestError>;

/// The search in one partition.
struct Search {
    /// The first record with the largest timestamp so far.
    best: Found,
    step: i64,
    /// No record has a larger timestamp.
    limit: i64,
}

impl Search {
    /// `first` is the result of a lookup at `limit`.
    fn new(limit: i64, first: Found) -> Self {
        let is_missing = matches!(first, Ok(FoundOffset { offset: None, .. }));
        Self { best: first, step: 16, limit: limit - i64::from(is_missing) }
    }

    /// The time to look up next, unless the search is over.
    fn probe(&self) -> Option<i64> {
        let found = self.best.as_ref().ok()?;
        if found.offset.is_none() {
            return (self.limit >= 0).then(|| (self.limit - self.step).max(0));
        }
        let best = found.timestamp_ms;
        (best < self.limit).then(|| best + self.step.min((self.limit - best - 1) / 2 + 1))
    }

    /// Applies the result of the lookup at time `ms`.
    fn advance(&mut self, ms: i64, found: Found) {
        let is_descending = matches!(self.best, Ok(FoundOffset { offset: None, .. }));
        let longer = self.step.saturating_mul(16);
        if matches!(found, Ok(FoundOffset { offset: None, .. })) {
            self.limit = ms - 1;
            if is_descending {
                self.step = longer;
            }
        } else {
            self.best = found;
            self.step = if is_descending { 1 } else { longer };
        }
    }
}

impl Reads {
    /// Returns, for each query, the first record with the largest timestamp in its partition, which this broker must own.
    /// The queries' `spec` is ignored.
    pub fn find_largest_timestamps<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queries: Vec<OffsetQuery>,
    ) -> BoxFuture<'a, Vec<Result<FoundOffset, RequestError>>> {
        Box::pin(async move {
            let at =
                |index: usize, ms| OffsetQuery { spec: OffsetSpec::Timestamp(ms), ..queries[index].clone() };
            let limits: Vec<i64> = queries.iter().map(|q| self.largest_seen(q).unwrap_or(i64::MAX)).collect();
            let first: Vec<_> = limits.iter().enumerate().map(|(index, limit)| at(index, *limit)).collect();
            let found = self.look_up_all(ctx, &first).await;
            let mut searches: Vec<_> =
                limits.into_iter().zip(found).map(|(limit, found)| Search::new(limit, found)).collect();
            loop {
                let probes: Vec<(usize, i64)> =
                    searches.iter().enumerate().filter_map(|(index, s)| Some((index, s.probe()?))).collect();
                if probes.is_empty() {
                    return searches.into_iter().map(|search| search.best).collect();
                }
                let next: Vec<_> = probes.iter().map(|&(index, ms)| at(index, ms)).collect();
                let results = self.look_up_all(ctx, &next).await;
                for ((index, ms), found) in probes.into_iter().zip(results) {
                    searches[index].advance(ms, found);
                }
            }
        })
    }

    /// The largest timestamp that a partition has ever had, and at least 0. If it is not served here, the lookup reports why.
    fn largest_seen(&self, query: &OffsetQuery) -> Option<i64> {
        let topic = self.metadata.topic(&query.topic).ok()?;
        let log = self.ownership.log(&topic, topic.partition(query.partition).ok()?, query.epoch).ok()?;
        Some(log.current_end()?.max_timestamp_ms.max(0))
    }

    /// Returns one result for each query, however many there are.
    async fn look_up_all(&self, ctx: &RequestContext, queries: &[OffsetQuery]) -> Vec<Found> {
        let mut results = Vec::with_capacity(queries.len());
        for chunk in queries.chunks(limits::MAX_LIST_OFFSETS) {
            match self.list_offsets(ctx, chunk.to_vec()).await {
                Ok(found) => results.extend(found),
                Err(error) => results.extend(std::iter::repeat_n(Err(error), chunk.len())),
            }
        }
        results
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{Epoch, Offset};

    use super::*;

    /// Searches a log with these timestamps that has seen `limit`. Returns the offset that it finds, and the number of lookups.
    fn largest(timestamps: &[i64], limit: i64) -> (Option<Offset>, usize) {
        let look_up = |ms: i64| {
            let found = (0..).zip(timestamps).find(|(_, at)| **at >= ms);
            let (offset, timestamp_ms) = found.map_or((None, -1), |(offset, at)| (Some(Offset(offset)), *at));
            Ok(FoundOffset { epoch: Epoch(1), offset, timestamp_ms })
        };
        let (mut search, mut lookups) = (Search::new(limit, look_up(limit)), 1);
        while let Some(ms) = search.probe() {
            search.advance(ms, look_up(ms));
            lookups += 1;
        }
        (search.best.unwrap().offset, lookups)
    }

    #[test]
    fn one_lookup_finds_the_first_record_with_the_largest_timestamp() {
        assert_eq!(largest(&[], 0), (None, 1));
        assert_eq!(largest(&[0], 0), (Some(Offset(0)), 1));
        assert_eq!(largest(&[5, 900, 7, 901, 901, 3], 901), (Some(Offset(3)), 1));
        assert_eq!(largest(&[1, i64::MAX, 2], i64::MAX), (Some(Offset(1)), 1));
    }

    #[test]
    fn the_search_finds_the_largest_timestamp_that_is_left() {
        for limit in [902, 917, 918, 5_000, i64::MAX] {
            assert_eq!(largest(&[], limit).0, None);
            assert_eq!(largest(&[0], limit).0, Some(Offset(0)));
            assert_eq!(largest(&[5, 900, 7, 901, 901, 3], limit).0, Some(Offset(3)));
        }
    }
}
