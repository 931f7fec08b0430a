//! The disks, the process and the quorum, and the steps of a boot.

use std::path::PathBuf;

use tidemill_bookie::word::{self, BootRules};
use tidemill_storage::{BootReport, Loss};
use tidemill_types::{
    Incarnation, LanePosition, Member, MemberRole,
    meta::{BookieSpec, Command, MemberSpec, Reply},
};

use super::WRITES;
use crate::{
    hash::Part,
    partition::quorum::{CLUSTER, Quorum, bookie, member},
};

/// The bookie's disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Disks {
    pub(super) incarnation: u64,
    pub(super) pending: Option<u64>,
    pub(super) limbo: bool,
    pub(super) groups: u64,
    /// Something that was acknowledged is not there.
    pub(super) lacks: bool,
    /// A scan finds that.
    pub(super) shows: bool,
}

/// How far a process has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum At {
    /// It has read its disks.
    Scanned,
    /// It has compared its disks with what the quorum knows of them.
    Looked {
        /// They lack something.
        loss: bool,
    },
    /// Its cookies have the pending incarnation.
    Announced {
        /// As before.
        loss: bool,
    },
    /// The quorum has said how it is to serve.
    Told {
        /// In limbo.
        limbo: bool,
    },
    /// Its cookies are final; it asks for a session.
    Finished {
        /// In limbo.
        limbo: bool,
    },
    /// It serves.
    Serves {
        /// In limbo.
        limbo: bool,
    },
}

/// A process.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Process {
    pub(super) me: u64,
    /// What the scan found.
    pub(super) found: Disks,
    pub(super) at: At,
}

/// A state.
#[derive(Clone, Debug)]
pub struct World {
    pub(super) quorum: Part<Quorum>,
    pub(super) disks: Disks,
    /// A copy of the disks, and how many groups were still to be written then.
    pub(super) copy: Option<(Disks, u8)>,
    /// How many were still to be written when the quorum last heard of some.
    pub(super) reported: u8,
    pub(super) process: Option<Process>,
    pub(super) boots: u64,
    /// The disks never lacked anything, and the uuid was never declared lost.
    pub(super) untouched: bool,
    pub(super) left: [u8; 6],
}

impl World {
    pub(super) fn member(&self) -> Option<&Member> {
        self.quorum.state().member(bookie(0))
    }

    pub(super) fn lead(&mut self, command: Command) -> Option<Reply> {
        self.quorum.edit(|q| q.lead(command).ok())
    }

    fn report(&self, found: Disks) -> BootReport {
        let losses =
            if found.shows { vec![Loss::ControlMissing { path: PathBuf::new() }] } else { Vec::new() };
        BootReport {
            fresh: false,
            bookie: bookie(0),
            cluster: Some(CLUSTER),
            incarnation: Some(Incarnation(found.incarnation)),
            pending: found.pending.map(Incarnation),
            limbo: found.limbo,
            losses,
            positions: positions(found.groups),
            ledgers: 0,
            scanned_segments: 0,
            torn_groups: 0,
        }
    }

    pub(super) fn session(&self, me: u64) -> Command {
        Command::OpenSession(MemberSpec {
            incarnation: Incarnation(me),
            ..member(bookie(0), MemberRole::Bookie)
        })
    }

    /// The next step of the boot; it stays where it is while the quorum refuses.
    pub(super) fn go(&mut self, rules: BootRules, heard: bool) {
        let Some(mut p) = self.process else { return };
        let spec = |w: &Self, known| word::spec(&w.report(p.found), "", Incarnation(p.me), known, rules);
        p.at = match p.at {
            At::Scanned => match self.member() {
                Some(m) if m.session.is_none() => At::Looked { loss: spec(self, Some(m)).found_loss },
                _ => p.at,
            },
            At::Looked { loss } => {
                self.disks.pending = Some(p.me);
                At::Announced { loss }
            }
            At::Announced { loss } => {
                let spec = BookieSpec { found_loss: loss, ..spec(self, None) };
                match self.lead(Command::BookieBoot(spec)) {
                    Some(Reply::BookieBoot { limbo, .. }) if heard => At::Told { limbo },
                    _ => p.at,
                }
            }
            At::Told { limbo } => {
                // From here on the lanes begin anew with what they have: a scan finds nothing any more.
                self.disks = Disks { incarnation: p.me, pending: None, limbo, shows: false, ..self.disks };
                At::Finished { limbo }
            }
            // One that serves goes on without a session, and opens another one; declared lost, it ends.
            At::Finished { limbo } | At::Serves { limbo } => match self.lead(self.session(p.me)) {
                Some(_) => At::Serves { limbo },
                None if self.forgotten(p.me) => {
                    self.process = None;
                    return;
                }
                None => p.at,
            },
        };
        self.process = Some(p);
    }

    pub(super) fn forgotten(&self, me: u64) -> bool {
        self.member().is_some_and(|m| word::forgotten(std::slice::from_ref(m), m.id, Incarnation(me)))
    }

    /// Whether a copy of the disks that takes their place now lacks nothing, or was once behind what the quorum knew.
    pub(super) fn shows_its_age(&self, (copy, then): (Disks, u8)) -> bool {
        let Some(m) = self.member() else { return false };
        let known =
            [Some(m.incarnation), m.pending_incarnation].contains(&Some(Incarnation(copy.incarnation)));
        then == self.left[WRITES] || self.reported < then || !known
    }
}

pub(super) fn positions(group: u64) -> Vec<LanePosition> {
    vec![LanePosition { lane: bookie(0), segment: 0, group }]
}
