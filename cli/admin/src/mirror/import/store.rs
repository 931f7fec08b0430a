//! Adds the source's users to a cluster, in an order that never allows more than the result does.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_cli_common::{connect::failed, error::CliError, output};
use tidemill_client::{Users, v1};
use tidemill_types::user::{EVERYONE, Grant, MAX_GRANTS, MAX_USERS, Password};

use super::{
    plan::{SourceUser, SourceUsers, with_rates},
    verify::Verdict,
};
use crate::mirror::findings::{Findings, Severity::Warning};

/// What the import does to one user.
pub(super) struct Change {
    stored: Option<v1::User>,
    pub(super) desired: v1::User,
    /// The stored grants, with only the denials added.
    narrowed: Vec<String>,
    password: Option<Password>,
    pub(super) verdict: Option<Verdict>,
    is_modified: bool,
}

/// `stored`, followed by those of `added` that it lacks.
fn extended<'a>(stored: &[String], added: impl Iterator<Item = &'a Grant>) -> Vec<String> {
    let missing = added.map(ToString::to_string).filter(|grant| !stored.contains(grant));
    stored.iter().cloned().chain(missing).collect()
}

impl Change {
    /// An existing user keeps what it has, because it may not come from the source.
    fn of(user: &SourceUser, stored: Option<&v1::User>, findings: &mut Findings) -> Result<Self, String> {
        let mut desired = stored.cloned().unwrap_or_else(|| v1::User {
            name: user.principal.name.to_string(),
            identities: user.principal.identity.iter().cloned().map(Into::into).collect(),
            ..Default::default()
        });
        let name = desired.name.clone();
        let imported: BTreeSet<String> = user.grants.iter().map(ToString::to_string).collect();
        let kept: Vec<&str> =
            desired.grants.iter().map(String::as_str).filter(|grant| !imported.contains(*grant)).collect();
        if !kept.is_empty() {
            findings.add(
                Warning,
                "GrantsKept",
                &name,
                &format!("it keeps grants that are not imported: {}", kept.join(" ")),
            );
        }
        let narrowed = extended(&desired.grants, user.grants.iter().filter(|grant| grant.is_denial()));
        desired.grants = extended(&desired.grants, user.grants.iter());
        desired.quotas = Some(with_rates(desired.quotas.unwrap_or_default().into(), user.quotas).into());
        let is_modified = stored != Some(&desired);
        if desired.grants.len() > MAX_GRANTS {
            return Err(format!("user {name} would have more than {MAX_GRANTS} grants; remove some"));
        }
        if let Some(claim) = desired.claim.as_ref().filter(|_| is_modified) {
            return Err(format!("user {name} is managed by {}; use --manifests", claim.owner));
        }
        if user.logs_in_with_password() && user.password.is_none() && desired.password_id.is_empty() {
            let message = "it has no password yet; repeat the import with --passwords";
            findings.add(Warning, "PasswordNeeded", &name, message);
        }
        if user.password.is_some() && !desired.credential_id.is_empty() {
            let message = "its token and SQS secret key stay valid; `tidemill user alter NAME --remove-token \
                           --password-file FILE` revokes them";
            findings.add(Warning, "TokenKept", &name, message);
        }
        let password = user.password.clone();
        Ok(Self { stored: stored.cloned(), desired, narrowed, password, verdict: user.verdict, is_modified })
    }

    /// Before it is stored, this does not know whether the password changes.
    pub(super) fn result(&self) -> &'static str {
        match (&self.stored, self.is_modified) {
            (None, _) => "created",
            (Some(_), true) => "updated",
            (Some(_), false) => "unchanged",
        }
    }
}

/// The changes, or every reason why one is impossible. Pure.
pub(super) fn changes(
    users: &SourceUsers,
    stored: &[v1::User],
    findings: &mut Findings,
) -> Result<Vec<Change>, Vec<String>> {
    let by_name: BTreeMap<&str, &v1::User> = stored.iter().map(|user| (user.name.as_str(), user)).collect();
    let (mut changes, mut conflicts, mut names) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (name, user) in users {
        let identity: Option<v1::UserIdentity> = user.principal.identity.clone().map(Into::into);
        let by_identity =
            identity.and_then(|identity| stored.iter().find(|user| user.identities.contains(&identity)));
        match Change::of(user, by_identity.or_else(|| by_name.get(name.as_str()).copied()), findings) {
            Ok(change) if names.insert(change.desired.name.clone()) => changes.push(change),
            Ok(change) => conflicts.push(format!(
                "two principals are user {} here; remove its certificate",
                change.desired.name
            )),
            Err(why) => conflicts.push(why),
        }
    }
    if stored.len() + changes.iter().filter(|change| change.stored.is_none()).count() > MAX_USERS {
        conflicts.push(format!("the cluster would have more than {MAX_USERS} users"));
    }
    if conflicts.is_empty() { Ok(changes) } else { Err(conflicts) }
}

async fn put(
    users: &Users,
    user: v1::User,
    expected: Option<v1::User>,
    password: Option<&Password>,
) -> Result<v1::ApplyUserResponse, CliError> {
    let request = v1::ApplyUserRequest {
        user: Some(user),
        create_only: expected.is_none(),
        expected,
        password: password.map(|password| password.expose().to_owned()),
        ..Default::default()
    };
    users
        .apply(request)
        .await
        .map_err(|e| failed(&e).help("the import stopped here; fix the cause and repeat it"))
}

/// The denials of `*` come before the grants of the others, and their denials before its grants.
pub(super) async fn apply(users: &Users, changes: &mut [Change]) -> Result<(), CliError> {
    let (mut everyone, others): (Vec<_>, Vec<_>) =
        changes.iter_mut().partition(|change| change.desired.name == EVERYONE);
    let mut last = None;
    if let Some(change) = everyone.pop().filter(|change| change.is_modified) {
        let narrowed = v1::User { grants: change.narrowed.clone(), ..change.desired.clone() };
        last = Some((change.desired.clone(), put(users, narrowed, change.stored.clone(), None).await?.user));
    }
    for change in others.into_iter().filter(|change| change.is_modified || change.password.is_some()) {
        let stored =
            put(users, change.desired.clone(), change.stored.clone(), change.password.as_ref()).await?;
        change.is_modified = stored.changed;
        let earlier = &change.desired.password_id;
        if !earlier.is_empty() && stored.user.is_some_and(|user| user.password_id != *earlier) {
            output::note(&format!(
                "warning: PasswordReplaced: {}: the imported password replaces the one that it had here",
                change.desired.name
            ));
        }
    }
    if let Some((desired, expected)) = last {
        put(users, desired, expected, None).await?;
    }
    Ok(())
}
