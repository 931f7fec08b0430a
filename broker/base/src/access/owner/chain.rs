//! Follows messages from route to route, to find out whether an owner can read what a route delivers or write what it takes.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_routing::{Basis, Owner};
use tidemill_types::Revision;
use tokio::time::Instant;

use super::{
    need::Need,
    rule::{Owners, Side},
};
use crate::access::known_user::KnownUser;
use crate::access::{Permission, Resource};

/// An upstream search reads all exchanges and queues, so its answer outlasts changes of the metadata for this long.
const UPSTREAM_VALIDITY: Duration = Duration::from_secs(5);
/// Answers about deleted routes stay until there are this many.
const MAX_ANSWERS: usize = 16_384;

/// Where a message can be.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    /// An exchange.
    Exchange(String),
    /// A topic with the queues that read it, or a temporary queue.
    Topic(String),
    /// The default exchange, on the way to the queue with this name, or to those with this prefix if it ends in `*`.
    Queues(String),
}

/// The routes of a cluster.
pub trait Flows {
    /// It changes whenever they do.
    fn revision(&self) -> Revision;

    /// Calls `visit` with the other end and the owner of each route on that side of `place`.
    fn neighbours(&self, place: &Place, side: Side, visit: &mut dyn FnMut(Place, Option<&str>));
}

/// `is_known` says whether the user knows the place's name, which is all that a generated queue needs.
fn can_use(user: &KnownUser, place: &Place, side: Side, is_known: bool) -> bool {
    let resource = match place {
        Place::Exchange(name) => Resource::Exchange(name),
        Place::Topic(name) => Resource::Topic(name),
        Place::Queues(_) => return false,
    };
    match side {
        Side::Downstream if is_known => Need::read(resource).is_met(user),
        Side::Upstream if is_known => Need::write(resource).is_met(user),
        Side::Downstream => resource.is_granted(user, Permission::Read),
        Side::Upstream => resource.is_granted(user, Permission::Write),
    }
}

/// Whether the owner can use one of `ends`, or a place that other routes connect with them on that side.
pub(super) fn search(
    owner: Owner<'_>,
    user: &KnownUser,
    side: Side,
    ends: &[Place],
    flows: &dyn Flows,
) -> bool {
    let mut is_found = ends.iter().any(|end| can_use(user, end, side, true));
    let mut seen: BTreeSet<Place> = ends.iter().cloned().collect();
    let mut waiting = ends.to_vec();
    while !is_found && let Some(place) = waiting.pop() {
        flows.neighbours(&place, side, &mut |next, other| {
            let own = other.map(Owner::parse).filter(|other| other.is_same_user(owner));
            let basis = own.and_then(|own| own.terms).map(|terms| match side {
                Side::Downstream => terms.source,
                Side::Upstream => terms.destination,
            });
            // The owner cannot use `place`, so a route of its own that rests on a grant there stops if it has to.
            if is_found || basis == Some(Basis::Grant) {
                return;
            }
            is_found = can_use(user, &next, side, own.is_some());
            if seen.insert(next.clone()) {
                waiting.push(next);
            }
        });
    }
    is_found
}

/// The owner's ID, and the other arguments of a [`search`].
type Question = (String, Side, Vec<Place>);

#[derive(Clone, Copy)]
struct Answer {
    is_found: bool,
    revision: Revision,
    at: Instant,
}

/// The results of the searches with one version of the users.
#[derive(Default)]
pub(super) struct Answers(Mutex<HashMap<Question, Answer>>);

impl Owners {
    /// The result of a `search`, which is not repeated for each message.
    pub fn reaches(
        &self,
        owner: Owner<'_>,
        user: &KnownUser,
        side: Side,
        ends: Vec<Place>,
        flows: &dyn Flows,
    ) -> bool {
        let revision = flows.revision();
        let question: Question = (owner.id.unwrap_or_default().to_owned(), side, ends);
        let known = self.answers.0.lock().get(&question).copied();
        if let Some(known) = known
            && (known.revision == revision
                || (side == Side::Upstream && known.at.elapsed() < UPSTREAM_VALIDITY))
        {
            return known.is_found;
        }
        let is_found = search(owner, user, side, &question.2, flows);
        let mut answers = self.answers.0.lock();
        if answers.len() >= MAX_ANSWERS {
            answers.clear();
        }
        answers.insert(question, Answer { is_found, revision, at: Instant::now() });
        is_found
    }

    /// Makes the next checks search again, unless their answers are for this revision of the routes.
    pub fn forget_older_answers(&self, revision: Revision) {
        self.answers.0.lock().retain(|_, answer| answer.revision == revision);
    }

    /// Whether a check has met an owner who has lost access. Only then can a change of one route stop another.
    pub fn has_lost_access(&self) -> bool {
        !self.answers.0.lock().is_empty()
    }
}
