//! Boots of one bookie (R15, R16): what it tells and the quorum's word are those of production, the disks are reduced to their cookies, the
//! number of synced groups, and whether something is missing.
//!
//! A boot may be cut off between any two of its steps, and the uuid may be declared lost at any time without a session. Disks lose
//! something that a scan finds, or are replaced by an older copy of themselves that lies behind what the quorum was told: what was
//! synced within the last second before a copy was taken shows nowhere.

mod world;

use tidemill_bookie::word::BootRules;
use tidemill_metadata::{FEATURE_LEVEL, StateRules};
use tidemill_types::{
    BookieState, SessionId,
    meta::{BookieReport, Command},
};

use self::world::positions;
pub use self::world::{At, Disks, Process, World};
use crate::{
    explore::Model,
    hash::{Part, Print},
    partition::quorum::{Quorum, bookie},
};

/// The model: what may still happen, and the rules.
#[derive(Clone, Debug)]
pub struct Boots {
    /// Ends of the process, wherever it is.
    pub crashes: u8,
    /// Losses that a scan finds.
    pub losses: u8,
    /// Older copies of the disks that are put in their place.
    pub restores: u8,
    /// Times that the uuid is declared lost.
    pub given_up: u8,
    /// Groups that are synced.
    pub writes: u8,
    /// Words of the quorum that are not heard.
    pub unheard: u8,
    /// Feature level of the quorum: from 8 on it remembers boots that were cut off.
    pub level: u32,
    /// Rules of the boot.
    pub rules: BootRules,
}

impl Default for Boots {
    /// All that can happen, at least once.
    fn default() -> Self {
        Self {
            crashes: 3,
            losses: 1,
            restores: 2,
            given_up: 2,
            writes: 1,
            unheard: 1,
            level: FEATURE_LEVEL,
            rules: BootRules::default(),
        }
    }
}

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// A process starts and reads the disks.
    Scan,
    /// The next step of its boot.
    Go,
    /// The quorum gives its word, and it is not heard.
    Unheard,
    /// The process ends.
    Crash,
    /// The session runs out.
    Expire,
    /// The uuid is declared lost.
    GiveUp,
    /// A group is synced.
    Write,
    /// The quorum hears how many.
    Report,
    /// The disks lose something.
    Lose,
    /// They are copied.
    Copy,
    /// The copy takes their place.
    Restore,
    /// What they lack is copied from other bookies.
    Repair,
    /// The quorum ends limbo.
    EndLimbo,
    /// The disks forget it.
    ForgetLimbo,
}

const CRASHES: usize = 0;
const LOSSES: usize = 1;
const RESTORES: usize = 2;
const GIVEN_UP: usize = 3;
const WRITES: usize = 4;
const UNHEARD: usize = 5;

impl Model for Boots {
    type State = World;
    type Action = Act;

    fn initial(&self) -> World {
        let disks =
            Disks { incarnation: 1, pending: None, limbo: false, groups: 0, lacks: false, shows: false };
        World {
            quorum: Part::new(Quorum::at(self.level, 1, StateRules::default())),
            disks,
            copy: None,
            reported: self.writes,
            process: Some(Process { me: 1, found: disks, at: At::Serves { limbo: false } }),
            boots: 1,
            untouched: true,
            left: [self.crashes, self.losses, self.restores, self.given_up, self.writes, self.unheard],
        }
    }

    fn actions(&self, w: &World, out: &mut Vec<Act>) {
        let Some(m) = w.member() else { return };
        if m.session.is_some() {
            out.push(Act::Expire);
        }
        if m.session.is_none() && m.state != BookieState::Lost && w.left[GIVEN_UP] > 0 {
            out.push(Act::GiveUp);
        }
        let Some(p) = w.process else {
            out.push(Act::Scan);
            if w.left[LOSSES] > 0 {
                out.push(Act::Lose);
            }
            if w.left[RESTORES] > 0 && w.copy.is_some_and(|copy| w.shows_its_age(copy)) {
                out.push(Act::Restore);
            }
            return;
        };
        if w.left[CRASHES] > 0 {
            out.push(Act::Crash);
        }
        let At::Serves { limbo } = p.at else {
            out.push(Act::Go);
            if w.left[UNHEARD] > 0 && matches!(p.at, At::Announced { .. }) {
                out.push(Act::Unheard);
            }
            return;
        };
        if w.left[RESTORES] > 0 && w.copy.is_none() {
            out.push(Act::Copy);
        }
        if m.session.is_none() {
            out.push(Act::Go);
        }
        if w.left[WRITES] > 0 {
            out.push(Act::Write);
        }
        if m.session.is_some() && m.lanes.first().is_some_and(|l| l.group < w.disks.groups) {
            out.push(Act::Report);
        }
        if limbo && w.disks.lacks {
            out.push(Act::Repair);
        }
        if limbo && !w.disks.lacks {
            out.push(if m.state == BookieState::Limbo { Act::EndLimbo } else { Act::ForgetLimbo });
        }
    }

    fn apply(&self, w: &World, a: Act) -> World {
        let mut w = w.clone();
        let session = w.member().and_then(|m| m.session).unwrap_or(SessionId::NONE);
        let set = |state| Command::SetMemberState { member: bookie(0), state, restarting: false };
        match a {
            Act::Scan => {
                w.boots += 1;
                w.process = Some(Process { me: w.boots, found: w.disks, at: At::Scanned });
            }
            Act::Go => w.go(self.rules, true),
            Act::Unheard => {
                w.left[UNHEARD] -= 1;
                w.go(self.rules, false);
            }
            Act::Crash => {
                w.left[CRASHES] -= 1;
                w.process = None;
            }
            Act::Expire => drop(w.lead(Command::ExpireSession { session, member: bookie(0) })),
            Act::GiveUp => {
                w.left[GIVEN_UP] -= 1;
                w.untouched = false;
                w.lead(set(BookieState::Lost));
            }
            Act::Write => {
                w.left[WRITES] -= 1;
                w.disks.groups += 1;
            }
            Act::Report => {
                let lanes = positions(w.disks.groups);
                let report = BookieReport { bookie: bookie(0), session, lanes, free_bytes: 0 };
                w.lead(Command::ReportBookies(vec![report]));
                w.reported = w.left[WRITES];
            }
            Act::Lose => {
                w.left[LOSSES] -= 1;
                w.untouched = false;
                (w.disks.lacks, w.disks.shows) = (true, true);
            }
            Act::Copy => w.copy = Some((w.disks, w.left[WRITES])),
            Act::Restore => {
                w.left[RESTORES] -= 1;
                w.untouched = false;
                if let Some((copy, then)) = w.copy {
                    w.disks = Disks { lacks: copy.lacks || w.left[WRITES] < then, ..copy };
                }
            }
            Act::Repair => w.disks.lacks = false,
            Act::EndLimbo => drop(w.lead(set(BookieState::Rw))),
            Act::ForgetLimbo => {
                w.disks.limbo = false;
                if let Some(p) = &mut w.process {
                    p.at = At::Serves { limbo: false };
                }
            }
        }
        w
    }

    fn fingerprint(&self, w: &World) -> u128 {
        let m = w.member().map(|m| {
            let lanes: Vec<u64> = m.lanes.iter().map(|l| l.group).collect();
            (m.state as u8, m.incarnation, m.pending_incarnation, m.session.is_some(), lanes)
        });
        Print::of(&(m, w.disks, w.copy, w.reported, w.process, w.boots, w.untouched, w.left))
    }

    /// L: who lacks something serves in limbo, and the quorum knows it. H: a healthy bookie is never in limbo. W: no boot waits for ever.
    fn violated(&self, w: &World) -> Option<String> {
        let m = w.member()?;
        let at = w.process.map(|p| (p.me, p.at));
        if let Some((_, At::Serves { limbo })) = at
            && w.disks.lacks
            && (!limbo || m.state == BookieState::Rw)
        {
            return Some(format!(
                "L: the bookie lacks something and serves as {:?}, limbo: {limbo}",
                m.state
            ));
        }
        if w.untouched && (m.state == BookieState::Limbo || w.disks.limbo) {
            return Some("H: a bookie that lost nothing is in limbo".to_owned());
        }
        if let Some((me, At::Finished { .. })) = at
            && w.quorum.clone().edit(|q| q.lead(w.session(me)).is_err())
            && !w.forgotten(me)
        {
            return Some("W: the boot waits for a session that it never gets".to_owned());
        }
        None
    }

    fn describe(&self, w: &World, a: Act) -> String {
        let next = || match w.process.map(|p| p.at) {
            Some(At::Scanned) => "it compares its disks with what the quorum knows",
            Some(At::Looked { .. }) => "it writes the pending incarnation into its cookies",
            Some(At::Announced { .. }) => "it tells the quorum of its boot",
            Some(At::Told { .. }) => "it writes the incarnation into its cookies",
            Some(At::Finished { .. }) => "it opens a session",
            _ => "",
        };
        match a {
            Act::Scan => "the bookie starts and reads its disks",
            Act::Go => next(),
            Act::Unheard => "it tells the quorum of its boot and hears no answer",
            Act::Crash => "the process ends",
            Act::Expire => "its session runs out",
            Act::GiveUp => "its uuid is declared lost",
            Act::Write => "a group is synced",
            Act::Report => "the quorum hears how far the disks are",
            Act::Lose => "the disks lose something",
            Act::Copy => "the disks are copied",
            Act::Restore => "the older copy takes their place",
            Act::Repair => "what was missing is copied from other bookies",
            Act::EndLimbo => "the quorum ends limbo",
            Act::ForgetLimbo => "the disks forget limbo",
        }
        .to_owned()
    }
}
