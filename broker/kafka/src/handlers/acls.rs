//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`, which read and change the grants of users.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_core::{AuthMode, RequestError, api::UserSpec};
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::{
    ErrorCode,
    user::{Grant, Permission, ResourceKind, UserName},
};

use crate::{
    acl,
    call::Call,
    codes::{self, Refusal},
};

/// Each filter is compared with every grant.
const MAX_FILTERS: usize = 1_000;

fn refusal(e: &RequestError) -> Refusal {
    let code = match e.code() {
        ErrorCode::PermissionDenied => Code::CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode::UserClaimed => Code::POLICY_VIOLATION,
        ErrorCode::UnknownUser | ErrorCode::InvalidArgument => Code::INVALID_REQUEST,
        _ => codes::admin(e),
    };
    Refusal(code, e.to_string())
}

fn admit(call: &Call, permission: Permission) -> Result<(), Refusal> {
    if call.settings.auth == AuthMode::Off {
        return Err(Refusal(Code::SECURITY_DISABLED, "the broker's auth is off".to_owned()));
    }
    call.check(permission, ResourceKind::Cluster, "")
}

async fn users(call: &Call) -> Result<Vec<UserSpec>, Refusal> {
    let mut users = Vec::<UserSpec>::new();
    loop {
        let after = users.last().map(|user| user.name.clone());
        let (page, more) = call.broker.users().list_users(&call.ctx, after).await.map_err(|e| refusal(&e))?;
        users.extend(page.into_iter().map(|user| user.spec));
        if !more {
            return Ok(users);
        }
    }
}

fn entry(user: &UserName, operation: i8) -> Acl {
    let principal = format!("{}{user}", acl::USER);
    Acl { principal, host: acl::WILDCARD.to_owned(), operation, permission: acl::ALLOW }
}

pub(crate) async fn describe(call: Call, filter: DescribeAclsRequest) -> DescribeAclsResponse {
    let found = async {
        admit(&call, Permission::Describe)?;
        users(&call).await
    };
    let found = found.await;
    let mut resources = BTreeMap::<_, Vec<Acl>>::new();
    for user in found.iter().flatten() {
        for grant in user.grants.iter().filter(|grant| acl::matches(&filter, &user.name, grant)) {
            let operations = match &filter.operation {
                &acl::ANY | &acl::ALL => acl::operations(grant),
                one => std::slice::from_ref(one),
            };
            let entries = operations.iter().map(|operation| entry(&user.name, *operation));
            resources.entry(acl::resource(grant)).or_default().extend(entries);
        }
    }
    let resources = resources.into_iter().map(|((resource_type, resource_name, pattern_type), acls)| {
        AclResource { resource_type, resource_name, pattern_type, acls }
    });
    let (error, message) = codes::outcome(found);
    DescribeAclsResponse { throttle_ms: 0, error, message, resources: resources.collect() }
}

/// Who and what an ACL is about.
fn subject(acl: &NewAcl) -> (&str, i8, &str, i8) {
    (&acl.principal, acl.resource_type, &acl.resource_name, acl.pattern_type)
}

pub(crate) async fn create(call: Call, request: CreateAclsRequest) -> CreateAclsResponse {
    let admitted = admit(&call, Permission::Manage);
    let written: BTreeSet<_> =
        request.acls.iter().filter(|a| a.operation == acl::WRITE).map(subject).collect();
    let (mut added, mut owners) = (BTreeMap::<UserName, Vec<Grant>>::new(), Vec::new());
    for new in &request.acls {
        owners.push(admitted.clone().and_then(|()| acl::grants(new)).map(|(user, grants)| {
            let all = added.entry(user.clone()).or_default();
            // `kafka-acls.sh --producer` sends both. A producer must not get `manage`, which could delete the topic.
            if !(new.operation == acl::CREATE && written.contains(&subject(new))) {
                all.extend(grants);
            }
            user
        }));
    }
    let mut failed = BTreeMap::new();
    for (user, grants) in added {
        if let Err(e) =
            call.broker.users().edit_grants(&call.ctx, &user, |all| all.extend_from_slice(&grants)).await
        {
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
    admit(call, Permission::Manage)?;
    if filters.len() > MAX_FILTERS {
        return Err(Refusal(Code::INVALID_REQUEST, format!("expected at most {MAX_FILTERS} filters")));
    }
    let mut results = vec![DeletedAcls::default(); filters.len()];
    for user in users(call).await? {
        let first_match =
            |grant: &Grant| filters.iter().position(|filter| acl::matches(filter, &user.name, grant));
        if user.grants.iter().all(|grant| first_match(grant).is_none()) {
            tokio::task::consume_budget().await;
            continue;
        }
        let remove = |all: &mut Vec<Grant>| all.retain(|grant| first_match(grant).is_none());
        let before =
            call.broker.users().edit_grants(&call.ctx, &user.name, remove).await.map_err(|e| refusal(&e));
        let (error, message) = codes::outcome(before.clone());
        for grant in before.as_ref().unwrap_or(&user.grants) {
            let Some(result) = first_match(grant).and_then(|at| results.get_mut(at)) else { continue };
            result.acls.extend(acl::operations(grant).iter().map(|operation| {
                let (resource_type, resource_name, pattern_type) = acl::resource(grant);
                let Acl { principal, host, operation, permission } = entry(&user.name, *operation);
                let message = message.clone();
                DeletedAcl {
                    error,
                    message,
                    resource_type,
                    resource_name,
                    pattern_type,
                    principal,
                    host,
                    operation,
                    permission,
                }
            }));
        }
    }
    Ok(results)
}
