//! Rounds the progress of drains and the estimates before them, so that ordinary writes and retention change no status (rule 3).

use tidemill_crd::cluster::DrainStatus;

use super::Input;
use crate::observe::{DrainView, MemberView};

/// The progress is shown in steps of this many percent.
const PERCENT_STEP: u64 = 5;
/// The most that the definition allows.
const MAX_MINUTES: u64 = 1_000_000;

/// What the quorum's leader reports of a bookie. One that it has not measured yet is new, and so has nothing to copy.
fn reported(input: &Input<'_>, uuid: &str) -> Option<DrainView> {
    let mut leaders = input.observed.metas.values().flatten().filter(|member| member.role == "leader");
    let drains = leaders.find_map(|leader| leader.drains.as_ref())?;
    Some(drains.get(uuid).copied().unwrap_or_default())
}

pub(super) fn is_stalled(input: &Input<'_>, uuid: &str) -> bool {
    reported(input, uuid).is_some_and(|drain| drain.is_stalled)
}

/// The status of a bookie's drain. It keeps its last value during an election, and while the new one is close.
pub(super) fn of(input: &Input<'_>, member: &MemberView) -> Option<DrainStatus> {
    if matches!(member.state.as_str(), "lost" | "retired") {
        return None;
    }
    let is_draining = member.state == "draining";
    let members = input.cluster.status.iter().flat_map(|status| &status.members);
    let old = members.filter(|old| old.uuid == member.uuid).find_map(|old| old.drain.clone());
    let old = old.filter(|old| old.percent.is_some() == is_draining);
    let Some(drain) = reported(input, &member.uuid) else { return old };
    let number = |value: u64| i32::try_from(value).unwrap_or(i32::MAX);
    let new = DrainStatus {
        remaining_minutes: number(drain.remaining_ms.div_ceil(60_000).clamp(1, MAX_MINUTES)),
        percent: is_draining.then(|| number(drain.percent - drain.percent % PERCENT_STEP)),
    };
    let is_close = |old: &DrainStatus| {
        let minutes = old.remaining_minutes;
        // The band is wider downwards, because an estimate that is too low does more harm.
        let band = minutes - (minutes / 5).max(1)..=minutes + minutes / 10;
        old.percent == new.percent && band.contains(&new.remaining_minutes)
    };
    let kept = old.filter(is_close);
    Some(kept.unwrap_or(new))
}

/// The progress of a drain as the end of a message, or nothing if it is unknown.
pub(super) fn describe(input: &Input<'_>, uuid: &str) -> String {
    let Some(Ok(quorum)) = &input.observed.quorum else { return String::new() };
    let status =
        quorum.members.iter().find(|member| member.uuid == uuid).and_then(|member| of(input, member));
    match status {
        Some(DrainStatus { percent: Some(percent), .. }) if is_stalled(input, uuid) => {
            format!(", but has stalled at {percent}%: see docs/ops/scale.md")
        }
        Some(DrainStatus { percent: Some(percent), remaining_minutes }) => {
            format!(" ({percent}% done, about {remaining_minutes} min left)")
        }
        _ => String::new(),
    }
}
