//! Joins the results of consecutive records of a partition.

use std::collections::BTreeMap;

use tidemill_broker_base::api::{Published, PublishedRun, PublishedRuns};

/// Appends `count` records, of which the first has the result `first`, to the runs of their partition.
pub(super) fn push_run(runs: &mut Vec<PublishedRun>, first: Published, count: u32) {
    if let Some(run) = runs.last_mut().filter(|run| continues(run, &first)) {
        run.count += count;
    } else {
        runs.push(PublishedRun { first, count });
    }
}

fn continues(run: &PublishedRun, next: &Published) -> bool {
    match (&run.first.offset, &next.offset) {
        (Ok(Some(base)), Ok(Some(offset))) => base.0 + i64::from(run.count) == offset.0,
        (before, after) => before == after,
    }
}

/// The results of a request whose records have gone to the partitions in `routes`.
pub(super) fn with_routes(routes: Vec<u32>, runs: Vec<PublishedRun>) -> PublishedRuns {
    let is_uniform = runs.windows(2).all(|pair| pair[0].first.partition == pair[1].first.partition);
    PublishedRuns { partitions: if is_uniform { Vec::new() } else { routes }, runs }
}

/// The same, given the result of each record.
pub(super) fn join_results(results: Vec<Published>) -> PublishedRuns {
    let routes = results.iter().map(|result| result.partition).collect();
    let mut runs: BTreeMap<u32, Vec<PublishedRun>> = BTreeMap::new();
    for result in results {
        push_run(runs.entry(result.partition).or_default(), result, 1);
    }
    with_routes(routes, runs.into_values().flatten().collect())
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::error::RequestError;
    use tidemill_types::Offset;

    use super::*;

    #[test]
    fn a_run_ends_where_the_offsets_jump_or_the_result_changes() {
        let at = |partition, offset| Published { partition, offset: Ok(Some(Offset(offset))) };
        let unknown = Published { partition: 1, offset: Ok(None) };
        let failed = Published { partition: 1, offset: Err(RequestError::deadline()) };
        let joined = join_results(vec![
            unknown.clone(),
            at(0, 5),
            unknown.clone(),
            at(0, 6),
            at(1, 7),
            at(0, 9),
            failed.clone(),
            failed.clone(),
        ]);
        assert_eq!(joined.partitions, [1, 0, 1, 0, 1, 0, 1, 1]);
        let runs: Vec<_> = joined.runs.into_iter().map(|run| (run.first, run.count)).collect();
        assert_eq!(runs, [(at(0, 5), 2), (at(0, 9), 1), (unknown, 2), (at(1, 7), 1), (failed, 2)]);
        assert!(join_results(vec![at(3, 0), at(3, 8)]).partitions.is_empty());
    }
}
