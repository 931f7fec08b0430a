//! Validates the start of a stream and applies its defaults.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemill_record::Compression;
use tidemill_types::{ErrorCode, Offset, PartitionId};

use crate::{
    access::RequestContext,
    api::{ConsumeRequest, ConsumeStreamStart},
    error::RequestError,
    messages::{
        Messages,
        consume::{
            MAX_PARTITIONS,
            options::{Options, partition_offsets},
            positions::Grant,
            selection::renamed,
        },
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
    /// The ends that the client has given.
    pub(super) ends: BTreeMap<PartitionId, Offset>,
}

impl StreamOptions {
    pub(super) async fn new(
        messages: &Arc<Messages>,
        ctx: &RequestContext,
        start: ConsumeStreamStart,
    ) -> Result<Self, RequestError> {
        let window = start.window_bytes.unwrap_or(DEFAULT_WINDOW);
        if !(MIN_WINDOW..=MAX_WINDOW).contains(&window) {
            let allowed = format!("{MIN_WINDOW} to {MAX_WINDOW}, or 0 for the default");
            return Err(RequestError::invalid("window_bytes", window, &allowed));
        }
        check_combination(&start)?;
        let ConsumeStreamStart { consume, batch_codecs: codecs, partitions, until_end, ends, .. } = start;
        let request = ConsumeRequest {
            max_records: None,
            max_uncommitted_bytes: None,
            max_uncommitted_records: None,
            ..consume
        };
        let consume = Options::new(messages, ctx, request).await?;
        let topics = consume.selection.topics(&messages.metadata, ctx);
        let ends = partition_offsets("ends", &ends, &consume.selection, &topics)?;
        if let Some(topic) = topics.first() {
            for (i, index) in partitions.iter().enumerate() {
                topic.partition(*index).map_err(|e| renamed(e, &format!("partitions[{i}]")))?;
            }
        }
        Ok(Self { consume, window, codecs, partitions: partitions.into_iter().collect(), until_end, ends })
    }

    /// Leaves out the partitions that the client has not asked for.
    pub(super) fn chosen(&self, mut grants: Vec<Grant>) -> Vec<Grant> {
        grants.retain(|(id, _)| self.partitions.is_empty() || self.partitions.contains(&id.index));
        grants
    }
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
    } else {
        return Ok(());
    };
    Err(RequestError::invalid_because(field, why, allowed))
}
