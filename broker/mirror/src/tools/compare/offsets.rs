//! Compares the groups' offsets. One that differs gets time to be copied, because lag is no difference.

use std::collections::BTreeMap;

use tidemill_broker_core::api::JobTopic;
use tidemill_proto::v1;
use tidemill_types::{GroupName, Offset, TopicName};
use tokio::time::Instant;

use crate::tools::run::{Result, Run};

/// A group's offsets in one partition.
#[derive(Clone, Copy, Debug)]
struct Pair {
    source: Offset,
    here: Option<Offset>,
    /// Whether a consumer has committed `here`. That is known only until the promotion.
    is_own: bool,
    /// The end of the copied records.
    end: Offset,
    is_promoted: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Follows,
    /// The group has moved to this cluster before the promotion.
    Ahead,
    Differs,
}

/// Evaluates the offset here against what the source had at the `first` reading and has `now`.
fn verdict(first: Pair, now: Pair) -> Verdict {
    let (a, b) = (first.source.min(first.end), now.source.min(now.end));
    match now.here {
        Some(here) if now.is_promoted && here >= b => Verdict::Follows,
        Some(here) if (a.min(b)..=a.max(b)).contains(&here) => Verdict::Follows,
        Some(here) if now.is_own && here > b => Verdict::Ahead,
        _ => Verdict::Differs,
    }
}

type Pairs = BTreeMap<(GroupName, TopicName, u32), Pair>;

async fn read(run: &Run<'_>, topics: &[&JobTopic]) -> Result<Pairs> {
    // In this order, the offset here is never newer than what it is compared with.
    let (positions, _memory) = run.retry(|| run.job.positions()).await?;
    let local: BTreeMap<_, _> = positions.iter().map(|p| ((&p.group, p.partition), p)).collect();
    let (mut by_name, mut pairs) = (BTreeMap::new(), Pairs::new());
    for topic in topics {
        by_name.insert(&topic.record.name, (*topic, run.retry(|| run.job.bounds(topic)).await?));
    }
    for group in run.source_groups(topics).await?.into_values().filter(|group| !group.is_queue) {
        for offset in group.offsets {
            let Some((topic, bounds)) = by_name.get(&offset.topic) else { continue };
            let Some(bounds) = bounds.get(offset.partition as usize) else { continue };
            let found = local.get(&(&group.name, topic.partition(offset.partition)));
            let pair = Pair {
                source: offset.offset,
                here: found.and_then(|position| position.offset),
                is_own: found.is_some_and(|position| !position.is_copied),
                end: topic.promoted_end(offset.partition).unwrap_or(bounds.end),
                is_promoted: topic.promoted().is_some(),
            };
            pairs.insert((group.name.clone(), offset.topic, offset.partition), pair);
        }
    }
    Ok(pairs)
}

pub(super) async fn compare(run: &Run<'_>, topics: &[&JobTopic]) -> Result<()> {
    run.begin("comparing the groups' offsets", 0).await;
    let mut open = read(run, topics).await?;
    let (mut latest, start, mut is_last) = (open.clone(), Instant::now(), false);
    loop {
        for (key, first) in std::mem::take(&mut open) {
            // The source has deleted the offset meanwhile.
            let Some(&now) = latest.get(&key) else { continue };
            let verdict = verdict(first, now);
            if verdict == Verdict::Differs && !is_last && !now.is_promoted {
                open.insert(key, first);
                continue;
            }
            let ((group, topic, index), Pair { here, source, .. }) = (key, now);
            let shown = here.map_or_else(|| "none".to_owned(), |offset| offset.to_string());
            let message = format!(
                "group {group} has offset {source} in partition {index} at the source, and {shown} here"
            );
            match verdict {
                Verdict::Follows => {}
                Verdict::Ahead => run.warn("GroupAhead", Some(&topic), message).await,
                Verdict::Differs => run.error("OffsetsDiffer", Some(&topic), message).await,
            }
            let offset = Some(v1::MirrorToolOffset {
                group: group.to_string(),
                topic: topic.to_string(),
                partition: index,
                here: here.map(|offset| offset.0),
                source: Some(source.0),
            });
            run.job.report(v1::MirrorToolEvent { offset, ..Default::default() }).await;
        }
        if open.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(run.timing.positions / 2).await;
        is_last = start.elapsed() >= run.timing.patience;
        latest = read(run, topics).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_may_lag_or_be_clamped_but_not_stay_behind() {
        let first =
            Pair { source: Offset(5), here: None, is_own: false, end: Offset(20), is_promoted: false };
        let at = |here| Pair { source: Offset(9), here: Some(Offset(here)), ..first };
        for (now, expected) in [
            (first, Verdict::Differs),
            (at(4), Verdict::Differs),
            (at(7), Verdict::Follows),
            (at(10), Verdict::Differs),
            (Pair { is_own: true, ..at(10) }, Verdict::Ahead),
            (Pair { is_own: true, ..at(4) }, Verdict::Differs),
            (Pair { is_own: true, is_promoted: true, ..at(4) }, Verdict::Differs),
            (Pair { is_promoted: true, ..at(4) }, Verdict::Differs),
            (Pair { is_own: true, is_promoted: true, ..at(30) }, Verdict::Follows),
        ] {
            assert_eq!(verdict(first, now), expected, "{now:?}");
        }
        let clamped = Pair { end: Offset(3), ..at(3) };
        assert_eq!(verdict(clamped, clamped), Verdict::Follows);
    }
}
