//! The policies and operator policies of all virtual hosts.

use std::collections::BTreeMap;

use serde_json::json;
use tidemill_types::policy::{PolicyKind, PolicyRecord};

use super::{Call, Reply};

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let hosts = call.broker.policies().virtual_hosts(&call.ctx).await?;
    let all: Vec<(&String, &PolicyRecord)> =
        hosts.iter().flat_map(|host| host.policies.iter().map(|record| (&host.name, &**record))).collect();
    let (policies, total) = call.page_with_aliases(
        all,
        |(_, record)| record.policy.name.as_str(),
        |(host, _)| Some(String::clone(host)),
    )?;
    let row = |(host, record): (&String, &PolicyRecord)| {
        let (policy, owner) = (&record.policy, call.broker.policies().owner_of(&call.ctx, record));
        json!({
            "name": policy.name,
            "virtualHost": host,
            "operator": policy.kind == PolicyKind::Operator,
            "pattern": policy.pattern,
            "applyTo": policy.apply_to.as_str(),
            "priority": policy.priority,
            "definition": policy.definition.iter().collect::<BTreeMap<_, _>>(),
            "managedBy": record.managed_by,
            "stopped": owner.and_then(|owner| owner.stopped),
        })
    };
    Ok(json!({ "rows": policies.into_iter().map(row).collect::<Vec<_>>(), "total": total }))
}
