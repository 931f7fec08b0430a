//! The generated credential of a User, and the Secret that holds it.
//!
//! The operator cannot read the Secret, so the status records which credential was written. If the operator stops between two of
//! the three writes (Cluster, Secret, status), the IDs differ and the next reconcile generates another credential.

use std::collections::BTreeMap;

use kube::{Resource, ResourceExt, runtime::events::EventType};
use tidemill_client::v1::{self, CredentialAction};
use tidemill_crd::{
    Outcome, User, Verdict,
    user::{ANNOTATION_ROTATE, CredentialStatus},
};

use super::{Failure, LABEL_CHILD, stored::StoredUser};
use crate::{
    context::Context,
    controller::{PassError, events},
    digest,
    secrets::OwnedSecret,
};

/// Generates a credential and writes the Secret if that is needed. `current` is the stored user.
pub(super) async fn converge(
    context: &Context,
    user: &User,
    stored: &StoredUser<'_>,
    current: v1::User,
    status: &mut Option<CredentialStatus>,
) -> Result<(), Failure> {
    let (Some(name), Some(owner)) = (user.secret_name(), user.owner_ref(&())) else {
        *status = None;
        return Ok(());
    };
    let secret = OwnedSecret {
        namespace: user.own_namespace().to_owned(),
        name: name.to_owned(),
        // Each User has its own type, so the API server refuses to let one overwrite the Secret of another.
        kind: format!("user.{}", user.name_any()),
        owner,
        labels: BTreeMap::from([(LABEL_CHILD.to_owned(), "credential".to_owned())]),
        common: user.spec.common_metadata.without_invalid(),
    };
    // Both are dry runs. They prove that the Secret can be written before the old credential is revoked.
    let exists = secret.exists(&context.client).await.map_err(PassError::kube("checking the Secret"))?;
    if exists
        && !secret.is_replaceable(&context.client).await.map_err(PassError::kube("checking the Secret"))?
    {
        let why = format!(
            "Secret {name} exists and does not belong to this User, or is immutable: delete it, or choose another spec.secretName"
        );
        return Err(Verdict::new(Outcome::Rejected, "SecretConflict", why).into());
    }
    let rotation =
        user.annotations().get(ANNOTATION_ROTATE).map(|value| digest::short(&value.as_str().into()));
    let wanted =
        CredentialStatus { id: current.credential_id.clone(), secret_name: name.to_owned(), rotation };
    let Some(why) = reason_to_generate(status.as_ref(), &wanted, exists) else { return Ok(()) };

    let response = stored.put(current, CredentialAction::Generate).await?;
    *status = None;
    let data = secret_data(&user.username(), &response.token, &response.sqs_secret_key);
    secret.put(&context.client, data).await.map_err(|error| write_failed(name, &error))?;
    let id = response.user.map(|user| user.credential_id).unwrap_or_default();
    *status = Some(CredentialStatus { id, ..wanted });
    let (about, note) = (user.object_ref(&()), format!("wrote a new credential to Secret {name}: {why}"));
    events::publish(context, &about, EventType::Normal, "GenerateCredential", "GenerateCredential", &note)
        .await;
    Ok(())
}

/// Compares what was written with what is wanted. `wanted.id` is the ID that the Cluster has, or empty.
fn reason_to_generate(
    written: Option<&CredentialStatus>,
    wanted: &CredentialStatus,
    secret_exists: bool,
) -> Option<&'static str> {
    match written {
        _ if !secret_exists => Some("the Secret did not exist"),
        Some(written) if written.id != wanted.id => Some("the Cluster did not have the Secret's credential"),
        Some(written) if written.secret_name != wanted.secret_name => Some("spec.secretName changed"),
        // Removing the annotation requests nothing.
        Some(written) if wanted.rotation.is_some() && written.rotation != wanted.rotation => {
            Some("a rotation was requested")
        }
        Some(_) => None,
        None => Some("the Secret's credential was unknown"),
    }
}

fn secret_data(username: &str, token: &str, sqs_secret_key: &str) -> BTreeMap<String, String> {
    // Neither names nor tokens contain quotes or backslashes.
    let jaas = format!(
        "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{username}\" password=\"{token}\";"
    );
    let entries = [
        ("username", username),
        ("token", token),
        ("password", token),
        ("sqs-access-key-id", username),
        ("sqs-secret-access-key", sqs_secret_key),
        ("sasl.jaas.config", jaas.as_str()),
    ];
    entries.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// An admission webhook may quote the rejected object, so only the status code is reported.
fn write_failed(name: &str, error: &kube::Error) -> Verdict {
    let cause = match error {
        kube::Error::Api(status) => format!("the API server returned {}", status.code),
        _ => "the request to the API server failed".to_owned(),
    };
    Verdict::new(Outcome::Retrying, "ApiError", format!("cannot write Secret {name}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credential(id: &str, secret_name: &str, rotation: Option<&str>) -> CredentialStatus {
        CredentialStatus {
            id: id.into(),
            secret_name: secret_name.into(),
            rotation: rotation.map(Into::into),
        }
    }

    #[test]
    fn a_credential_is_generated_only_when_the_secret_cannot_be_current() {
        let written = credential("a", "s", Some("1"));
        for (wanted, exists, generates) in [
            (written.clone(), true, false),
            (credential("a", "s", None), true, false),
            (written.clone(), false, true),
            (credential("b", "s", Some("1")), true, true),
            (credential("", "s", Some("1")), true, true),
            (credential("a", "other", Some("1")), true, true),
            (credential("a", "s", Some("2")), true, true),
        ] {
            assert_eq!(
                reason_to_generate(Some(&written), &wanted, exists).is_some(),
                generates,
                "{wanted:?}"
            );
        }
        assert!(reason_to_generate(None, &written, true).is_some());
    }

    #[test]
    fn a_failed_write_does_not_repeat_the_response() {
        let status = kube::core::Status { code: 400, message: "tm_secret".into(), ..Default::default() };
        let verdict = write_failed("app", &kube::Error::Api(Box::new(status)));
        assert_eq!(verdict.message, "cannot write Secret app: the API server returned 400");
    }
}
