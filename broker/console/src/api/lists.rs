//! What the sorted lists share, and the lists of connections.

use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{ClientConnection, ListPage, ListQuery, MissingBroker},
};

use super::{Call, PAGE, Reply};

pub(super) fn query(call: &Call<'_>) -> Result<ListQuery, RequestError> {
    Ok(ListQuery {
        search: call.text("search").to_owned(),
        sort_by: call.text("sort").to_owned(),
        reverse: call.text("reverse") == "true",
        offset: call.first_row()?,
        limit: PAGE,
    })
}

/// The topic whose readers a list is restricted to.
pub(super) fn topic<'a>(call: &'a Call<'_>) -> Option<&'a str> {
    Some(call.text("topic")).filter(|name| !name.is_empty())
}

pub(super) fn missing(brokers: &[MissingBroker]) -> Value {
    brokers.iter().map(|broker| json!({ "name": broker.name, "reason": broker.reason })).collect()
}

pub(super) fn reply<T>(page: &ListPage<T>, row: impl Fn(&T) -> Value) -> Value {
    json!({
        "rows": page.rows.iter().map(row).collect::<Vec<_>>(),
        "total": page.total,
        "missing": missing(&page.missing),
        "incomplete": page.incomplete,
    })
}

fn connection(c: &ClientConnection) -> Value {
    json!({
        "user": c.user,
        "name": c.name,
        "credential": c.credential,
        "person": c.person,
        "protocol": c.protocol,
        "address": c.address,
        "tls": c.tls,
        "broker": c.broker,
        "ageMs": c.age_ms,
        "idleMs": c.idle_ms,
    })
}

pub(super) async fn connections(call: &Call<'_>) -> Reply {
    let query = query(call)?;
    let page = call.broker.statistics().connections(&call.ctx, &query).await?;
    Ok(reply(&page, connection))
}

pub(super) async fn workers(call: &Call<'_>) -> Reply {
    let query = query(call)?;
    let page = call.broker.statistics().workers(&call.ctx, call.text("name"), &query).await?;
    Ok(reply(&page, connection))
}
