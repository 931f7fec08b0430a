//! `Users`: users with their grants and quotas, and the caller's own identity.

use std::time::UNIX_EPOCH;

use tidemill_broker_core::{
    Broker, BrokerSlot, RequestError,
    api::{CredentialAction, PasswordAction, Precondition, UserChange, UserInfo, UserSpec},
};
use tidemill_proto::{
    users,
    v1::{self, users_server::Users},
};
use tidemill_types::{
    Claim,
    user::{Grant, MAX_GRANTS, MAX_IDENTITIES, Password, UserName},
};
use tonic::{Request, Response};

use super::dispatch::{Reply, call_admin, call_admin_list};
use crate::{context, convert::optional};

/// The memory that it takes to list one tenant with its quotas and usage.
const TENANT_BYTES: usize = 2 << 10;

/// The service.
pub(crate) struct UsersService(pub(crate) BrokerSlot);

#[tonic::async_trait]
impl Users for UsersService {
    async fn apply_user(&self, request: Request<v1::ApplyUserRequest>) -> Reply<v1::ApplyUserResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let current_token = tidemill_types::user::Secret(r.current_token);
            let has_token = !current_token.0.is_empty();
            let action = match v1::CredentialAction::try_from(r.credential) {
                Ok(v1::CredentialAction::Generate | v1::CredentialAction::Remove) if has_token => {
                    let allowed = "empty unless credential is CREDENTIAL_ACTION_UNSPECIFIED";
                    return Err(RequestError::invalid("current_token", "(hidden)", allowed));
                }
                Ok(v1::CredentialAction::Generate) if r.keep_previous_ms > 0 => {
                    let keep_id = Some(r.keep_credential_id.as_str()).filter(|id| !id.is_empty());
                    CredentialAction::Rotate { keep_ms: r.keep_previous_ms, keep_id }
                }
                Ok(_) if r.keep_previous_ms > 0 => {
                    let allowed = "0 unless credential is CREDENTIAL_ACTION_GENERATE";
                    return Err(RequestError::invalid("keep_previous_ms", r.keep_previous_ms, allowed));
                }
                Ok(_) if !r.keep_credential_id.is_empty() => {
                    return Err(RequestError::invalid(
                        "keep_previous_ms",
                        0,
                        "more than 0 with keep_credential_id",
                    ));
                }
                Ok(v1::CredentialAction::Unspecified) if has_token => {
                    CredentialAction::Complete(&current_token)
                }
                Ok(v1::CredentialAction::Unspecified) => CredentialAction::Keep,
                Ok(v1::CredentialAction::Generate) => CredentialAction::Generate,
                Ok(v1::CredentialAction::Remove) => CredentialAction::Remove,
                Err(_) => {
                    return Err(RequestError::invalid("credential", r.credential, "a CredentialAction"));
                }
            };
            let password = match (&r.password, r.remove_password) {
                (None, false) => PasswordAction::Keep,
                (None, true) => PasswordAction::Remove,
                (Some(text), false) => PasswordAction::Set(Password::new(text)?),
                (Some(_), true) => {
                    return Err(RequestError::invalid("remove_password", true, "false with a password"));
                }
            };
            let expected = r.expected.map(info).transpose()?;
            let precondition = match (r.create_only, r.update_only, &expected) {
                (false, false, None) => Precondition::None,
                (true, false, None) => Precondition::Absent,
                (false, true, None) => Precondition::Present,
                (false, _, Some(expected)) => Precondition::Unchanged(expected),
                (true, ..) => {
                    return Err(RequestError::invalid(
                        "create_only",
                        true,
                        "false with update_only or expected",
                    ));
                }
            };
            let spec = spec(r.user.ok_or_else(|| RequestError::missing("user", "a user"))?)?;
            broker.users().apply_user(&ctx, &spec, action, &password, precondition).await
        })
        .await
    }

    async fn delete_user(&self, request: Request<v1::DeleteUserRequest>) -> Reply<v1::DeleteUserResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let (name, owner) = (UserName::new(&r.name)?, optional(r.owner));
            broker.users().delete_user(&ctx, &name, owner.as_deref(), broker.exchanges().as_ref()).await?;
            Ok(v1::DeleteUserResponse {})
        })
        .await
    }

    async fn describe_user(&self, request: Request<v1::DescribeUserRequest>) -> Reply<v1::User> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.users().describe_user(&ctx, &UserName::new(&r.name)?).await.map(Into::into)
        })
        .await
    }

    async fn list_users(&self, request: Request<v1::ListUsersRequest>) -> Reply<v1::ListUsersResponse> {
        let bytes = |_: &Broker| tidemill_broker_core::Users::PAGE_BYTES;
        call_admin_list(&self.0, request, bytes, |broker, ctx, r| async move {
            let after = optional(r.after).map(UserName::try_from).transpose()?;
            let (users, more) = broker.users().list_users(&ctx, after).await?;
            Ok(v1::ListUsersResponse { users: users.into_iter().map(Into::into).collect(), more })
        })
        .await
    }

    async fn check_routes(&self, request: Request<v1::CheckRoutesRequest>) -> Reply<v1::CheckRoutesResponse> {
        let bytes = |_: &Broker| tidemill_broker_core::Users::PAGE_BYTES;
        call_admin_list(&self.0, request, bytes, |broker, ctx, r| async move {
            let change = match (r.replace_grants, r.delete_user) {
                (true, true) => {
                    return Err(RequestError::invalid("delete_user", true, "false with replace_grants"));
                }
                (true, false) => Some(UserChange::Grants(grants(&r.grants)?)),
                (false, _) if !r.grants.is_empty() => {
                    return Err(RequestError::invalid("replace_grants", false, "true with grants"));
                }
                (false, deletes) => deletes.then_some(UserChange::Deletion),
            };
            broker.exchanges().check_routes(&ctx, &UserName::new(&r.name)?, change).await
        })
        .await
    }

    async fn apply_tenant(&self, request: Request<v1::ApplyTenantRequest>) -> Reply<v1::ApplyTenantResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let tenant = r.tenant.ok_or_else(|| RequestError::missing("tenant", "a tenant"))?;
            broker.tenants().apply_tenant(&ctx, tenant.into()).await?;
            Ok(v1::ApplyTenantResponse {})
        })
        .await
    }

    async fn delete_tenant(
        &self,
        request: Request<v1::DeleteTenantRequest>,
    ) -> Reply<v1::DeleteTenantResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            Ok(v1::DeleteTenantResponse { deleted: broker.tenants().delete_tenant(&ctx, &r.name).await? })
        })
        .await
    }

    async fn list_tenants(&self, request: Request<v1::ListTenantsRequest>) -> Reply<v1::ListTenantsResponse> {
        let bytes = |_: &Broker| tidemill_types::tenant::MAX_TENANTS * TENANT_BYTES;
        call_admin_list(&self.0, request, bytes, |broker, ctx, _| async move {
            let tenants = broker.tenants().list_tenants(&ctx).await?;
            Ok(v1::ListTenantsResponse { tenants: tenants.into_iter().map(Into::into).collect() })
        })
        .await
    }

    async fn describe_tenant(
        &self,
        request: Request<v1::DescribeTenantRequest>,
    ) -> Reply<v1::DescribeTenantResponse> {
        let bytes = |_: &Broker| tidemill_types::tenant::MAX_TENANTS * TENANT_BYTES;
        call_admin_list(&self.0, request, bytes, |broker, ctx, r| async move {
            broker.statistics().describe_tenant(&ctx, broker.tenants(), &r.name).await
        })
        .await
    }

    async fn who_am_i(&self, request: Request<v1::WhoAmIRequest>) -> Reply<v1::WhoAmIResponse> {
        let profile = context::of(&request)?.principal().profile();
        let expires = profile.expires.and_then(|at| at.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        Ok(Response::new(v1::WhoAmIResponse {
            name: profile.name,
            method: profile.method.as_str().to_owned(),
            grants: profile.grants.iter().map(Grant::to_string).collect(),
            quotas: Some(profile.quotas.into()),
            expires_ms: expires.as_millis().try_into().unwrap_or(i64::MAX),
        }))
    }
}

fn grants(texts: &[String]) -> Result<Vec<Grant>, RequestError> {
    RequestError::check_count("grants", texts.len(), 0, MAX_GRANTS)?;
    let mut grants = Vec::new();
    for text in texts {
        grants.extend(Grant::parse(text)?);
    }
    Ok(grants)
}

fn spec(user: v1::User) -> Result<UserSpec, RequestError> {
    RequestError::check_count("identities", user.identities.len(), 0, MAX_IDENTITIES)?;
    let identity = |(i, identity)| {
        let allowed = "a service_account as NAMESPACE/NAME, oidc with either a subject or a group, or a certificate's common name";
        users::identity(identity).ok_or_else(|| RequestError::missing(&format!("identities[{i}]"), allowed))
    };
    let grants = grants(&user.grants)?;
    Ok(UserSpec {
        name: UserName::new(&user.name)?,
        identities: user.identities.into_iter().enumerate().map(identity).collect::<Result<_, _>>()?,
        grants,
        quotas: user.quotas.unwrap_or_default().into(),
        claim: user.claim.map(|claim| Claim { uid: claim.uid, owner: claim.owner }),
    })
}

fn info(user: v1::User) -> Result<UserInfo, RequestError> {
    Ok(UserInfo {
        credential_id: optional(user.credential_id.clone()),
        password_id: optional(user.password_id.clone()),
        lacks_sqs_key: user.lacks_sqs_secret_key,
        previous_credential: None,
        has_imported_hash: false,
        rabbitmq: None,
        spec: spec(user)?,
    })
}
