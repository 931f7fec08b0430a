//! `AddPermission` and `RemovePermission`. They edit the attribute `Policy`, which is stored but not enforced.

use serde_json::{Map, Value, json};
use tidemill_broker_core::{api::QueueInfo, quoted};

use super::Call;
use crate::{
    action::Action,
    error::{Kind, Result, SqsError},
    limits,
    params::Params,
    queue_attributes::{self, stored_key},
};

const MAX_ACTIONS: usize = 7;

pub(super) async fn add(call: &Call, params: &mut Params) -> Result<Value> {
    let queue = call.queue(params).await?;
    let label = label(params)?;
    let is_account = |id: &str| id.len() == 12 && id.bytes().all(|b| b.is_ascii_digit());
    let accounts = list(params, "AWSAccountIds", is_account, "Must be 12 digits")?;
    let is_action = |name: &str| name == "*" || Action::parse(name).is_some();
    let actions = list(params, "Actions", is_action, "Must be the name of an action, or *")?;
    if actions.len() > MAX_ACTIONS {
        let message = format!("{} Actions were found, maximum allowed is {MAX_ACTIONS}.", actions.len());
        return Err(SqsError::new(Kind::OverLimit, message));
    }
    let (mut policy, mut statements) = read(&queue);
    if statements.iter().any(|statement| statement["Sid"] == label) {
        return Err(SqsError::invalid("Label", label, "Already exists"));
    }
    let arn = call.endpoint.arn(&queue.name);
    statements.push(json!({
        "Sid": label,
        "Effect": "Allow",
        "Principal": { "AWS": one_or_many(accounts.iter().map(|id| format!("arn:aws:iam::{id}:root")).collect()) },
        "Action": one_or_many(actions.iter().map(|name| format!("SQS:{name}")).collect()),
        "Resource": arn,
    }));
    policy.entry("Version").or_insert_with(|| "2008-10-17".into());
    policy.entry("Id").or_insert_with(|| format!("{arn}/SQSDefaultPolicy").into());
    write(call, &queue, policy, statements).await
}

pub(super) async fn remove(call: &Call, params: &mut Params) -> Result<Value> {
    let queue = call.queue(params).await?;
    let label = label(params)?;
    let (policy, mut statements) = read(&queue);
    let Some(index) = statements.iter().position(|statement| statement["Sid"] == label) else {
        return Err(SqsError::invalid("Label", label, "The policy has no statement with this label"));
    };
    statements.remove(index);
    write(call, &queue, policy, statements).await
}

fn label(params: &mut Params) -> Result<String> {
    let label = params.required("Label")?;
    if !limits::is_name(&label) {
        return Err(SqsError::invalid(
            "Label",
            quoted(&label),
            "Must be 1 to 80 letters, digits, hyphens and underscores",
        ));
    }
    Ok(label)
}

fn list(params: &mut Params, name: &str, is_valid: fn(&str) -> bool, reason: &str) -> Result<Vec<String>> {
    let items = params.strings(name)?;
    match items.iter().find(|item| !is_valid(item)) {
        Some(item) => Err(SqsError::invalid(name, quoted(item), reason)),
        None if items.is_empty() => Err(SqsError::missing(name)),
        None => Ok(items),
    }
}

fn one_or_many(mut items: Vec<String>) -> Value {
    if items.len() == 1 { items.pop().into() } else { items.into() }
}

/// The queue's policy without its statements, and the statements.
fn read(queue: &QueueInfo) -> (Map<String, Value>, Vec<Value>) {
    let mut policy =
        queue.settings.get(&stored_key("Policy")).and_then(queue_attributes::policy).unwrap_or_default();
    let statements = match policy.remove("Statement") {
        Some(Value::Array(statements)) => statements,
        single => single.into_iter().collect(),
    };
    (policy, statements)
}

async fn write(
    call: &Call,
    queue: &QueueInfo,
    mut policy: Map<String, Value>,
    statements: Vec<Value>,
) -> Result<Value> {
    let text = if statements.is_empty() {
        String::new()
    } else {
        policy.insert("Statement".to_owned(), statements.into());
        Value::Object(policy).to_string()
    };
    call.configure(queue, &[queue_attributes::change("Policy", &text, queue.fifo)?]).await
}
