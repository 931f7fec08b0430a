//! Copies a User's password from its Secret to the Cluster.
//!
//! The operator can read only the Secrets that a Role in their namespace allows, so it cannot watch them, and reads one at each
//! resync. While a Secret is unusable, the last password stays in effect.

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use tidemill_client::v1;
use tidemill_crd::{
    Outcome, User, Verdict,
    user::{PasswordRef, PasswordStatus},
};
use tidemill_types::user::Password;

use super::{Failure, stored::StoredUser};
use crate::{context::Context, controller::PassError, secrets::secret_type};

/// Stores the password if the Secret or the Cluster's password has changed. `current` is the stored user.
pub(super) async fn converge(
    context: &Context,
    user: &User,
    stored: &StoredUser<'_>,
    current: &v1::User,
    status: &mut Option<PasswordStatus>,
) -> Result<(), Failure> {
    status.take_if(|known| known.id != current.password_id);
    let Some(reference) = user.password() else { return Ok(()) };
    let name = &reference.secret_name;
    let secret = match Api::<Secret>::namespaced(context.client.clone(), user.own_namespace())
        .get_opt(name)
        .await
    {
        Err(kube::Error::Api(refusal)) if refusal.code == 403 => {
            let why =
                format!("cannot be read: bind a Role that may get it to the operator ({})", refusal.message);
            return Err(unavailable(reference, &why).into());
        }
        found => found.map_err(PassError::kube("reading the password's Secret"))?,
    };
    let secret = secret.ok_or_else(|| unavailable(reference, "does not exist"))?;
    let source = format!("{name}/{}@{}", reference.key(), secret.resource_version().unwrap_or_default());
    if status.as_ref().is_none_or(|known| known.source != source) {
        let password = password_in(&secret, reference.key()).map_err(|why| unavailable(reference, &why))?;
        *status = Some(PasswordStatus { id: stored.set_password(current.clone(), &password).await?, source });
    }
    Ok(())
}

fn password_in(secret: &Secret, key: &str) -> Result<Password, String> {
    // In its own namespace, the operator can read the keys of CAs. No User may send one to a broker.
    if secret.type_.as_ref().is_some_and(|kind| kind.starts_with(&secret_type(""))) {
        return Err("belongs to the operator: name a Secret of your own".to_owned());
    }
    let value =
        secret.data.as_ref().and_then(|data| data.get(key)).ok_or_else(|| format!("has no key {key}"))?;
    Password::from_file(&value.0).map_err(|error| format!("has an {error}"))
}

fn unavailable(reference: &PasswordRef, why: &str) -> Verdict {
    let message = format!("spec.password: Secret {} {why}", reference.secret_name);
    Verdict::new(Outcome::Retrying, "PasswordUnavailable", message)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    #[test]
    fn only_one_line_of_a_foreign_secret_is_a_password() {
        let read = |kind: &str, key: &str, value: &str| {
            let data = Some([(key.to_owned(), ByteString(value.into()))].into());
            password_in(&Secret { type_: Some(kind.to_owned()), data, ..Secret::default() }, "password")
        };
        assert_eq!(read("Opaque", "password", "a b\n").unwrap().expose(), "a b");
        assert_eq!(read("Opaque", "other", "a").unwrap_err(), "has no key password");
        assert!(read("Opaque", "password", "a\nb").unwrap_err().starts_with("has an invalid password"));
        assert!(read("tidemill.dev/ca", "password", "a").unwrap_err().contains("belongs to the operator"));
    }
}
