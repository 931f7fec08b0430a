//! Lists and changes the settings of a topic or queue.

use std::collections::HashMap;

use serde_json::{Value, json};
use tidemill_broker_core::{RequestError, api::TopicQuery, names::group_name, quoted};
use tidemill_topic_config::{Defaults, described};
use tidemill_types::{
    ErrorCode, Settings,
    setting::{Deletion, Setting, plain_value, sentence},
};

use super::{Call, Reply, topics};

fn list(table: impl Iterator<Item = &'static Setting>, values: &Settings) -> Value {
    let row = |setting: &Setting| {
        json!({
            "key": setting.key,
            "prefix": setting.prefix(),
            "description": setting.description,
            "default": setting.default,
            "words": setting.values.words(),
        })
    };
    json!({ "rows": table.map(row).collect::<Vec<_>>(), "values": values.iter().collect::<HashMap<_, _>>() })
}

pub(super) fn of_topic(call: &Call<'_>) -> Reply {
    let values = topics::find(call)?.config.into_iter().collect();
    Ok(list(tidemill_topic_config::TABLE.iter().map(|row| &row.setting), &values))
}

pub(super) async fn of_queue(call: &Call<'_>) -> Reply {
    let queue = call.broker.queues().catalog().queue_info(&call.ctx, call.text("name")).await?;
    Ok(list(tidemill_queue::TABLE.iter().map(|row| &row.setting), &queue.settings))
}

/// The key of the request, and its value as the core expects it. An empty one resets the setting.
fn change(call: &Call<'_>, setting: Option<&Setting>) -> Result<(String, String), RequestError> {
    let (key, value) = (call.text("key"), call.text("value"));
    if setting.is_none() {
        return Err(RequestError::invalid("key", quoted(key), "the key of a setting"));
    }
    let plain = plain_value(setting, key, value).map_err(|why| {
        RequestError::new(ErrorCode::InvalidArgument, format!("invalid {key} {}: {why}", quoted(value)))
    })?;
    Ok((key.to_owned(), plain))
}

/// The question to ask, unless the request confirms exactly these deletions.
fn question(call: &Call<'_>, deletions: &[Deletion]) -> Option<Value> {
    let consequence = sentence(deletions);
    (!deletions.is_empty() && call.text("confirmed") != consequence)
        .then(|| json!({ "changed": false, "consequence": consequence }))
}

fn check_unmanaged(code: ErrorCode, owner: Option<&str>) -> Result<(), RequestError> {
    let Some(owner) = owner else { return Ok(()) };
    let why = format!("{} manages these settings, so change its manifest instead", quoted(owner));
    Err(RequestError::new(code, why))
}

pub(super) async fn alter_topic(call: &Call<'_>) -> Reply {
    let (name, row) = (call.text("name"), tidemill_topic_config::Row::find(call.text("key")));
    let changes = HashMap::from([change(call, row.map(|row| &row.setting))?]);
    topics::find(call)?;
    // Unlike the broker's own copy, this read is never out of date.
    let query = TopicQuery { names: vec![name.to_owned()], after: None, limit: 1, claimed_only: false };
    let mut page = call.broker.control().list_topics(&call.ctx, &query).await?;
    let topic = page.topics.pop().ok_or_else(|| topics::unknown(name))?;
    check_unmanaged(
        ErrorCode::TopicClaimed,
        topic.control.and_then(|control| control.claim).map(|claim| claim.owner).as_deref(),
    )?;
    let mut old = described(&topic.config);
    if topic.waits_for_queues {
        old.retention_ms = None;
    }
    let new = call.broker.admin().validate_topic_changes(old.clone(), &changes)?;
    let mut deletions = tidemill_topic_config::deletions(&old, &new, Defaults::described(&page.defaults));
    if topic.waits_for_queues {
        tidemill_topic_config::add_waiting_messages(&mut deletions, &new);
    }
    if let Some(question) = question(call, &deletions) {
        return Ok(question);
    }
    call.broker.admin().alter_topic(&call.ctx, name, None, &changes).await?;
    Ok(json!({ "changed": true }))
}

pub(super) async fn alter_queue(call: &Call<'_>) -> Reply {
    let (name, row) = (call.text("name"), tidemill_queue::Row::find(call.text("key")));
    let (key, value) = change(call, row.map(|row| &row.setting))?;
    let value = Some(value).filter(|value| !value.is_empty());
    let queue = call.broker.queues().catalog().current_queue_info(&call.ctx, name).await?;
    check_unmanaged(
        ErrorCode::GroupClaimed,
        super::groups::owner(&call.broker.groups().group_overview(&call.ctx, &group_name(name)?).await?),
    )?;
    let mut new = queue.settings.clone();
    new.set(&key, value.clone());
    let [old, new] = [&queue.settings, &new]
        .map(|own| tidemill_queue::with_overflow_default(own, queue.options.refuses_by_default));
    let deletions = tidemill_queue::deletions_under(&queue.policies.definition, name, &old, &new);
    if let Some(question) = question(call, &deletions) {
        return Ok(question);
    }
    call.broker.queues().admin().configure_queue(&call.ctx, name, &[(key, value)]).await?;
    Ok(json!({ "changed": true }))
}
