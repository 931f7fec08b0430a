//! The arguments and results of the operations on users.

use tidemill_proto::v1;
use tidemill_types::{
    Claim,
    user::{
        Grant, Identity, Password, Quotas, ScramHash, Secret, UserName, UserRecord,
        rabbitmq::{RabbitAccess, RabbitHash},
    },
};

/// The desired state of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserSpec {
    /// Its name.
    pub name: UserName,
    /// The outside identities that authenticate as this user.
    pub identities: Vec<Identity>,
    /// What it may do.
    pub grants: Vec<Grant>,
    /// Its quotas.
    pub quotas: Quotas,
    /// The Kubernetes object that manages it.
    pub claim: Option<Claim>,
}

/// A user without its secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserInfo {
    /// Its state.
    pub spec: UserSpec,
    /// The public name of its generated credential.
    pub credential_id: Option<String>,
    /// Whether a backup has omitted the SQS secret key of that credential.
    pub lacks_sqs_key: bool,
    /// The public name of the credential that the last rotation kept, and when it expires, in ms since the Unix epoch.
    pub previous_credential: Option<(String, i64)>,
    /// The public name of its chosen password.
    pub password_id: Option<String>,
    /// Whether that password is still stored as RabbitMQ's hash.
    pub has_imported_hash: bool,
    /// Its tags and permissions, if it is from RabbitMQ.
    pub rabbitmq: Option<RabbitAccess>,
}

/// A user as RabbitMQ defines it.
#[derive(Clone, Debug)]
pub struct RabbitUser {
    /// Its name.
    pub name: UserName,
    /// Its password.
    pub password: RabbitPassword,
    /// Its tags and permissions.
    pub access: RabbitAccess,
}

/// What to do with the chosen password of a user from RabbitMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RabbitPassword {
    /// Nothing.
    Keep,
    /// Remove it.
    Remove,
    /// Set it.
    Plain(Password),
    /// Store this hash until the first login.
    Hash(RabbitHash),
}

impl RabbitPassword {
    /// Whether it sets this password.
    #[must_use]
    pub fn is(&self, text: &str) -> bool {
        match self {
            Self::Keep | Self::Remove => false,
            Self::Plain(password) => password.expose() == text,
            Self::Hash(hash) => tidemill_auth::rabbitmq::matches(hash, text),
        }
    }
}

/// What to do with a user's generated credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialAction<'a> {
    /// Keep it.
    Keep,
    /// Keep it, and derive its SQS secret key again from this token, which must be its own.
    Complete(&'a Secret<String>),
    /// Generate one, and revoke the previous one and all passwords.
    Generate,
    /// Generate one, revoke all passwords, and keep one earlier credential for a while.
    Rotate {
        /// For how long, in ms.
        keep_ms: u64,
        /// The public name of the one to keep, which is the current or the previous one. `None` means the current one.
        keep_id: Option<&'a str>,
    },
    /// Revoke it and all passwords.
    Remove,
}

/// What to do with a user's chosen password, after its [`CredentialAction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PasswordAction {
    /// Nothing.
    Keep,
    /// Set it for every mechanism.
    Set(Password),
    /// Remove it.
    Remove,
}

/// A password as a client of SCRAM salts and hashes it (RFC 5802).
#[derive(Clone, Debug)]
pub struct SaltedPassword {
    /// PBKDF2 iterations.
    pub iterations: u32,
    /// PBKDF2 salt.
    pub salt: Vec<u8>,
    /// The result of PBKDF2.
    pub hash: Secret<Vec<u8>>,
}

/// The SCRAM mechanisms for which a user has a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserPasswords {
    /// The user.
    pub name: UserName,
    /// The hash function of each, and its PBKDF2 iterations.
    pub mechanisms: Vec<(ScramHash, u32)>,
}

/// Whether a user must exist before a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precondition<'a> {
    /// It may or may not.
    None,
    /// It must not.
    Absent,
    /// It must.
    Present,
    /// It must, and be in this state. The password is not compared.
    Unchanged(&'a UserInfo),
}

impl From<UserRecord> for UserInfo {
    fn from(user: UserRecord) -> Self {
        let UserRecord { name, identities, grants, quotas, claim, credential, .. } = user;
        Self {
            spec: UserSpec { name, identities, grants, quotas, claim },
            credential_id: credential.token().map(|c| c.id.clone()),
            lacks_sqs_key: credential.lacks_sqs_key(),
            previous_credential: credential.previous().map(|old| (old.token.id.clone(), old.expires_ms())),
            password_id: tidemill_auth::password::id(&credential),
            has_imported_hash: credential.imported().is_some(),
            rabbitmq: credential.rabbitmq().cloned(),
        }
    }
}

impl From<UserInfo> for v1::User {
    fn from(user: UserInfo) -> Self {
        let spec = user.spec;
        let (previous_credential_id, previous_credential_expires_ms) =
            user.previous_credential.unwrap_or_default();
        Self {
            name: spec.name.to_string(),
            identities: spec.identities.into_iter().map(Into::into).collect(),
            grants: spec.grants.iter().map(Grant::to_string).collect(),
            quotas: Some(spec.quotas.into()),
            claim: spec.claim.map(|claim| v1::UserClaim { uid: claim.uid, owner: claim.owner }),
            credential_id: user.credential_id.unwrap_or_default(),
            password_id: user.password_id.unwrap_or_default(),
            rabbitmq_permissions: user.rabbitmq.map(|access| access.lines()).unwrap_or_default(),
            previous_credential_id,
            previous_credential_expires_ms,
            lacks_sqs_secret_key: user.lacks_sqs_key,
        }
    }
}

/// The user who set up a binding, an alternate or a queue's dead-lettering, as far as the caller may know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnerInfo {
    /// The user's name. Only that user and those who may describe the cluster get it.
    pub user: Option<String>,
    /// Its user was deleted or is not known, so no revocation stops it.
    pub unowned: bool,
    /// Why it moves no messages now.
    pub stopped: Option<String>,
}

impl From<OwnerInfo> for v1::Owner {
    fn from(OwnerInfo { user, unowned, stopped }: OwnerInfo) -> Self {
        Self { user: user.unwrap_or_default(), unowned, stopped: stopped.unwrap_or_default() }
    }
}

/// A change of a user that can stop or restart routes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserChange {
    /// Its grants are replaced with these.
    Grants(Vec<Grant>),
    /// It is deleted.
    Deletion,
}
