//! The routes of `/api/policies` and `/api/operator-policies`, and a policy as JSON.

use serde_json::{Map, Value, json};
use tidemill_broker_core::api::{
    exchanges::RoutingDone,
    policies::{
        Applied, ApplyTo, HostAction, HostChange, InvalidPolicy, Policy, PolicyKey,
        PolicyKind::{self, Operator, Regular},
        PolicyRecord, ValueKind,
    },
};
use tidemill_types::Settings;

use super::{
    Call,
    error::{ApiError, Result},
    input::Input,
    reply::Reply,
    route::Route,
    stopped, vhosts,
};

const REGULAR: &[&str] = &["policies/{vhost}/{name}"];
const OPERATOR: &[&str] = &["operator-policies/{vhost}/{name}"];
/// More than there are known keys.
const MAX_KEYS: usize = 128;

pub(super) const ROUTES: &[Route] = &[
    Route::list("ListPolicies", &["policies", "policies/{vhost}"], |call, input| {
        Box::pin(list(call, input, Regular))
    }),
    Route::get("GetPolicy", REGULAR, |call, input| Box::pin(get(call, input, Regular))),
    Route::put("PutPolicy", REGULAR, |call, input| Box::pin(put(call, input, Regular))),
    Route::delete("DeletePolicy", REGULAR, |call, input| Box::pin(delete(call, input, Regular))),
    Route::list(
        "ListOperatorPolicies",
        &["operator-policies", "operator-policies/{vhost}"],
        |call, input| Box::pin(list(call, input, Operator)),
    ),
    Route::get("GetOperatorPolicy", OPERATOR, |call, input| Box::pin(get(call, input, Operator))),
    Route::put("PutOperatorPolicy", OPERATOR, |call, input| Box::pin(put(call, input, Operator))),
    Route::delete("DeleteOperatorPolicy", OPERATOR, |call, input| Box::pin(delete(call, input, Operator))),
];

impl From<InvalidPolicy> for ApiError {
    fn from(error: InvalidPolicy) -> Self {
        Self::invalid(&error.field, &error.allowed)
    }
}

pub(super) fn invalid(field: &str, allowed: &str) -> InvalidPolicy {
    InvalidPolicy { field: field.to_owned(), allowed: allowed.to_owned() }
}

/// A string that is empty if the field is absent.
pub(super) fn text<'a>(field: &str, value: &'a Value) -> Result<&'a str, InvalidPolicy> {
    value.as_str().or(value.is_null().then_some("")).ok_or_else(|| invalid(field, "a string"))
}

fn is_number(key: &PolicyKey) -> bool {
    matches!(key.value, ValueKind::Integer(_))
}

fn definition(definition: &Settings) -> Value {
    let pair = |(key, text): (&str, &str)| {
        let number = text.parse::<i64>().ok().filter(|_| PolicyKey::find(key).is_some_and(is_number));
        (key.to_owned(), number.map_or_else(|| text.into(), Value::from))
    };
    definition.iter().map(pair).collect()
}

/// The fields that show the policies of a queue or an exchange.
pub(super) fn fields(applied: &Applied) -> Map<String, Value> {
    Map::from_iter([
        ("policy".to_owned(), json!(applied.policy)),
        ("operator_policy".to_owned(), json!(applied.operator_policy)),
        ("effective_policy_definition".to_owned(), definition(&applied.definition)),
    ])
}

/// A policy without its name.
pub(super) fn content(policy: &Policy) -> Value {
    json!({
        "pattern": policy.pattern,
        "apply-to": policy.apply_to.as_str(),
        "definition": definition(&policy.definition),
        "priority": policy.priority,
    })
}

/// Whether the API shows both policies alike. Other APIs can spell a number differently.
pub(super) fn reads_the_same(one: &Policy, other: &Policy) -> bool {
    one.kind == other.kind && one.name == other.name && content(one) == content(other)
}

pub(super) fn render(vhost: &str, policy: &Policy) -> Value {
    let mut value = content(policy);
    value["vhost"] = vhost.into();
    value["name"] = policy.name.as_str().into();
    value
}

fn render_stored(call: Call<'_>, vhost: &str, record: &PolicyRecord) -> Value {
    let why = stopped::reason(call.broker.policies().owner_of(call.ctx, record));
    stopped::mark(render(vhost, &record.policy), "stopped", why.as_deref())
}

fn parse_value(kind: PolicyKind, name: &str, value: &Value) -> Result<String, InvalidPolicy> {
    let key = PolicyKey::of(kind, name)?;
    let text = if is_number(key) {
        value.as_i64().map(|n| n.to_string())
    } else {
        value.as_str().map(str::to_owned)
    };
    let text = text.ok_or_else(|| key.invalid())?;
    key.check(&text).map(|()| text)
}

/// Reads a policy. It leaves out the invalid keys of the definition, and returns their errors.
pub(super) fn parse(
    kind: PolicyKind,
    name: &str,
    fields: &Value,
) -> Result<(Policy, Vec<InvalidPolicy>), InvalidPolicy> {
    let priority = match &fields["priority"] {
        Value::Null => Some(0),
        given => given.as_i64().and_then(|number| i32::try_from(number).ok()),
    };
    let mut policy = Policy {
        kind,
        name: name.to_owned(),
        pattern: fields["pattern"].as_str().ok_or_else(|| invalid("pattern", "a string"))?.to_owned(),
        apply_to: ApplyTo::parse(text("apply-to", &fields["apply-to"])?)?,
        priority: priority.ok_or_else(|| invalid("priority", "a 32-bit integer"))?,
        definition: Settings::default(),
    };
    let pairs = match &fields["definition"] {
        Value::Object(pairs) if pairs.len() <= MAX_KEYS => Some(pairs),
        // RabbitMQ writes some empty objects as lists.
        other if other.is_null() || other.as_array().is_some_and(Vec::is_empty) => None,
        _ => return Err(invalid("definition", &format!("an object with at most {MAX_KEYS} keys"))),
    };
    let mut errors = Vec::new();
    for (key, value) in pairs.into_iter().flatten() {
        match parse_value(kind, key, value) {
            Ok(text) => policy.definition.set(key, Some(text)),
            Err(error) => errors.push(error),
        }
    }
    Ok((policy, errors))
}

fn unknown(input: &Input, kind: PolicyKind) -> ApiError {
    ApiError::not_found(format!("no {}", input.vhost().label(kind.as_str(), input.path("name"))))
}

async fn list(call: Call<'_>, input: Input, kind: PolicyKind) -> Result<Reply> {
    let hosts = match input.selected() {
        Some(vhost) => vec![vhosts::find(call, &vhost).await?],
        None => call.broker.policies().virtual_hosts(call.ctx).await?,
    };
    let mut all = Vec::new();
    for host in &hosts {
        let own = host.policies.iter().filter(|record| record.policy.kind == kind);
        all.extend(own.map(|record| render_stored(call, &host.name, record)));
    }
    Ok(Value::Array(all).into())
}

async fn get(call: Call<'_>, input: Input, kind: PolicyKind) -> Result<Reply> {
    let host = vhosts::find(call, &input.vhost()).await?;
    let record = host.policy(kind, input.path("name")).ok_or_else(|| unknown(&input, kind))?;
    Ok(render_stored(call, &host.name, record).into())
}

async fn put(call: Call<'_>, input: Input, kind: PolicyKind) -> Result<Reply> {
    let (mut policy, errors) = parse(kind, input.path("name"), &input.body)?;
    if let Some(error) = errors.into_iter().next() {
        return Err(error.into());
    }
    let hosts = call.broker.policies().virtual_hosts(call.ctx).await?;
    let host = hosts.iter().find(|host| host.name == input.vhost().name());
    let stored = host.and_then(|host| host.policy(kind, &policy.name));
    if let Some(stored) = stored.filter(|stored| reads_the_same(&stored.policy, &policy)) {
        if stopped::is_marked(&input.body, "stopped") {
            call.broker.policies().check_policy(call.ctx, input.path("vhost"), &stored.policy)?;
            return Ok(Reply::no_content());
        }
        policy = stored.policy.clone();
    } else if policy.definition.is_empty() {
        return Err(ApiError::invalid("definition", "an object with at least one key"));
    }
    let change = HostChange::new(input.path("vhost"), HostAction::PutPolicy(policy));
    Ok(Reply::stored(call.broker.policies().change(call.ctx, change, false).await? == RoutingDone::Created))
}

async fn delete(call: Call<'_>, input: Input, kind: PolicyKind) -> Result<Reply> {
    let change =
        HostChange::new(input.path("vhost"), HostAction::DeletePolicy(kind, input.path("name").to_owned()));
    match call.broker.policies().change(call.ctx, change, false).await? {
        RoutingDone::Unchanged => Err(unknown(&input, kind)),
        _ => Ok(Reply::no_content()),
    }
}
