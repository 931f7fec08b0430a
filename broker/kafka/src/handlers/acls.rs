//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`, which read and change the grants of users.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_core::AuthMode;
use tidemill_kafka_wire::{
    Code,
    acl::{self, AclUser, Principal},
    messages::*,
};
use tidemill_types::user::{Grant, Permission, ResourceKind, UserName};

use super::users::{Directory, refusal, users};
use crate::{
    acl::matches,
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

/// An ACL as it is shown to `filter`. A user with several principals has the one that the filter asks for.
fn entry(filter: &DescribeAclsRequest, principals: &[String], grant: &Grant, operation: i8) -> Acl {
    let principal = filter.principal.as_ref().or(principals.first()).cloned().unwrap_or_default();
    Acl { principal, host: acl::WILDCARD.to_owned(), operation, permission: acl::permission_type(grant) }
}

/// The selected ACLs of a user's grants, each as a grant and an operation. An ACL that two grants stand for is listed once.
fn acls_of(grants: &[Grant], is_selected: impl Fn(&Grant, i8) -> bool) -> Vec<(&Grant, i8)> {
    let (mut seen, mut selected) = (BTreeSet::new(), Vec::new());
    for grant in grants {
        for &operation in acl::operations(grant) {
            if is_selected(grant, operation)
                && seen.insert((acl::resource(grant), operation, grant.is_denial()))
            {
                selected.push((grant, operation));
            }
        }
    }
    selected
}

pub(crate) async fn describe(call: Call, filter: DescribeAclsRequest) -> DescribeAclsResponse {
    let found = async {
        admit(&call, Permission::Describe)?;
        users(&call, Permission::Describe).await
    };
    let found = found.await;
    let mut resources = BTreeMap::<_, Vec<Acl>>::new();
    for user in found.iter().flatten() {
        let principals = Principal::texts(&user.name, &user.identities);
        for (grant, operation) in
            acls_of(&user.grants, |grant, operation| matches(&filter, &principals, grant, operation))
        {
            resources.entry(acl::resource(grant)).or_default().push(entry(
                &filter,
                &principals,
                grant,
                operation,
            ));
        }
    }
    let resources = resources.into_iter().map(|((resource_type, resource_name, pattern_type), acls)| {
        AclResource { resource_type, resource_name, pattern_type, acls }
    });
    let (error, message) = codes::outcome(found);
    DescribeAclsResponse { throttle_ms: 0, error, message, resources: resources.collect() }
}

pub(crate) async fn create(call: Call, request: CreateAclsRequest) -> CreateAclsResponse {
    let outcomes = try_create(&call, &request.acls)
        .await
        .unwrap_or_else(|refused| vec![Err(refused); request.acls.len()]);
    let result = |outcome| {
        let (error, message) = codes::outcome(outcome);
        CreatedAcl { error, message }
    };
    CreateAclsResponse { throttle_ms: 0, results: outcomes.into_iter().map(result).collect() }
}

/// Stores the denials of all users first. One that cannot be stored takes the grants with it that it would have narrowed.
async fn try_create(call: &Call, acls: &[NewAcl]) -> Result<Vec<Result<(), Refusal>>, Refusal> {
    admit(call, Permission::Alter)?;
    let principals = acls.iter().map(|new| new.principal.as_str()).collect();
    let directory = Directory::read(call, Permission::Alter, principals).await?;
    let (mut outcomes, mut failed) = (vec![Ok(()); acls.len()], BTreeMap::<UserName, Refusal>::new());
    for denials in [true, false] {
        let mut translation = acl::translate_with(acls, &|text| {
            let user = directory.user_of(text)?;
            failed.get(&user.name).map_or(Ok(user), |Refusal(_, why)| Err(why.clone()))
        });
        for AclUser { principal, grants } in &mut translation.users {
            grants.retain(|grant| grant.is_denial() == denials);
            if grants.is_empty() {
                continue;
            }
            let add = |all: &mut Vec<Grant>| all.extend_from_slice(grants);
            if let Err(e) = edit_grants(call, principal, &add).await {
                failed.insert(principal.name.clone(), e);
            }
        }
        let mut reasons: BTreeMap<_, _> =
            translation.refused.into_iter().map(|refused| (refused.index, refused.reason)).collect();
        for (index, (new, outcome)) in acls.iter().zip(&mut outcomes).enumerate() {
            if (new.permission == acl::DENY) == denials {
                let failure =
                    directory.user_of(&new.principal).ok().and_then(|user| failed.get(&user.name).cloned());
                let invalid = reasons.remove(&index).map(Refusal::invalid);
                *outcome = failure.or(invalid).map_or(Ok(()), Err);
            }
        }
    }
    Ok(outcomes)
}

/// An earlier change of the same request can have ended the caller's authentication, as a denial for `User:*` does.
async fn edit_grants(
    call: &Call,
    user: &Principal,
    edit: &(dyn Fn(&mut Vec<Grant>) + Sync),
) -> Result<Vec<Grant>, Refusal> {
    let users = call.broker.users();
    users
        .edit_grants(&users.continued(&call.ctx), &user.name, user.identity.as_ref(), edit)
        .await
        .map_err(|e| refusal(&e))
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
        return Err(Refusal::invalid(format!("expected at most {MAX_FILTERS} filters")));
    }
    let mut results = vec![DeletedAcls::default(); filters.len()];
    for user in users(call, Permission::Alter).await? {
        let principals = Principal::texts(&user.name, &user.identities);
        let first_match = |grant: &Grant, operation: i8| {
            filters.iter().position(|filter| matches(filter, &principals, grant, operation))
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
        let before = edit_grants(call, &Principal { name: user.name.clone(), identity: None }, &remove).await;
        let (error, message) = codes::outcome(before.clone());
        for (grant, operation) in acls_of(before.as_ref().unwrap_or(&user.grants), is_deleted) {
            let Some((filter, result)) =
                first_match(grant, operation).and_then(|at| filters.get(at).zip(results.get_mut(at)))
            else {
                continue;
            };
            let (resource_type, resource_name, pattern_type) = acl::resource(grant);
            let Acl { principal, host, operation, permission } = entry(filter, &principals, grant, operation);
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
