//! Finds the record with the largest timestamp in a partition.
//!
//! The log only finds the first record at or after a time, so the search looks up later and later times, and then bisects.

use futures::future::BoxFuture;
use tidemill_partition_log::OffsetSpec;

use super::Reads;
use crate::{
    access::RequestContext,
    api::{FoundOffset, OffsetQuery},
    error::RequestError,
    limits,
};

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
    /// `first` is the result of a lookup at time 0.
    fn new(first: Found) -> Self {
        Self { best: first, step: 1, limit: i64::MAX }
    }

    /// The time to look up next, unless the search is over.
    fn probe(&self) -> Option<i64> {
        let best = self.best.as_ref().ok().filter(|found| found.offset.is_some())?.timestamp_ms;
        (best < self.limit).then(|| best + self.step.min((self.limit - best - 1) / 2 + 1))
    }

    /// Applies the result of the lookup at time `ms`.
    fn advance(&mut self, ms: i64, found: Found) {
        match found {
            Ok(FoundOffset { offset: None, .. }) => self.limit = ms - 1,
            found => (self.best, self.step) = (found, self.step.saturating_mul(16)),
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
            let first: Vec<_> = (0..queries.len()).map(|index| at(index, 0)).collect();
            let mut searches: Vec<_> =
                self.look_up_all(ctx, &first).await.into_iter().map(Search::new).collect();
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

    /// Searches a log with these timestamps, and returns the offset that it finds.
    fn largest(timestamps: &[i64]) -> Option<Offset> {
        let look_up = |ms: i64| {
            let found = (0..).zip(timestamps).find(|(_, at)| **at >= ms);
            let (offset, timestamp_ms) = found.map_or((None, -1), |(offset, at)| (Some(Offset(offset)), *at));
            Ok(FoundOffset { epoch: Epoch(1), offset, timestamp_ms })
        };
        let mut search = Search::new(look_up(0));
        while let Some(ms) = search.probe() {
            search.advance(ms, look_up(ms));
        }
        search.best.unwrap().offset
    }

    #[test]
    fn the_search_finds_the_first_record_with_the_largest_timestamp() {
        assert_eq!(largest(&[]), None);
        assert_eq!(largest(&[0]), Some(Offset(0)));
        assert_eq!(largest(&[5, 900, 7, 901, 901, 3]), Some(Offset(3)));
        assert_eq!(largest(&[1, i64::MAX, 2]), Some(Offset(1)));
    }
}
