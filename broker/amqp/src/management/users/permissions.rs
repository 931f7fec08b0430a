//! The routes of permissions and topic permissions. Their expressions read back as they were set.

use axum::http::StatusCode;
use serde_json::{Value, json};
use tidemill_broker_core::api::{RabbitPassword, UserInfo};
use tidemill_types::{
    ErrorCode,
    user::rabbitmq::{HostPermission, RabbitAccess, TopicPermission},
};

use super::{current, each_user, find, name, read, user_error};
use crate::{
    VirtualHost,
    management::{
        Call,
        error::{ApiError, Result},
        input::Input,
        json::JsonList,
        reply::Reply,
        route::Route,
    },
};

const LISTS: &[&str] = &["permissions", "users/{user}/permissions", "vhosts/{vhost}/permissions"];
const TOPIC_LISTS: &[&str] =
    &["topic-permissions", "users/{user}/topic-permissions", "vhosts/{vhost}/topic-permissions"];
/// Lists the fields of a permission that match nothing until they are set again.
const INACTIVE: &str = "tidemill_inactive";
const ONE: &str = "permissions/{vhost}/{user}";
const TOPICS: &str = "topic-permissions/{vhost}/{user}";
const ONE_TOPIC: &str = "topic-permissions/{vhost}/{user}/{exchange}";

pub(in crate::management) const ROUTES: &[Route] = &[
    Route::list("ListPermissions", LISTS, |call, input| Box::pin(list(call, input, permissions))),
    Route::get("GetPermission", &[ONE], |call, input| Box::pin(get(call, input))),
    Route::put("PutPermission", &[ONE], |call, input| Box::pin(put(call, input))),
    Route::delete("DeletePermission", &[ONE], |call, input| Box::pin(delete(call, input))),
    Route::list("ListTopicPermissions", TOPIC_LISTS, |call, input| Box::pin(list(call, input, topics))),
    Route::get("GetTopicPermissions", &[TOPICS, ONE_TOPIC], |call, input| Box::pin(get_topics(call, input))),
    Route::put("PutTopicPermission", &[TOPICS], |call, input| Box::pin(put_topic(call, input))),
    Route::delete("DeleteTopicPermissions", &[TOPICS, ONE_TOPIC], |call, input| {
        Box::pin(delete_topics(call, input))
    }),
];

/// Whether the path has `value` for a placeholder, or does not have the placeholder.
fn selects(input: &Input, placeholder: &str, value: &str) -> bool {
    ["", value].contains(&input.path(placeholder))
}

fn selects_topic(input: &Input, topic: &TopicPermission) -> bool {
    selects(input, "vhost", &topic.host) && selects(input, "exchange", &topic.exchange)
}

fn permissions(user: &UserInfo, input: &Input) -> Vec<Value> {
    let describe = |permission: &HostPermission| {
        let HostPermission { host, configure, write, read } = permission;
        let mut entry = json!({
            "user": user.spec.name.as_str(),
            "vhost": host,
            "configure": configure.expression,
            "write": write.expression,
            "read": read.expression,
        });
        let inactive = permission.inactive();
        if !inactive.is_empty() {
            entry[INACTIVE] = inactive.into();
        }
        entry
    };
    let all = user.rabbitmq.iter().flat_map(|access| access.hosts.values());
    all.filter(|permission| selects(input, "vhost", &permission.host)).map(describe).collect()
}

fn topics(user: &UserInfo, input: &Input) -> Vec<Value> {
    let describe = |TopicPermission { host, exchange, write, read }: &TopicPermission| {
        json!({
            "user": user.spec.name.as_str(),
            "vhost": host,
            "exchange": exchange,
            "write": write.expression,
            "read": read.expression,
        })
    };
    let all = user.rabbitmq.iter().flat_map(|access| access.topics.values());
    all.filter(|topic| selects_topic(input, topic)).map(describe).collect()
}

fn missing() -> ApiError {
    ApiError::not_found("the user has no such permission in this virtual host")
}

async fn list(call: Call<'_>, input: Input, entries: fn(&UserInfo, &Input) -> Vec<Value>) -> Result<Reply> {
    if !input.path("user").is_empty() {
        return Ok(Value::from(entries(&find(call, &input).await?, &input)).into());
    }
    let mut list = JsonList::default();
    each_user(call, &mut |user| entries(user, &input).iter().try_for_each(|entry| list.try_push(entry)))
        .await?;
    Ok(list.finish().into())
}

async fn get(call: Call<'_>, input: Input) -> Result<Reply> {
    permissions(&find(call, &input).await?, &input).pop().map(Reply::from).ok_or_else(missing)
}

async fn get_topics(call: Call<'_>, input: Input) -> Result<Reply> {
    let found = topics(&find(call, &input).await?, &input);
    if found.is_empty() { Err(missing()) } else { Ok(Value::from(found).into()) }
}

/// Returns the state before the change.
async fn change(
    call: Call<'_>,
    input: &Input,
    edit: &(dyn Fn(&mut RabbitAccess) + Sync),
) -> Result<RabbitAccess> {
    let name = name(input)?;
    let before = call.broker.users().edit_rabbitmq_user(call.ctx, &name, &RabbitPassword::Keep, edit).await;
    Ok(before.map_err(user_error)?.unwrap_or_default())
}

/// As [`change`], for a `PUT`. Unlike an import, it has no report, so it refuses what would mean less than on RabbitMQ.
async fn store(
    call: Call<'_>,
    input: &Input,
    narrowed: read::Narrowed,
    edit: &(dyn Fn(&mut RabbitAccess) + Sync),
) -> Result<RabbitAccess> {
    if let Some((field, expected)) = narrowed.first() {
        return Err(ApiError::invalid(field, expected));
    }
    let stored = async {
        // Others get the error for their missing grant.
        if call.ctx.may_change_users() {
            crate::management::vhosts::find(call, &input.vhost()).await?;
        }
        change(call, input, edit).await
    };
    match Box::pin(stored).await {
        Err(ApiError { status: StatusCode::NOT_FOUND, reason }) => Err(ApiError::bad_request(reason)),
        result => result,
    }
}

/// Whether a `PUT` has the expressions that are stored. An import may have stored ones that a `PUT` refuses.
async fn is_repeated(
    call: Call<'_>,
    input: &Input,
    entries: fn(&UserInfo, &Input) -> Vec<Value>,
) -> Result<bool> {
    let is_same = |stored: &Value| {
        let fields = ["configure", "exchange", "write", "read"];
        fields.iter().all(|field| stored[field].is_null() || stored[field] == input.body[field])
    };
    Ok(current(call, input).await?.is_some_and(|user| entries(&user, input).iter().any(is_same)))
}

async fn put(call: Call<'_>, input: Input) -> Result<Reply> {
    let (vhost, mut narrowed) = (input.vhost(), Vec::new());
    let new = read::permission(&vhost, input.fields(), &mut narrowed)?;
    // Setting a permission again activates it, but writing back what a `GET` has returned changes nothing.
    let keeps_stored = !narrowed.is_empty() || !input.body[INACTIVE].is_null();
    if keeps_stored && is_repeated(call, &input, permissions).await? {
        return Ok(Reply::no_content());
    }
    // Its virtual host need not exist, and a manifest may manage its user.
    let access = current(call, &input).await?.and_then(|user| user.rabbitmq);
    if access.is_some_and(|access| access.hosts.get(vhost.prefix()) == Some(&new)) {
        return Ok(Reply::no_content());
    }
    let edit = |access: &mut RabbitAccess| drop(access.hosts.insert(vhost.prefix().to_owned(), new.clone()));
    Ok(Reply::stored(!store(call, &input, narrowed, &edit).await?.hosts.contains_key(vhost.prefix())))
}

async fn put_topic(call: Call<'_>, input: Input) -> Result<Reply> {
    let (vhost, mut narrowed) = (input.vhost(), Vec::new());
    let new = read::topic_permission(&vhost, input.fields(), &mut narrowed)?;
    if is_repeated(call, &input, topics).await? {
        return Ok(Reply::no_content());
    }
    let edit =
        |access: &mut RabbitAccess| drop(access.topics.insert(vhost.exchange(&new.exchange), new.clone()));
    let before = store(call, &input, narrowed, &edit).await?;
    Ok(Reply::stored(!before.topics.values().any(|topic| selects_topic(&input, topic))))
}

async fn delete(call: Call<'_>, input: Input) -> Result<Reply> {
    let vhost = input.vhost();
    let before = change(call, &input, &|access| drop(access.hosts.remove(vhost.prefix()))).await?;
    before.hosts.contains_key(vhost.prefix()).then(Reply::no_content).ok_or_else(missing)
}

async fn delete_topics(call: Call<'_>, input: Input) -> Result<Reply> {
    let before =
        change(call, &input, &|access| access.topics.retain(|_, topic| !selects_topic(&input, topic)))
            .await?;
    before
        .topics
        .values()
        .any(|topic| selects_topic(&input, topic))
        .then(Reply::no_content)
        .ok_or_else(missing)
}

/// Removes all permissions in a virtual host that is being deleted, if the caller may change users.
pub(in crate::management) async fn remove_all(call: Call<'_>, vhost: &VirtualHost) -> Result<()> {
    if !call.ctx.may_change_users() {
        return Ok(());
    }
    let remove = |access: &mut RabbitAccess| {
        access.hosts.remove(vhost.prefix());
        access.topics.retain(|_, topic| topic.host != vhost.name());
    };
    let is_affected = |access: &RabbitAccess| {
        access.hosts.contains_key(vhost.prefix())
            || access.topics.values().any(|topic| topic.host == vhost.name())
    };
    let (users, mut names) = (call.broker.users(), Vec::new());
    each_user(call, &mut |user| {
        names.extend(user.rabbitmq.as_ref().is_some_and(is_affected).then(|| user.spec.name.clone()));
        Ok(())
    })
    .await?;
    for name in names {
        // The caller may be among them.
        match users
            .edit_rabbitmq_user(&users.continued(call.ctx), &name, &RabbitPassword::Keep, &remove)
            .await
        {
            Err(error) if error.code() != ErrorCode::UnknownUser => return Err(error.into()),
            _ => {}
        }
    }
    Ok(())
}
