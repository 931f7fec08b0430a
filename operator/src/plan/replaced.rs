//! Bookies whose pod has come back with another volume (rule 10).
//!
//! ```text
//! no session: declare the old UUID lost -> the repair refills the pod -> an hour after the replacement: retire the old UUID
//! ```
//!
//! A lost bookie can still return with its volume, and a retired one cannot.

use tidemill_runtime::defaults::LOST_AFTER;
use tidemill_types::units::parse_duration;

use super::{Action, Draft, Input, rebuild};
use crate::{
    names::Role,
    observe::{BookieView, MemberView, QuorumView, Replacement},
    render::claim_of,
};

/// A bookie that is not retired, and the one that runs in its pod now.
pub(super) struct Replaced<'a> {
    pub(super) old: &'a MemberView,
    new: &'a BookieView,
}

impl Replaced<'_> {
    /// Whether the new volume is not that of another pod, as it would be after a swap.
    pub(super) fn is_emptied(&self, input: &Input<'_>) -> bool {
        let mut others = input.observed.claims.values().filter(|claim| claim.pod() != self.old.name);
        others.all(|claim| claim.uuid.as_ref() != Some(&self.new.uuid))
    }
}

/// A UUID that some other pod carries is not replaced, only not registered again yet.
pub(super) fn bookies<'a>(input: &Input<'a>) -> impl Iterator<Item = Replaced<'a>> {
    let observed = input.observed;
    let members = observed.quorum.iter().flatten().flat_map(|quorum| &quorum.members);
    members.filter_map(move |old| {
        let new = observed.bookies.get(&old.name)?.as_ref().ok()?;
        let is_gone = old.role == Role::Bookie.name()
            && old.state != "retired"
            && observed.bookies.values().flatten().all(|bookie| bookie.uuid != old.uuid);
        // Before the cookie is written the UUID may still change with the next start.
        (is_gone && new.cluster.is_some()).then_some(Replaced { old, new })
    })
}

/// Plans the next step for each, and returns the messages about those whose data is still missing.
pub(super) fn plan(input: &Input<'_>, draft: &mut Draft) -> Vec<String> {
    let Some(Ok(quorum)) = &input.observed.quorum else { return Vec::new() };
    let mut messages = Vec::new();
    for replaced in bookies(input) {
        let Some(next) = step(input, quorum, &replaced, draft) else { continue };
        let Replaced { old, new } = replaced;
        messages.push(format!(
            "{}: the volume's UUID changed from {} to {}: {next}, see docs/ops/kubernetes/replace-a-disk.md",
            old.name, old.uuid, new.uuid
        ));
    }
    messages
}

fn step(
    input: &Input<'_>,
    quorum: &QuorumView,
    replaced: &Replaced<'_>,
    draft: &mut Draft,
) -> Option<&'static str> {
    let Replaced { old, new } = replaced;
    let (uuid, pod) = (old.uuid.clone(), old.name.clone());
    if old.state != "lost" {
        // A rebuild needs every volume, and only an administrator may give one up.
        if !replaced.is_emptied(input) || rebuild::is_running(input) {
            return Some("restore the original volume, or declare it lost");
        }
        if old.live {
            return Some("the old UUID is declared lost once its session has ended");
        }
        draft.actions.push(Action::MarkLost { uuid, pod });
        return Some("declaring the old UUID lost");
    }
    let is_due = has_waited(input, &pod, new, draft);
    if quorum.under.is_err() || quorum.lacks_replicas_of(&uuid) {
        return Some("its data is being copied from other bookies");
    }
    if quorum.absent.contains_key(&uuid) {
        return Some(
            "the old volume had the only replica of some ledgers: restore it, or give them up with `tidemill admin ledger force-close`",
        );
    }
    if is_due {
        draft.actions.push(Action::Retire { uuid, pod });
    }
    None
}

/// Whether the pod has had its volume for as long as the quorum waits for a missing bookie. The claim records when that began.
fn has_waited(input: &Input<'_>, pod: &str, new: &BookieView, draft: &mut Draft) -> bool {
    let now_s = input.observed.now_s;
    let Some(claim) = input.observed.claims.get(&claim_of(pod)) else { return false };
    let Some(record) = claim.replacement.as_ref().filter(|record| record.uuid == new.uuid) else {
        let record = Replacement { uuid: new.uuid.clone(), since_s: now_s };
        let note = Action::NoteReplacement { claim: claim.name.clone(), record };
        if !draft.actions.contains(&note) {
            draft.actions.push(note);
        }
        return false;
    };
    let setting = input.cluster.spec.config.get("meta.lost-after-ms");
    let setting_s = setting.and_then(|text| match text.parse::<u64>() {
        Ok(ms) => Some(ms / 1_000),
        Err(_) => parse_duration(text).ok().map(|wait| wait.as_secs()),
    });
    let waited_s = u64::try_from(now_s.saturating_sub(record.since_s)).unwrap_or(0);
    waited_s >= setting_s.unwrap_or(LOST_AFTER.as_secs())
}
