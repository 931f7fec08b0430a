//! The list of users. It contains no secret.

use serde_json::{Value, json};
use tidemill_broker_core::api::UserInfo;
use tidemill_proto::v1;

use super::{Call, Reply, render};

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let mut all: Vec<UserInfo> = Vec::new();
    loop {
        let after = all.last().map(|user| user.spec.name.clone());
        let (page, more) = call.broker.users().list_users(&call.ctx, after).await?;
        all.extend(page);
        if !more {
            break;
        }
    }
    let (users, total) = call.page(all, |user| user.spec.name.as_str())?;
    let row = |user: UserInfo| -> Reply {
        // These texts escape what an outside system has put into a name.
        let identities = user.spec.identities.iter().map(ToString::to_string).collect();
        let mut row = render::message(&v1::User::from(user))?;
        row["identities"] = identities;
        Ok(row)
    };
    Ok(json!({ "rows": users.into_iter().map(row).collect::<Result<Value, _>>()?, "total": total }))
}
