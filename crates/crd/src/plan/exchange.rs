//! The plan of an Exchange.

use tidemill_proto::v1;
use tidemill_types::exchange::HASH_HEADER;

use super::{Claim, ClusterGate, is_former};
use crate::{
    Exchange, Outcome, Verdict,
    exchange::{OnRefusal, validate},
    topic::Adoption,
};

/// The requests to send, in the order of the fields, and the verdict until they have succeeded.
#[derive(Clone, Debug, PartialEq)]
pub struct ExchangePlan {
    /// Frees the claim of an earlier object with the same name.
    pub release: Option<v1::ReleaseExchangeRequest>,
    /// Creates, adopts or updates the exchange.
    pub apply: Option<v1::ApplyExchangeRequest>,
    /// Row of the verdict table.
    pub verdict: Verdict,
    /// Each difference as `field: old -> new`.
    pub differences: Vec<String>,
}

impl ExchangePlan {
    fn only(verdict: Verdict) -> Self {
        Self { release: None, apply: None, verdict, differences: Vec::new() }
    }
}

fn rejected(reason: &str, message: String) -> ExchangePlan {
    ExchangePlan::only(Verdict::new(Outcome::Rejected, reason, message))
}

/// The verdict of an Exchange that cannot be reconciled, whatever its cluster holds.
#[must_use]
pub fn exchange_blocked(exchange: &Exchange, gate: &ClusterGate) -> Option<Verdict> {
    if exchange.spec.paused {
        return Some(Verdict::new(Outcome::Paused, "Paused", "reconciliation is paused by spec.paused"));
    }
    match validate(exchange).first() {
        Some(first) => Some(Verdict::new(
            Outcome::Rejected,
            "InvalidSpec",
            format!("{}: {}", first.field, first.message),
        )),
        None => gate.verdict(),
    }
}

/// The verdict of an Exchange that matches its spec.
#[must_use]
pub fn exchange_ready(exchange: &Exchange) -> Verdict {
    Verdict::new(Outcome::Done, "Ready", format!("exchange {} matches the spec", exchange.exchange_name()))
}

/// What a spec has no field for keeps its stored value, so that clients can repeat the declaration that created the exchange.
fn config(exchange: &Exchange, stored: v1::ExchangeConfig) -> v1::ExchangeConfig {
    let spec = &exchange.spec;
    let mut config = v1::ExchangeConfig {
        kind: spec.type_.kind().as_str().to_owned(),
        alternate: spec.alternate.clone().unwrap_or_default(),
        delay_header: spec.delay_header.clone().unwrap_or_default(),
        internal: spec.internal,
        ..stored
    };
    config.settings.remove(HASH_HEADER);
    config.settings.extend(spec.hash_header.clone().map(|name| (HASH_HEADER.to_owned(), name)));
    spec.on_refusal.store(&mut config);
    config
}

fn differences(old: &v1::ExchangeConfig, new: &v1::ExchangeConfig) -> Vec<String> {
    let fields = |config: &v1::ExchangeConfig| {
        let text = |value: &str| if value.is_empty() { "(none)".to_owned() } else { value.to_owned() };
        [
            ("alternate", text(&config.alternate)),
            ("delayHeader", text(&config.delay_header)),
            ("hashHeader", text(config.settings.get(HASH_HEADER).map_or("", String::as_str))),
            ("internal", config.internal.to_string()),
            ("onRefusal", format!("{:?}", OnRefusal::of(config))),
        ]
    };
    let changed = fields(old).into_iter().zip(fields(new)).filter(|(old, new)| old != new);
    changed.map(|((field, old), (_, new))| format!("{field}: {old} -> {new}")).collect()
}

/// What there is to do for an Exchange that is not [blocked](exchange_blocked). `stored` is the exchange as the cluster has it.
#[must_use]
pub fn plan_exchange(exchange: &Exchange, claim: &Claim, stored: Option<&v1::Exchange>) -> ExchangePlan {
    let name = exchange.exchange_name();
    let old = stored.and_then(|stored| stored.config.clone()).unwrap_or_default();
    let new = config(exchange, old.clone());
    let differences = if stored.is_some() { differences(&old, &new) } else { Vec::new() };
    let working = |reason: &str, verb: &str| ExchangePlan {
        release: None,
        // The version keeps the adoption from taking anything other than what was compared here.
        apply: Some(v1::ApplyExchangeRequest {
            name: name.to_owned(),
            config: Some(new.clone()),
            claim: Some(claim.into()),
            adoption: v1::Adoption::Take.into(),
            version: Some(stored.map_or(0, |stored| stored.version)),
            dry_run: false,
        }),
        verdict: Verdict::new(Outcome::Working, reason, format!("exchange {name} is being {verb}")),
        differences: differences.clone(),
    };
    let Some(stored) = stored else { return working("Creating", "created") };
    let holder = stored.claim.as_ref().map(|c| Claim { uid: c.uid.clone(), owner: c.owner.clone() });
    let plan = match (holder, exchange.spec.adoption) {
        (Some(holder), _) if holder == *claim && differences.is_empty() => {
            ExchangePlan::only(exchange_ready(exchange))
        }
        (Some(holder), _) if holder.uid == claim.uid => working("Changing", "updated"),
        (Some(holder), _) if is_former(&holder, &claim.uid, &claim.owner) => {
            let mut plan = working("Adopting", "taken over from an earlier object");
            plan.release = Some(v1::ReleaseExchangeRequest { name: name.to_owned(), claim_uid: holder.uid });
            // The release changes the version.
            plan.apply = plan.apply.map(|apply| v1::ApplyExchangeRequest { version: None, ..apply });
            plan
        }
        (Some(holder), _) => {
            return rejected("Conflict", format!("exchange {name} is managed by {}", holder.owner));
        }
        (None, Adoption::Fail) => {
            let why = "already exists and no object manages it; set adoption to IfMatches or Take";
            return rejected("Exists", format!("exchange {name} {why}"));
        }
        (None, Adoption::IfMatches) if !differences.is_empty() => {
            let why = format!(
                "exchange {name} already exists and differs from the spec: {}",
                differences.join(", ")
            );
            return rejected("Exists", why);
        }
        (None, Adoption::IfMatches | Adoption::Take) => working("Adopting", "adopted"),
    };
    if old.kind != new.kind {
        let why = format!("spec.type: exchange {name} is a {} exchange; delete it to change that", old.kind);
        return rejected("InvalidSpec", why);
    }
    plan
}

impl From<&Claim> for v1::RoutingClaim {
    fn from(claim: &Claim) -> Self {
        Self { uid: claim.uid.clone(), owner: claim.owner.clone() }
    }
}
