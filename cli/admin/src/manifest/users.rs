//! Users. There are no delegations without Kubernetes, because whoever applies a User manages the whole cluster.

use std::sync::atomic::{AtomicBool, Ordering};

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_cli_common::{
    connect::{failed, lookup_failed},
    error::CliError,
    output,
    patterns::grant_problems,
};
use tidemill_client::{Client, ClientError, ErrorCode, Users, v1};
use tidemill_crd::{
    User,
    cluster::Security,
    plan,
    user::{Access, decide},
};
use tidemill_types::user::EVERYONE;

use super::{
    read::{Manifest, Object},
    topics::Done,
};
use crate::user::{ADMIN, route_effects, routes, show};

/// Users that are applied at once.
const AT_ONCE: usize = 16;

/// The user that a manifest describes.
#[derive(Clone, Debug)]
pub(crate) struct Desired {
    user: v1::User,
    /// Whether it may have a generated token.
    uses_token: bool,
    /// Whether it names a Secret with a password. Only the operator reads that.
    uses_password: bool,
    /// The problems of the patterns in its grants.
    pub(super) warnings: Vec<String>,
}

impl Desired {
    /// Validates the User `name` in `namespace`. The error starts with a field.
    pub(super) fn of(mut object: User, namespace: &str, name: &str) -> Result<Self, String> {
        object.metadata.namespace = Some(namespace.to_owned());
        let username = object.username();
        tidemill_crd::user::check_name(&object)?;
        // A User in its Cluster's namespace needs no delegation.
        object.spec.cluster_ref.namespace = None;
        let allowed = match decide(&object, Some(&Security::default())) {
            Access::Allowed(allowed) => allowed,
            Access::Denied(verdict) => return Err(verdict.message),
        };
        if let Some(problem) = allowed.problem {
            return Err(problem.message);
        }
        let warnings = grant_problems(&allowed.grants);
        // The owner differs from the operator's, so that neither changes or deletes the other's users.
        let owner = format!("manifest {}", object.claim_owner());
        let user = v1::User {
            name: username,
            identities: allowed.identities.into_iter().map(Into::into).collect(),
            grants: allowed.grants.iter().map(ToString::to_string).collect(),
            quotas: Some(allowed.quotas.into()),
            claim: Some(v1::UserClaim { uid: plan::manifest_uid(namespace, name), owner }),
            ..v1::User::default()
        };
        Ok(Self {
            user,
            uses_token: object.secret_name().is_some(),
            uses_password: object.password().is_some(),
            warnings,
        })
    }

    /// What applying it would change in `stored`.
    fn differences(&self, stored: &v1::User) -> Vec<String> {
        let identities = |user: &v1::User| user.identities.iter().map(show::identity).collect::<Vec<_>>();
        let joined = |items: &[String]| if items.is_empty() { "none".to_owned() } else { items.join(" ") };
        let mut changes: Vec<String> = [
            ("identities", identities(stored), identities(&self.user)),
            ("grants", stored.grants.clone(), self.user.grants.clone()),
            ("quotas", show::quotas(stored.quotas), show::quotas(self.user.quotas)),
        ]
        .into_iter()
        .filter(|(_, before, after)| before != after)
        .map(|(field, before, after)| format!("{field}: {} -> {}", joined(&before), joined(&after)))
        .collect();
        if !self.uses_token && !stored.credential_id.is_empty() {
            changes.push(format!("token: {} -> none", stored.credential_id));
        }
        if !self.keeps_secrets(stored) && !stored.password_id.is_empty() {
            changes.push(format!("password: {} -> none", stored.password_id));
        }
        changes
    }

    /// Whether `stored` keeps its token and its password. Revoking a token also revokes the password.
    fn keeps_secrets(&self, stored: &v1::User) -> bool {
        self.uses_token || (self.uses_password && stored.credential_id.is_empty())
    }

    /// The refusal, if `stored` does not belong to this manifest.
    fn conflict(&self, stored: &v1::User) -> Option<Done> {
        let why = match &stored.claim {
            claim if *claim == self.user.claim => return None,
            Some(claim) => format!("user {} is managed by {}", stored.name, claim.owner),
            None => format!("user {} was not created from a manifest: delete it first", stored.name),
        };
        Some(Done::Refused("Conflict".to_owned(), why))
    }
}

fn users_of(manifests: &[Manifest]) -> Vec<(&Manifest, &Desired)> {
    let all = manifests.iter();
    all.filter_map(|m| if let Object::User(desired) = &m.object { Some((m, &**desired)) } else { None })
        .collect()
}

async fn stored(users: &Users, desired: &Desired) -> Result<Option<v1::User>, ClientError> {
    match users.describe(&desired.user.name).await {
        Err(e) if e.code == Some(ErrorCode::UnknownUser) => Ok(None),
        Ok(user) if user.name == ADMIN && user.claim.is_none() => {
            Ok(users.list().await?.into_iter().find(|stored| stored.name == ADMIN))
        }
        found => found.map(Some),
    }
}

/// A refusal of one object, or else an error that ends the command.
fn refusal(e: &ClientError) -> Result<Done, CliError> {
    let reason = match e.code {
        Some(ErrorCode::UserClaimed) => "Conflict",
        Some(ErrorCode::InvalidArgument) => "InvalidSpec",
        Some(ErrorCode::PermissionDenied) => "PermissionDenied",
        Some(ErrorCode::FeatureLevelTooLow | ErrorCode::Unsupported) => "Unsupported",
        _ => return Err(failed(e)),
    };
    let why = lookup_failed(e, "manage:cluster").why;
    Ok(Done::Refused(reason.to_owned(), why))
}

/// Whether applying the user can stop or restart a route. All users inherit from a new user `*`.
fn affects_routes(desired: &Desired, stored: Option<&v1::User>) -> bool {
    stored.map_or(desired.user.name == EVERYONE, |stored| stored.grants != desired.user.grants)
}

/// The routes that applying the users would stop or restart.
pub(super) async fn preview(client: &Client, manifests: &[Manifest]) -> Vec<String> {
    let mut lines = Vec::new();
    for (_, desired) in users_of(manifests) {
        // Applying it reports a user that cannot be read.
        if let Ok(stored) = stored(&client.users(), desired).await
            && stored.as_ref().is_none_or(|stored| desired.conflict(stored).is_none())
            && affects_routes(desired, stored.as_ref())
        {
            lines.extend(route_effects::of_grants(client, &desired.user).await);
        }
    }
    lines
}

/// The routes that deleting the users would stop or restart.
pub(super) async fn preview_deletion(client: &Client, manifests: &[Manifest]) -> Vec<String> {
    let mut lines = Vec::new();
    for (_, desired) in users_of(manifests) {
        lines.extend(route_effects::of_deletion(client, &desired.user.name).await);
    }
    lines
}

/// Creates or updates each user, or reports what that would change.
pub(super) async fn apply<'a>(
    client: &Client,
    manifests: &'a [Manifest],
    dry_run: bool,
) -> Result<Vec<(&'a Manifest, Done)>, CliError> {
    let has_revoked = &AtomicBool::new(false);
    let one = |(m, desired): (&'a Manifest, &'a Desired)| async move {
        apply_one(client, desired, dry_run, has_revoked).await.or_else(|e| refusal(&e)).map(|done| (m, done))
    };
    let done = stream::iter(users_of(manifests)).map(one).buffered(AT_ONCE).try_collect().await;
    if has_revoked.load(Ordering::Relaxed) {
        Box::pin(routes::warn_of_unowned(client)).await;
    }
    done
}

/// Sets `has_revoked` if it takes access from the user.
async fn apply_one(
    client: &Client,
    desired: &Desired,
    dry_run: bool,
    has_revoked: &AtomicBool,
) -> Result<Done, ClientError> {
    let users = client.users();
    let current = stored(&users, desired).await?;
    let may_stop_routes = affects_routes(desired, current.as_ref());
    let grants = current.as_ref().map(|stored| stored.grants.as_slice()).unwrap_or_default();
    let revokes = may_stop_routes && routes::revokes(grants, &desired.user.grants);
    let keeps_secrets = current.as_ref().is_none_or(|stored| desired.keeps_secrets(stored));
    let done = match current {
        None => Done::Created,
        Some(stored) => match (desired.conflict(&stored), desired.differences(&stored)) {
            (Some(conflict), _) => return Ok(conflict),
            (None, changes) if changes.is_empty() => return Ok(Done::Unchanged),
            (None, changes) => Done::Configured(changes),
        },
    };
    if dry_run {
        return Ok(done);
    }
    // No token is generated here, because the output of `apply` often ends up in logs.
    let action = if keeps_secrets { v1::CredentialAction::Unspecified } else { v1::CredentialAction::Remove };
    let request = v1::ApplyUserRequest {
        user: Some(desired.user.clone()),
        credential: action.into(),
        ..Default::default()
    };
    let user = users.apply(request).await?.user.unwrap_or_default();
    has_revoked.fetch_or(revokes, Ordering::Relaxed);
    if may_stop_routes {
        Box::pin(routes::warn_of_stopped(client, &user.name)).await;
    }
    if desired.uses_password && user.password_id.is_empty() {
        let name = &user.name;
        output::note(&format!(
            "note: user {name} has no password yet, because only the operator reads Secrets; \
             `tidemill user alter {name} --password-file FILE` sets it"
        ));
    }
    if desired.uses_token && user.credential_id.is_empty() && user.password_id.is_empty() {
        let name = &user.name;
        output::note(&format!(
            "note: user {name} has no token yet; `tidemill user rotate {name}` generates one"
        ));
    }
    Ok(done)
}

/// Deletes the users of the manifests, and returns the refusals.
pub(super) async fn delete<'a>(
    client: &Client,
    manifests: &'a [Manifest],
    dry_run: bool,
) -> Result<Vec<(&'a Manifest, Done)>, CliError> {
    let (users, mut refused) = (client.users(), Vec::new());
    for (m, desired) in users_of(manifests) {
        match delete_one(&users, desired, dry_run).await {
            Ok(Some(conflict)) => refused.push((m, conflict)),
            Ok(None) => output::print(&format!(
                "{} deleted{}\n",
                m.full_name(),
                if dry_run { " (dry run)" } else { "" }
            ))?,
            Err(e) if e.code == Some(ErrorCode::UnknownUser) => {
                output::note(&format!("note: {}: user {} does not exist", m.full_name(), desired.user.name));
            }
            Err(e) => refused.push((m, refusal(&e)?)),
        }
    }
    Ok(refused)
}

/// Returns the refusal, if there is one.
async fn delete_one(users: &Users, desired: &Desired, dry_run: bool) -> Result<Option<Done>, ClientError> {
    let stored = users.describe(&desired.user.name).await?;
    let conflict = desired.conflict(&stored);
    if conflict.is_none() && !dry_run {
        users.delete(&stored.name, stored.claim.as_ref().map(|claim| claim.owner.as_str())).await?;
    }
    Ok(conflict)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn desired(spec: &Value) -> Result<Desired, String> {
        let object = json!({
            "apiVersion": "tidemill.dev/v1alpha1", "kind": "User", "metadata": {"name": "cart"}, "spec": spec,
        });
        Desired::of(serde_json::from_value(object).unwrap(), "shop", "cart")
    }

    #[test]
    fn a_user_has_the_name_that_the_operator_would_give_it() {
        let local = desired(&json!({"clusterRef": {"name": "c"}, "grants": ["read:queue:jobs"]})).unwrap();
        assert_eq!((local.user.name.as_str(), local.uses_token), ("cart", true));
        assert_eq!(local.user.grants, ["read:topic:jobs", "read:group:jobs"]);
        assert_eq!(local.user.claim.unwrap().owner, "manifest User shop/cart");

        let spec =
            json!({"clusterRef": {"name": "c", "namespace": "messaging"}, "serviceAccountName": "web"});
        let tenant = desired(&spec).unwrap();
        assert_eq!((tenant.user.name.as_str(), tenant.uses_token), ("shop.cart", false));
        assert_eq!(show::identity(&tenant.user.identities[0]), "service-account:shop/web");

        let why = desired(&json!({"clusterRef": {"name": "c"}, "grants": ["eat:topic:a"]})).unwrap_err();
        assert!(why.starts_with("spec.grants[0]: "), "{why}");
    }

    #[test]
    fn only_its_own_user_is_changed() {
        let spec =
            json!({"clusterRef": {"name": "c"}, "certificateCommonName": "a", "grants": ["read:topic:a"]});
        let desired = desired(&spec).unwrap();
        assert!(desired.differences(&desired.user).is_empty() && desired.conflict(&desired.user).is_none());
        let stored = v1::User { grants: Vec::new(), credential_id: "x1".to_owned(), ..desired.user.clone() };
        assert_eq!(desired.differences(&stored), ["grants: none -> read:topic:a", "token: x1 -> none"]);
        let of_operator = v1::UserClaim { uid: "1".to_owned(), owner: "User shop/cart".to_owned() };
        for claim in [None, Some(of_operator)] {
            assert!(desired.conflict(&v1::User { claim, ..desired.user.clone() }).is_some());
        }
    }
}
