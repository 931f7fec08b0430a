//! What the sorted lists share, and the lists of connections.

use prost::Name;
use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{ListPage, ListQuery},
};

use super::{Call, PAGE, Reply, render};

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

/// A page of messages. `extend` adds to a row what its message lacks.
pub(super) fn messages<M: Name>(page: &ListPage<M>, extend: impl Fn(&M, &mut Value)) -> Reply {
    let mut rows = render::rows(&page.rows)?;
    for (index, message) in page.rows.iter().enumerate() {
        extend(message, &mut rows[index]);
    }
    let missing = render::rows(&page.missing)?;
    Ok(json!({ "rows": rows, "total": page.total, "missing": missing, "incomplete": page.incomplete }))
}

pub(super) async fn connections(call: &Call<'_>) -> Reply {
    let query = query(call)?;
    let page = call.broker.statistics().connections(&call.ctx, &query).await?;
    messages(&page, |_, _| ())
}

pub(super) async fn workers(call: &Call<'_>) -> Reply {
    let query = query(call)?;
    let page = call.broker.statistics().workers(&call.ctx, call.text("name"), &query).await?;
    messages(&page, |_, _| ())
}
