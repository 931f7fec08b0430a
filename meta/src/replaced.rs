//! Notices that a restore has replaced this member's quorum.
//!
//! The evidence is that most of its bookies have no session here, and keep reporting that they serve a later restore. Copies of
//! their disks prove nothing while the originals have sessions. Nothing is stored, so a mistake ends with its reports.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_meta_client::generation::{SERVED, parse_served};
use tidemill_metadata::State;
use tidemill_types::{BookieId, BookieState, ErrorCode, Member, MemberRole};
use tokio::{sync::Notify, time::Instant};
use tonic::{Status, metadata::MetadataMap};

use crate::{node::Node, service::refuse};

/// How long a report counts. It outlasts a restart of the bookies.
const REPORT_LIFETIME: Duration = Duration::from_mins(1);

/// What the log, the readiness and the errors of a replaced quorum say.
pub(crate) const REPLACED: &str = "this metadata quorum was replaced by a restore, and its bookies serve the restored one; stop its \
    members";

/// The bookies that have left this quorum.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    reported: Mutex<BTreeMap<BookieId, Instant>>,
    /// Notified with each report.
    pub(crate) changed: Notify,
}

fn is_bookie_in_use(member: &Member) -> bool {
    member.role == MemberRole::Bookie && !matches!(member.state, BookieState::Lost | BookieState::Retired)
}

impl Node {
    /// Takes note of a bookie's report, if the request has one.
    pub(crate) fn note_departure(&self, headers: &MetadataMap) {
        let Some((bookie, served)) = headers.get(SERVED).and_then(|value| parse_served(value.to_str().ok()?))
        else {
            return;
        };
        let has_left = self.machine.with(|state| {
            state.member(bookie).is_some() && served.replaces(state.generation(), state.is_rebuilding())
        });
        if has_left {
            self.departures.reported.lock().insert(bookie, Instant::now());
            self.departures.changed.notify_one();
        }
    }

    pub(crate) fn is_replaced(&self) -> bool {
        let left: Vec<BookieId> = {
            let mut reported = self.departures.reported.lock();
            reported.retain(|_, at| at.elapsed() < REPORT_LIFETIME);
            reported.keys().copied().collect()
        };
        let have_most_left = |state: &State| {
            let bookies = || state.members().filter(|member| is_bookie_in_use(member));
            let gone =
                bookies().filter(|bookie| bookie.session.is_none() && left.contains(&bookie.id)).count();
            gone * 2 > bookies().count()
        };
        !left.is_empty() && self.machine.with(have_most_left)
    }

    /// Refuses a request to a replaced quorum. The client then tries its other addresses.
    pub(crate) fn check_not_replaced(&self) -> Result<(), Status> {
        if self.is_replaced() { Err(refuse(ErrorCode::QuorumUnavailable, REPLACED)) } else { Ok(()) }
    }
}
