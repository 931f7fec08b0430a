//! Pools of bookies: out at once, in only by drain, retirement and then removal of pod and volume (rule 10).

use tidemill_crd::{
    Quantity,
    cluster::{BookiePool, Storage},
};

use super::{Action, Draft, Input, consent::Consent, drain_status, rebuild, volumes};
use crate::{
    names::{Names, Role},
    observe::{ClaimView, SetView},
    render::{Wishes, claim_name, claim_of},
};

/// Why a bookie cannot go yet.
struct Blocked(String);

pub(super) fn plan(input: &Input<'_>, consent: &Consent, wishes: &mut Wishes, draft: &mut Draft) {
    let mut blocked = Vec::new();
    let mut shrinking = false;
    for pool in &input.cluster.spec.bookie_pools {
        let name = input.names.set(Role::Bookie, Some(&pool.name));
        let set = input.observed.sets.get(&name).map(|set| with_all_who_count(input, set));
        let temporary = draft.moves.replicas(&name);
        let wished = temporary.unwrap_or(pool.replicas);
        let replicas = match &set {
            // The spec has not changed, so this needs no consent, and the Cluster stays Ready.
            Some(set) if temporary.is_some() && set.replicas > wished => {
                draft.moves.is_running = true;
                let given = Consent { waits_for: None, ..consent.clone() };
                shrink(input, &given, set, wished, draft, &mut Vec::new())
            }
            Some(set) if set.replicas > wished => {
                shrinking = true;
                shrink(input, consent, set, wished, draft, &mut blocked)
            }
            Some(set) => {
                let replicas = grow(input, set, wished);
                shrinking |= replicas < pool.replicas;
                replicas
            }
            // Made for the first time, or taken away: to be made anew, for larger volumes, by hand, or with its whole Cluster.
            None => {
                let held = held(input, &pool.name);
                shrinking |= held > pool.replicas;
                held.max(pool.replicas)
            }
        };
        wishes.pools.push((pool.clone(), replicas));
        leftovers(input, &name, replicas, draft);
        undrain(input, &name, replicas.min(wished), draft);
    }
    for pool in forgotten(input) {
        shrinking = true;
        let replicas = pool.replicas;
        wishes.pools.push((pool, replicas));
    }
    for set in removed(input) {
        shrinking = true;
        let replicas = shrink(input, consent, &with_all_who_count(input, set), 0, draft, &mut blocked);
        leftovers(input, &set.name, replicas, draft);
        if replicas != set.replicas {
            draft.actions.push(Action::ScaleSet {
                name: set.name.clone(),
                version: set.version.clone(),
                replicas,
            });
        } else if replicas == 0 && !pods_of(input, &set.name) && !claims_of(input, &set.name) {
            draft.step("DeletePool", &set.name, None);
            draft.actions.push(Action::DeleteSet {
                name: set.name.clone(),
                uid: set.uid.clone(),
                version: set.version.clone(),
            });
        }
    }
    if let Some(Blocked(why)) = blocked.first() {
        draft.say("ScaledDown", false, "WaitingForRetirement", why.clone());
    } else if shrinking {
        draft.say("ScaledDown", false, "ScalingDown", "bookies are being removed one by one");
    } else {
        draft.conditions.push(tidemill_crd::ConditionChange::absent("ScaledDown"));
    }
}

/// A set that was made smaller by hand, as it has to be: bookies that the quorum counts on go by a drain, which needs their pods.
fn with_all_who_count(input: &Input<'_>, set: &SetView) -> SetView {
    let counts = |c: &ClaimView| match &c.uuid {
        // A restored quorum learns of the bookies that its backup lacks only when they start.
        Some(uuid) => {
            volumes::state(input, uuid).map_or(rebuild::is_running(input), |state| state != "retired")
        }
        None => has_member(input, c.pod()) == Some(true),
    };
    let claims = carrying(input).filter(|c| c.pool == set.pool && counts(c));
    SetView { replicas: claims.map(|c| c.ordinal + 1).fold(set.replicas, i32::max), ..set.clone() }
}

/// Whether the quorum has a member that ran in this pod and is not retired; `None` without its answer.
fn has_member(input: &Input<'_>, pod: &str) -> Option<bool> {
    let quorum = input.observed.quorum.as_ref()?.as_ref().ok()?;
    Some(quorum.members.iter().any(|m| m.name == pod && m.state != "retired"))
}

/// No bookie ever ran on it: its pod found no node, no volume or no image. It holds nothing up, and it stays, since only a retired uuid
/// lets a claim go (rule 10).
fn unused(input: &Input<'_>, claim: &ClaimView) -> bool {
    let runs = matches!(input.observed.bookies.get(claim.pod()), Some(Ok(_)));
    claim.uuid.is_none() && !runs && has_member(input, claim.pod()) == Some(false)
}

/// With how many pods a set has to come back: each volume that may carry data needs its pod to be drained (rule 10).
fn held(input: &Input<'_>, pool: &str) -> i32 {
    let gone = |c: &ClaimView| c.uuid.as_ref().is_some_and(|uuid| volumes::retired(input, uuid));
    let claims = carrying(input).filter(|c| c.pool.as_deref() == Some(pool) && !gone(c));
    claims.map(|c| c.ordinal + 1).max().unwrap_or(0)
}

/// Claims of bookies that stay and have, or had, a volume.
fn carrying<'a>(input: &'a Input<'_>) -> impl Iterator<Item = &'a ClaimView> {
    let had_volume = |c: &&ClaimView| c.uuid.is_some() || c.bound || c.lost;
    let claims = input.observed.claims.values().filter(|c| c.role == Some(Role::Bookie) && !c.deleting);
    claims.filter(had_volume).filter(|c| !unused(input, c))
}

/// Pools that neither the spec names nor a set stands for, and whose volumes may carry data all the same: a Cluster was applied
/// anew without them. They come back, and are drained like any other that is taken out.
fn forgotten(input: &Input<'_>) -> Vec<BookiePool> {
    let mut pools: Vec<BookiePool> = Vec::new();
    // Not for a claim that may be unused: its pool would come back whenever the quorum is silent.
    for claim in carrying(input).filter(|c| c.uuid.is_some() || has_member(input, c.pod()) == Some(true)) {
        let Some(name) = claim.pool.as_deref() else { continue };
        let known = input.cluster.spec.bookie_pools.iter().chain(&pools).any(|p| p.name == name);
        if known || input.observed.sets.contains_key(&input.names.set(Role::Bookie, Some(name))) {
            continue;
        }
        let replicas = held(input, name);
        if replicas > 0 {
            let size = Quantity::new(claim.requested.as_deref().unwrap_or("1Gi"));
            pools.push(BookiePool {
                name: name.to_owned(),
                replicas,
                // Its volumes are there: what the template says is for none.
                storage: Storage { size, class: None },
                auto_grow: None,
                zones: Vec::new(),
                resources: None,
                template: None,
            });
        }
    }
    pools
}

/// Sets of pools that the spec does not name any more.
fn removed<'a>(input: &'a Input<'_>) -> impl Iterator<Item = &'a SetView> {
    let named = |pool: &str| input.cluster.spec.bookie_pools.iter().any(|p: &BookiePool| p.name == pool);
    input
        .observed
        .sets
        .values()
        .filter(move |s| s.role == Some(Role::Bookie) && !s.deleting && !s.pool.as_deref().is_some_and(named))
}

fn pods_of(input: &Input<'_>, set: &str) -> bool {
    input.observed.pods.keys().any(|p| p.rsplit_once('-').is_some_and(|(s, _)| s == set))
}

fn claims_of(input: &Input<'_>, set: &str) -> bool {
    input.observed.claims.values().any(|c| c.name == claim_name(set, c.ordinal) && !unused(input, c))
}

/// The number of pods that the set may have now. Only the highest ordinal goes, one at a time.
fn shrink(
    input: &Input<'_>,
    consent: &Consent,
    set: &SetView,
    wished: i32,
    draft: &mut Draft,
    blocked: &mut Vec<Blocked>,
) -> i32 {
    // Draining begins for all that go, so that nothing is copied to a bookie that goes next.
    let mut replicas = set.replicas;
    for ordinal in (wished..set.replicas).rev() {
        let pod = Names::pod(&set.name, ordinal);
        let highest = ordinal == replicas - 1;
        match leave(input, consent, &pod, highest, draft) {
            Ok(()) if highest => {
                replicas -= 1;
                draft.step("RemoveBookie", &pod, None);
            }
            Ok(()) => {}
            Err(why) => {
                draft.step("RemoveBookie", &pod, Some(why.0.clone()));
                blocked.push(Blocked(format!("{pod}: {}", why.0)));
            }
        }
    }
    replicas
}

/// The number of pods of a set that is not to get fewer. Who was retired before the wish was taken back never works again
/// (rule 10): its pod and volume still go, from the highest number down, and the number returns with an empty volume.
fn grow(input: &Input<'_>, set: &SetView, wished: i32) -> i32 {
    let spent = |ordinal: i32| {
        let claim = input.observed.claims.get(&claim_name(&set.name, ordinal));
        // What a person retired is replaced by that person.
        claim.is_some_and(|c| c.draining)
            && identity(input, &Names::pod(&set.name, ordinal), claim)
                .is_some_and(|uuid| volumes::retired(input, &uuid))
    };
    let mut replicas = set.replicas;
    while replicas > 0 && spent(replicas - 1) {
        replicas -= 1;
    }
    if replicas < set.replicas {
        return replicas;
    }
    (replicas..wished).find(|ordinal| spent(*ordinal)).unwrap_or(wished)
}

/// Whether the pod may go: its uuid is retired, or it never had one.
fn leave(
    input: &Input<'_>,
    consent: &Consent,
    pod: &str,
    highest: bool,
    draft: &mut Draft,
) -> Result<(), Blocked> {
    let claim = input.observed.claims.get(&claim_of(pod));
    let Some(uuid) = identity(input, pod, claim) else {
        let never = claim.map_or(has_member(input, pod) == Some(false), |c| unused(input, c));
        return if never {
            Ok(())
        } else {
            Err(Blocked("the UUID of its volume is not known yet".to_owned()))
        };
    };
    let state = volumes::state(input, &uuid);
    if state == Some("retired") {
        return Ok(());
    }
    if let Some(waits) = &consent.waits_for {
        return Err(Blocked(format!("waiting for {waits}")));
    }
    match state {
        None => Err(Blocked(format!("the metadata quorum has not reported the state of {uuid}"))),
        // Were the wish taken back, a retired bookie would be left between others, where no smaller set removes it.
        Some(state @ ("draining" | "lost")) if !highest => Err(Blocked(format!(
            "{uuid} is {state} and will be retired after the bookies with higher ordinals"
        ))),
        Some("draining") => {
            draft.actions.push(Action::Retire { uuid: uuid.clone(), pod: pod.to_owned() });
            let progress = drain_status::describe(input, &uuid);
            let what = format!("draining: its data is being copied to other bookies{progress}");
            Err(Blocked(needed(input, &uuid, &what)))
        }
        Some("lost") => {
            draft.actions.push(Action::Retire { uuid: uuid.clone(), pod: pod.to_owned() });
            Err(Blocked(needed(input, &uuid, "lost: its data is being copied from other bookies")))
        }
        Some(state) => {
            let claim = claim_of(pod);
            draft.actions.push(Action::Drain { uuid: uuid.clone(), pod: pod.to_owned(), claim });
            Err(Blocked(format!("{uuid} is {state} and will be drained")))
        }
    }
}

/// What is going on, with what still needs the bookie.
fn needed(input: &Input<'_>, uuid: &str, what: &str) -> String {
    match input.observed.needs.get(uuid) {
        Some(needs) => format!("{uuid} is {what}; {needs}"),
        None => format!("{uuid} is {what}"),
    }
}

/// The uuid on the volume: as the bookie says, else as noted on the claim. Never by the pod's number.
fn identity(input: &Input<'_>, pod: &str, claim: Option<&ClaimView>) -> Option<String> {
    let said = input.observed.bookies.get(pod).and_then(|b| b.as_ref().ok());
    said.filter(|b| b.cluster.is_some()).map(|b| b.uuid.clone()).or_else(|| claim?.uuid.clone())
}

/// Claims beyond the set's pods whose uuid is retired.
fn leftovers(input: &Input<'_>, set: &str, replicas: i32, draft: &mut Draft) {
    let claims = input.observed.claims.values();
    let beyond =
        claims.filter(|c| c.name == claim_name(set, c.ordinal) && c.ordinal >= replicas && !c.deleting);
    for claim in beyond {
        let pod = Names::pod(set, claim.ordinal);
        let Some(uuid) = claim.uuid.as_ref().filter(|u| volumes::retired(input, u)) else { continue };
        if input.observed.pods.contains_key(&pod) {
            continue;
        }
        draft.step("DeleteVolume", &claim.name, None);
        draft.actions.push(Action::DeleteClaim {
            name: claim.name.clone(),
            uid: claim.uid.clone(),
            version: claim.version.clone(),
            uuid: uuid.clone(),
        });
    }
}

/// A bookie that shall stay after all.
fn undrain(input: &Input<'_>, set: &str, keep: i32, draft: &mut Draft) {
    for ordinal in 0..keep {
        let pod = Names::pod(set, ordinal);
        let claim = input.observed.claims.get(&claim_name(set, ordinal));
        let Some(uuid) = identity(input, &pod, claim) else { continue };
        // Only what this operator asked for: a person's drain is noted on the claim of the bookie otherwise.
        if claim.is_some_and(|c| c.draining) && volumes::state(input, &uuid) == Some("draining") {
            draft.actions.push(Action::Undrain { uuid, pod, claim: claim_name(set, ordinal) });
        }
    }
}
