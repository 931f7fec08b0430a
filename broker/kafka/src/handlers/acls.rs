//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`, which read and change the grants of users.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_core::AuthMode;
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::user::{Grant, Permission, ResourceKind, UserName};

use super::users::{refusal, users};
use crate::{
    acl,
    call::Call,
    codes::{self, Refusal},
};

/// Each filter is compared with every grant.
const MAX_FILTERS: usize = 1_000;

fn admit(call: &Call, permission: Permission) -> Result<(), Refusal> {
    if call.settings.auth == AuthMode::Off {
        return Err(Refusal(Code::SECURITY_DISABLED, "the broker's auth is off".to_owned()));
    }
    call.check(permission, ResourceKind::Cluster, "")
}

fn entry(user: &UserName, operation: i8) -> Acl {
    let principal = format!("{}{user}", acl::USER);
    Acl { principal, host: acl::WILDCARD.to_owned(), operation, permission: acl::ALLOW }
}

/// The selected ACLs of a user's grants, each as a grant and an operation. An ACL that two grants stand for is listed once.
fn acls_of(grants: &[Grant], is_selected: impl Fn(&Grant, i8) -> bool) -> Vec<(&Grant, i8)> {
    let (mut seen, mut selected) = (BTreeSet::new(), Vec::new());
    for grant in grants {
        for &operation in acl::operations(grant) {
            if is_selected(grant, operation) && seen.insert((acl::resource(grant), operation)) {
                selected.push((grant, operation));
            }
        }
    }
    selected
}

pub(crate) async fn describe(call: Call, filter: DescribeAclsRequest) -> DescribeAclsResponse {
    let found = async {
        admit(&call, Permission::Describe)?;
        users(&call).await
    };
    let found = found.await;
    let mut resources = BTreeMap::<_, Vec<Acl>>::new();
    for user in found.iter().flatten() {
        for (grant, operation) in
            acls_of(&user.grants, |grant, operation| acl::matches(&filter, &user.name, grant, operation))
        {
            resources.entry(acl::resource(grant)).or_default().push(entry(&user.name, operation));
        }
    }
    let resources = resources.into_iter().map(|((resource_type, resource_name, pattern_type), acls)| {
        AclResource { resource_type, resource_name, pattern_type, acls }
    });
    let (error, message) = codes::outcome(found);
    DescribeAclsResponse { throttle_ms: 0, error, message, resources: resources.collect() }
}

pub(crate) async fn create(call: Call, request: CreateAclsRequest) -> CreateAclsResponse {
    let admitted = admit(&call, Permission::Alter);
    let (mut added, mut owners) = (BTreeMap::<UserName, Vec<Grant>>::new(), Vec::new());
    for new in &request.acls {
        owners.push(admitted.clone().and_then(|()| acl::grant(new)).map(|(user, grant)| {
            added.entry(user.clone()).or_default().push(grant);
            user
        }));
    }
    let mut failed = BTreeMap::new();
    for (user, grants) in added {
        let add = |all: &mut Vec<Grant>| all.extend_from_slice(&grants);
        let edited = call.broker.users().edit_grants(&call.ctx, &user, &add).await;
        if let Err(e) = edited {
            failed.insert(user, refusal(&e));
        }
    }
    let result = |owner: Result<UserName, Refusal>| {
        let (error, message) =
            codes::outcome(owner.and_then(|user| failed.get(&user).cloned().map_or(Ok(()), Err)));
        CreatedAcl { error, message }
    };
    CreateAclsResponse { throttle_ms: 0, results: owners.into_iter().map(result).collect() }
}

pub(crate) async fn delete(call: Call, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let results = try_delete(&call, &request.filters).await.unwrap_or_else(|Refusal(error, why)| {
        vec![DeletedAcls { error, message: Some(why), acls: Vec::new() }; request.filters.len()]
    });
    DeleteAclsResponse { throttle_ms: 0, results }
}

async fn try_delete(call: &Call, filters: &[DescribeAclsRequest]) -> Result<Vec<DeletedAcls>, Refusal> {
    admit(call, Permission::Alter)?;
    if filters.len() > MAX_FILTERS {
        return Err(Refusal(Code::INVALID_REQUEST, format!("expected at most {MAX_FILTERS} filters")));
    }
    let mut results = vec![DeletedAcls::default(); filters.len()];
    for user in users(call).await? {
        let first_match = |grant: &Grant, operation: i8| {
            filters.iter().position(|filter| acl::matches(filter, &user.name, grant, operation))
        };
        let is_deleted = |grant: &Grant, operation: i8| first_match(grant, operation).is_some();
        if acls_of(&user.grants, is_deleted).is_empty() {
            tokio::task::consume_budget().await;
            continue;
        }
        let remove = |all: &mut Vec<Grant>| {
            let left = |grant: &Grant| acl::without(grant, |operation| is_deleted(grant, operation));
            *all = all.iter().flat_map(left).collect();
        };
        let before =
            call.broker.users().edit_grants(&call.ctx, &user.name, &remove).await.map_err(|e| refusal(&e));
        let (error, message) = codes::outcome(before.clone());
        for (grant, operation) in acls_of(before.as_ref().unwrap_or(&user.grants), is_deleted) {
            let Some(result) = first_match(grant, operation).and_then(|at| results.get_mut(at)) else {
                continue;
            };
            let (resource_type, resource_name, pattern_type) = acl::resource(grant);
            let Acl { principal, host, operation, permission } = entry(&user.name, operation);
            result.acls.push(DeletedAcl {
                error,
                message: message.clone(),
                resource_type,
                resource_name,
                pattern_type,
                principal,
                host,
                operation,
                permission,
            });
        }
    }
    Ok(results)
}
