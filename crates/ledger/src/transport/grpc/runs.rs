//! `ReadRun`, spread over several connections to a bookie, because one thread moves all bytes of a connection.

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_proto::{
    bookie::{ReadRunRequest, ReadRunResponse},
    direct,
};
use tidemill_types::RunPiece;
use tonic::{Request, Status, transport::Channel};

use super::{MAX_MESSAGE, codes, crowd::FEW, data};
use crate::{
    core::Unknown,
    transport::{ReadSpec, Target},
};

const READ_RUN: &str = "/tidemill.bookie.v1.BookieData/ReadRun";
/// While many reads are in flight, those of fewer entries share a `ReadMany`. A call of their own would cost more than it saves.
const MIN_ENTRIES_WHEN_BUSY: u64 = 32;

/// One connection for every four cores, and at most eight. A simulation must not depend on the machine.
pub(super) fn default_connections() -> usize {
    if tidemill_runtime::world::simulated() {
        return 1;
    }
    std::thread::available_parallelism().map_or(1, usize::from).div_ceil(4).min(8)
}

/// The runs that are read from one bookie.
pub(super) struct Runs {
    /// Each connects when it is first used.
    channels: Vec<Channel>,
    /// The number of reads on each channel.
    in_flight: Mutex<Vec<usize>>,
}

/// Counts a read on its channel until it is dropped.
struct Slot<'a> {
    runs: &'a Runs,
    index: usize,
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.runs.in_flight.lock()[self.index] -= 1;
    }
}

impl Runs {
    pub(super) fn new(channels: Vec<Channel>) -> Arc<Self> {
        let in_flight = Mutex::new(vec![0; channels.len()]);
        Arc::new(Self { channels, in_flight })
    }

    /// See [`crate::transport::Transport::read_run`].
    pub(super) async fn read(
        self: Arc<Self>,
        target: Target,
        spec: ReadSpec,
    ) -> Result<Vec<RunPiece>, Unknown> {
        let Some(slot) = self.slot(spec) else { return Ok(Vec::new()) };
        let request = ReadRunRequest {
            read: Some(data::request(&target, spec)),
            connections: u32::try_from(self.channels.len()).unwrap_or(u32::MAX),
            blocks: spec.blocks,
            unverified: true,
        };
        let mut pieces = Vec::new();
        match receive(self.channels[slot.index].clone(), request, spec.max_bytes as usize, &mut pieces).await
        {
            Err(status) if pieces.is_empty() => Err(codes::status(&status)),
            // The next read meets the error again, if it lasts.
            Ok(()) | Err(_) => Ok(pieces),
        }
    }

    /// The first of the least busy channels, so that the others connect only when reads overlap.
    fn slot(&self, spec: ReadSpec) -> Option<Slot<'_>> {
        let mut in_flight = self.in_flight.lock();
        let is_short = spec.last.0.abs_diff(spec.first.0) < MIN_ENTRIES_WHEN_BUSY;
        if is_short && in_flight.iter().sum::<usize>() >= FEW {
            return None;
        }
        let index = (0..in_flight.len()).min_by_key(|index| in_flight[*index])?;
        in_flight[index] += 1;
        Some(Slot { runs: self, index })
    }
}

/// Collects the response. It stops at an empty message, and once the bookie has sent more than it was asked for.
async fn receive(
    channel: Channel,
    request: ReadRunRequest,
    max_bytes: usize,
    pieces: &mut Vec<RunPiece>,
) -> Result<(), Status> {
    let mut stream =
        direct::ask::<_, ReadRunResponse>(channel, READ_RUN, Request::new(request), MAX_MESSAGE).await?;
    let mut bytes = 0;
    while let Some(message) = stream.message().await? {
        if message.entries.len() < tidemill_types::entry::HEADER_LEN || bytes > max_bytes {
            break;
        }
        bytes += message.entries.len();
        pieces.push(RunPiece { bytes: message.entries, gap: message.gap });
    }
    Ok(())
}
