//! `DescribeClientQuotas` and `AlterClientQuotas`, which read and change the byte quotas of users.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_core::quoted;
use tidemill_kafka_wire::{Code, Float, acl::Principal, messages::*};
use tidemill_types::user::{Permission, Quotas, ResourceKind};

use super::users::{Directory, refusal, users};
use crate::{
    call::Call,
    codes::{self, Refusal},
};

/// Kafka's kinds of entities. Only users have quotas here.
const USER: &str = "user";
const KINDS: [&str; 3] = [USER, "client-id", "ip"];
/// How a filter selects entities.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;
/// Keys.
const PRODUCED: &str = "producer_byte_rate";
const CONSUMED: &str = "consumer_byte_rate";
/// Keys that are never set, so that removing them succeeds.
const UNSUPPORTED: [&str; 2] = ["request_percentage", "controller_mutation_rate"];

fn check_filters(filters: &[QuotaFilter]) -> Result<(), Refusal> {
    let mut seen = BTreeSet::new();
    for QuotaFilter { kind, match_type, name } in filters {
        if !KINDS.contains(&kind.as_str()) {
            let why = format!("invalid entity type {}: expected {}", quoted(kind), KINDS.join(", "));
            return Err(Refusal(Code::UNSUPPORTED_VERSION, why));
        }
        if !seen.insert(kind) {
            return Err(Refusal::invalid(format!("the entity type {kind} has more than one filter")));
        }
        if !matches!((*match_type, name), (EXACT, Some(_)) | (DEFAULT | ANY, None)) {
            return Err(Refusal::invalid(format!(
                "invalid match type {match_type}: expected 0 with a name, or 1 or 2 without"
            )));
        }
    }
    Ok(())
}

fn selects(request: &DescribeClientQuotasRequest, user: &str) -> bool {
    match request.filters.as_slice() {
        [] => !request.strict,
        [filter] => filter.kind == USER && (filter.match_type == ANY || filter.name.as_deref() == Some(user)),
        _ => false,
    }
}

pub(crate) async fn describe(
    call: Call,
    request: DescribeClientQuotasRequest,
) -> Result<DescribeClientQuotasResponse, Refusal> {
    call.check(Permission::Inspect, ResourceKind::Cluster, "")?;
    check_filters(&request.filters)?;
    let mut entries = Vec::new();
    for user in users(&call, Permission::Inspect).await? {
        let rates =
            [(CONSUMED, user.quotas.bytes_out_per_second), (PRODUCED, user.quotas.bytes_in_per_second)];
        let limited = rates.into_iter().filter(|(_, rate)| *rate > 0);
        let values: Vec<_> = limited
            .map(|(key, rate)| QuotaValue { key: key.to_owned(), value: Float(rate as f64) })
            .collect();
        let subjects = user.identities.iter().filter_map(|identity| identity.certificate_subject());
        let name = subjects.chain([user.name.as_str()]).find(|name| selects(&request, name));
        if let Some(name) = name.filter(|_| !values.is_empty()) {
            let entity = vec![QuotaEntity { kind: USER.to_owned(), name: Some(name.to_owned()) }];
            entries.push(DescribedQuotas { entity, values });
        }
    }
    Ok(DescribeClientQuotasResponse { entries: Some(entries), ..Default::default() })
}

fn user_of(directory: &Directory, entity: &[QuotaEntity]) -> Result<Principal, Refusal> {
    match entity {
        [QuotaEntity { kind, name: Some(name) }]
            if kind == USER && name != tidemill_types::user::EVERYONE =>
        {
            directory.user_of(&format!("User:{name}")).map_err(Refusal::invalid)
        }
        _ => Err(Refusal::invalid(
            "invalid entity: expected one user by name; client ids, addresses and defaults have no quotas",
        )),
    }
}

/// The new value of each key, where 0 means no limit.
fn rates(changes: &[QuotaChange]) -> Result<BTreeMap<&str, u64>, Refusal> {
    let mut rates = BTreeMap::new();
    for QuotaChange { key, value: Float(value), remove } in changes {
        let key = key.as_str();
        if !([PRODUCED, CONSUMED].contains(&key) || (*remove && UNSUPPORTED.contains(&key))) {
            return Err(Refusal::invalid(format!(
                "invalid quota {}: expected {PRODUCED} or {CONSUMED}",
                quoted(key)
            )));
        }
        // Only a whole number is printed without a fraction.
        let rate =
            if *remove { Some(0) } else { value.to_string().parse::<u64>().ok().filter(|rate| *rate > 0) };
        let rate = rate.ok_or_else(|| {
            Refusal::invalid(format!("invalid {key} {value:?}: expected a whole number above 0"))
        })?;
        if rates.insert(key, rate).is_some() {
            return Err(Refusal::invalid(format!("{key} is changed twice")));
        }
    }
    Ok(rates)
}

async fn alter_one(
    call: &Call,
    directory: &Directory,
    entry: &QuotaChanges,
    validate_only: bool,
) -> Result<(), Refusal> {
    let (user, rates) = (user_of(directory, &entry.entity)?, rates(&entry.changes)?);
    if validate_only {
        return Ok(());
    }
    let edit = |quotas: &mut Quotas| {
        quotas.bytes_in_per_second = rates.get(PRODUCED).copied().unwrap_or(quotas.bytes_in_per_second);
        quotas.bytes_out_per_second = rates.get(CONSUMED).copied().unwrap_or(quotas.bytes_out_per_second);
    };
    call.broker
        .users()
        .edit_quotas(&call.ctx, &user.name, user.identity.as_ref(), &edit)
        .await
        .map_err(|e| refusal(&e))
}

pub(crate) async fn alter(call: Call, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let names = request
        .entries
        .iter()
        .flat_map(|entry| &entry.entity)
        .filter_map(|entity| entity.name.as_deref())
        .collect();
    let admitted = match call.check(Permission::Configure, ResourceKind::Cluster, "") {
        Ok(()) => Directory::read(&call, Permission::Configure, names).await,
        Err(denied) => Err(denied),
    };
    let mut entries = Vec::new();
    for entry in request.entries {
        let result = match &admitted {
            Ok(directory) => alter_one(&call, directory, &entry, request.validate_only).await,
            Err(denied) => Err(denied.clone()),
        };
        let (error, message) = codes::outcome(result.map_err(|refused| call.abridge(refused)));
        entries.push(AlteredQuotas { error, message, entity: entry.entity });
    }
    AlterClientQuotasResponse { throttle_ms: 0, entries }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_whole_number_above_zero() {
        let rate = |key: &str, value: f64, remove: bool| {
            let changes = [QuotaChange { key: key.to_owned(), value: Float(value), remove }];
            rates(&changes).ok().map(|rates| rates[key])
        };
        assert_eq!(rate(PRODUCED, 1e15, false), Some(1_000_000_000_000_000));
        assert_eq!(rate(CONSUMED, f64::NAN, true), Some(0));
        for bad in [0.0, -1.0, 1.5, 1e30, f64::NAN, f64::INFINITY] {
            assert_eq!(rate(PRODUCED, bad, false), None, "{bad}");
        }
        assert_eq!((rate(UNSUPPORTED[0], 1.0, false), rate(UNSUPPORTED[0], 1.0, true)), (None, Some(0)));
    }
}
