//! Narrows a token to the processed part of its response. No I/O happens here.

use std::collections::BTreeMap;

use tidemill_broker_base::{
    api::PartitionRef,
    error::{RequestError, quoted},
};
use tidemill_types::Offset;

use super::token::{NUMBERS_PER_RESPONSE, Token};

/// The token that commits everything before the `pending` offsets. `named` names the partitions of `token`, except those of
/// deleted topics.
///
/// Its number is lower than that of `token` by the offsets that are still pending, and higher than that of any earlier
/// response. The coordinator therefore ignores it after a commit with more progress.
pub(super) fn narrow(
    mut token: Token,
    named: &[Option<PartitionRef>],
    pending: &[(String, u32, Offset)],
) -> Result<Token, RequestError> {
    let pending = locate(&token, named, pending)?;
    let left = pending.iter().map(|(at, offset)| token.offsets[*at].1.0.abs_diff(offset.0));
    let left = left.fold(0, u64::saturating_add);
    // Such requests would share one number, so they must all commit the same: the earlier responses.
    let is_too_far = left >= NUMBERS_PER_RESPONSE - 1;
    for (at, ((_, end), span)) in token.offsets.iter_mut().zip(&token.spans).enumerate() {
        *end = if is_too_far { first(*end, *span) } else { pending.get(&at).copied().unwrap_or(*end) };
    }
    token.number = token.number.saturating_sub(left.min(NUMBERS_PER_RESPONSE - 1));
    Ok(token)
}

/// Validates the pending offsets, and returns them by their index in the token.
fn locate(
    token: &Token,
    named: &[Option<PartitionRef>],
    pending: &[(String, u32, Offset)],
) -> Result<BTreeMap<usize, Offset>, RequestError> {
    let indexes: BTreeMap<(&str, u32), usize> = named
        .iter()
        .enumerate()
        .filter_map(|(at, p)| p.as_ref().map(|p| ((p.topic.as_str(), p.partition), at)))
        .collect();
    let has_deleted_topic = indexes.len() < named.len();
    let mut found = BTreeMap::new();
    for (i, (topic, partition, offset)) in pending.iter().enumerate() {
        let given = || format!("{}/{partition}", quoted(topic));
        let Some(&at) = indexes.get(&(topic.as_str(), *partition)) else {
            if has_deleted_topic {
                continue;
            }
            let allowed = "a partition with records in the token's response";
            return Err(RequestError::invalid(&format!("pending[{i}].partition"), given(), allowed));
        };
        let end = token.offsets[at].1;
        let start = token.spans.get(at).map_or(Offset(0), |s| first(end, *s));
        if !(start..=end).contains(offset) {
            let allowed = format!("{} to {}, the offsets of the token's response", start.0, end.0);
            return Err(RequestError::invalid(&format!("pending[{i}].offset"), offset.0, &allowed));
        }
        if found.insert(at, *offset).is_some() {
            let allowed = "each partition only once";
            return Err(RequestError::invalid(&format!("pending[{i}].partition"), given(), allowed));
        }
    }
    Ok(found)
}

fn first(end: Offset, span: u64) -> Offset {
    Offset(end.0.saturating_sub_unsigned(span).max(0))
}

#[cfg(test)]
mod tests {
    use tidemill_types::{GroupName, PartitionId, TopicId};

    use super::*;

    const NUMBER: u64 = 2 * NUMBERS_PER_RESPONSE;

    /// Narrows a token whose partitions 0 and 1 end at `end`. Returns its number and its offsets.
    fn narrowed(end: i64, spans: [u64; 2], pending: &[(u32, i64)]) -> Result<(u64, Vec<i64>), String> {
        let token = Token {
            group: GroupName::new("g").unwrap(),
            member: "m".into(),
            epoch: 1,
            number: NUMBER,
            offsets: (0..2).map(|index| (PartitionId { topic: TopicId(1), index }, Offset(end))).collect(),
            incomplete: false,
            spans: spans.into(),
        };
        let named =
            [0, 1].map(|partition| Some(PartitionRef { topic: "t".into(), topic_id: None, partition }));
        let pending: Vec<_> =
            pending.iter().map(|&(p, offset)| ("t".to_owned(), p, Offset(offset))).collect();
        let token = narrow(token, &named, &pending).map_err(|e| e.violation().unwrap().0.to_owned())?;
        Ok((token.number, token.offsets.iter().map(|(_, offset)| offset.0).collect()))
    }

    #[test]
    fn more_progress_has_a_higher_number() {
        let after = |pending: &[(u32, i64)]| narrowed(20, [10, 5], pending).unwrap();
        assert_eq!(after(&[(0, 10), (1, 15)]), (NUMBER - 15, vec![10, 15]));
        assert_eq!(after(&[(1, 16)]), (NUMBER - 4, vec![20, 16]));
        assert_eq!(after(&[]), (NUMBER, vec![20, 20]));
    }

    #[test]
    fn a_pending_offset_must_be_in_the_response() {
        let refused = |pending: &[(u32, i64)]| narrowed(20, [10, 0], pending).unwrap_err();
        for outside in [(0, -1), (0, 9), (0, 21), (1, 19)] {
            assert_eq!(refused(&[outside]), "pending[0].offset");
        }
        assert_eq!(refused(&[(2, 15)]), "pending[0].partition");
        assert_eq!(refused(&[(0, 15), (0, 16)]), "pending[1].partition");
    }

    #[test]
    fn progress_that_cannot_be_numbered_commits_only_what_is_safe() {
        let end = 1 << 40;
        let too_far = narrowed(end, [1 << 40, 5], &[(0, 7)]);
        assert_eq!(too_far, Ok((NUMBERS_PER_RESPONSE + 1, vec![0, end - 5])));
    }
}
