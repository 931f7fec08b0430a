//! Validates the start of a stream and applies its defaults.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemill_broker_base::{
    access::RequestContext,
    api::{ConsumeRequest, ConsumeStreamStart},
    error::RequestError,
    names::user_topic_name,
};
use tidemill_record::Compression;
use tidemill_types::{
    ErrorCode, Offset, PartitionId,
    give_up::{self, GiveUp},
};

use super::resumption::{self, Resumed};
use crate::messages::{
    Messages,
    consume::{
        MAX_PARTITIONS,
        options::{Options, partition_offsets},
        positions::Grant,
        selection::renamed,
    },
};

const DEFAULT_WINDOW: u32 = 16 << 20;
const MIN_WINDOW: u32 = 64 << 10;
const MAX_WINDOW: u32 = 1 << 30;

pub(super) struct StreamOptions {
    pub(super) consume: Options,
    /// In bytes.
    pub(super) window: u32,
    pub(super) codecs: Vec<Compression>,
    /// The indexes of the partitions to read. Empty: all.
    partitions: BTreeSet<u32>,
    pub(super) until_end: bool,
    /// In milliseconds since the Unix epoch.
    pub(super) until_ms: Option<i64>,
    pub(super) report_caught_up: bool,
    /// The ends that the client has given.
    pub(super) ends: BTreeMap<PartitionId, Offset>,
    pub(super) is_resumable: bool,
    /// Only a resumable stream has one.
    pub(super) dead_letter_topic: Option<String>,
    /// When a record goes there.
    pub(super) give_up: GiveUp,
}

impl StreamOptions {
    /// For a resumable stream, it also returns what that takes over.
    pub(super) async fn new(
        messages: &Arc<Messages>,
        ctx: &RequestContext,
        start: ConsumeStreamStart,
    ) -> Result<(Self, Option<Resumed>), RequestError> {
        let window = start.window_bytes.unwrap_or(DEFAULT_WINDOW);
        if !(MIN_WINDOW..=MAX_WINDOW).contains(&window) {
            let allowed = format!("{MIN_WINDOW} to {MAX_WINDOW}, or 0 for the default");
            return Err(RequestError::invalid("window_bytes", window, &allowed));
        }
        check_combination(&start)?;
        let give_up = give_up_rule(&start)?;
        let ConsumeStreamStart {
            consume,
            batch_codecs: codecs,
            partitions,
            until_end,
            ends,
            resumption,
            dead_letter_topic,
            transform,
            until_ms,
            report_caught_up,
            ..
        } = start;
        let request = ConsumeRequest {
            max_records: None,
            max_uncommitted_bytes: None,
            max_uncommitted_records: None,
            ..consume
        };
        let mut consume = Options::new(messages, ctx, request).await?;
        consume.transforms = transform;
        let topics = consume.selection.topics(&messages.metadata, ctx);
        let ends = partition_offsets("ends", &ends, &consume.selection, &topics)?;
        if let Some(topic) = topics.first() {
            for (i, index) in partitions.iter().enumerate() {
                topic.partition(*index).map_err(|e| renamed(e, &format!("partitions[{i}]")))?;
            }
        }
        if let Some(name) = &dead_letter_topic {
            user_topic_name("dead_letter_topic", name).map_err(|e| renamed(e, "dead_letter_topic"))?;
        }
        let mut resumed = None;
        if let Some((given, join)) = resumption.zip(consume.join.as_mut()) {
            resumed = Some(resumption::accept(given, join)?);
        }
        let (partitions, is_resumable) = (partitions.into_iter().collect(), resumed.is_some());
        let dead_letter_topic = if is_resumable { dead_letter_topic } else { None };
        Ok((
            Self {
                consume,
                window,
                codecs,
                partitions,
                until_end,
                until_ms,
                report_caught_up,
                ends,
                is_resumable,
                dead_letter_topic,
                give_up,
            },
            resumed,
        ))
    }

    /// Leaves out the partitions that the client has not asked for.
    pub(super) fn chosen(&self, mut grants: Vec<Grant>) -> Vec<Grant> {
        grants.retain(|(id, _)| self.partitions.is_empty() || self.partitions.contains(&id.index));
        grants
    }

    pub(super) fn names_partitions(&self) -> bool {
        !self.partitions.is_empty()
    }
}

fn give_up_rule(start: &ConsumeStreamStart) -> Result<GiveUp, RequestError> {
    let (field, why, allowed) = match (start.give_up_after_ms, start.max_attempts) {
        (None, None) => return Ok(GiveUp::default()),
        _ if start.dead_letter_topic.is_none() => {
            ("dead_letter_topic", "it is not set", "a topic with give_up_after_ms or max_attempts")
        }
        (Some(_), Some(_)) => ("max_attempts", "give_up_after_ms is set too", "only one of them"),
        (None, Some(count)) => return Ok(GiveUp::Count(count)),
        (Some(ms), None) if give_up::AFTER_MS.contains(&ms) => return Ok(GiveUp::After(ms)),
        (Some(ms), None) => {
            return Err(RequestError::invalid(
                "give_up_after_ms",
                ms,
                "1 second to 366 days, or 0 for one hour",
            ));
        }
    };
    Err(RequestError::invalid_because(field, why, allowed))
}

fn check_combination(start: &ConsumeStreamStart) -> Result<(), RequestError> {
    let ConsumeStreamStart { consume, partitions, until_end, ends, .. } = start;
    RequestError::check_count("partitions", partitions.len(), 0, MAX_PARTITIONS)?;
    RequestError::check_count("ends", ends.len(), 0, MAX_PARTITIONS)?;
    if !consume.filter.is_empty() {
        let why = "this method does not filter; use Consume";
        return Err(RequestError::field(ErrorCode::Unsupported, "filter", why, "no filter"));
    }
    let has_group = consume.group.is_some();
    let (field, why, allowed) = if !partitions.is_empty() && has_group {
        ("partitions", "a group assigns the partitions", "no partitions when group is set")
    } else if !partitions.is_empty() && consume.topics.len() != 1 {
        ("partitions", "the request does not name exactly one topic", "partitions only with one topic")
    } else if *until_end && has_group {
        ("until_end", "a group's stream has no end", "false when group is set")
    } else if !ends.is_empty() && !until_end {
        ("ends", "until_end is not set", "no ends without until_end")
    } else if start.resumption.is_some() && !has_group {
        ("resumption", "only a group's member can be resumed", "no resumption without a group")
    } else if start.transform && start.resumption.is_none() {
        ("transform", "resumption is not set", "true only with a group and resumption")
    } else if start.until_ms.is_some_and(|ms| ms < 0) {
        ("until_ms", "it is negative", "milliseconds since the Unix epoch")
    } else if start.until_ms.is_some() && !until_end {
        ("until_ms", "until_end is not set", "a time only with until_end")
    } else if start.report_caught_up && (has_group || *until_end) {
        ("report_caught_up", "group or until_end is set", "true only without both")
    } else {
        return Ok(());
    };
    Err(RequestError::invalid_because(field, why, allowed))
}
