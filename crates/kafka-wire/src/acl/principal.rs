//! The user that a Kafka principal stands for.

use tidemill_types::user::{Identity, UserName};

use super::{invalid, quoted};

/// The only type of principal.
pub(super) const PREFIX: &str = "User:";

/// The user of a principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal {
    /// Its name, which is `*` for all users.
    pub name: UserName,
    /// The subject of its certificates, if the principal is one.
    pub identity: Option<Identity>,
}

impl Principal {
    /// Reads `User:NAME`, `User:*` or `User:SUBJECT`.
    ///
    /// `User:app` and `User:CN=app` are different principals, so the user of a subject gets a name with a hash of the subject.
    ///
    /// # Errors
    /// What is allowed instead.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parsed = text.strip_prefix(PREFIX).and_then(|name| {
            if let Ok(name) = UserName::new(name) {
                return Some(Self { name, identity: None });
            }
            let identity = Identity::CertificateSubject { subject: name.to_owned() };
            identity.check().ok()?;
            Some(Self { name: UserName::new(&subject_user(name)).ok()?, identity: Some(identity) })
        });
        let allowed = "User:NAME with letters, digits and . _ - @, User:*, or a certificate's subject such as User:CN=app,O=shop";
        parsed.ok_or_else(|| invalid("principal", &quoted(text), allowed))
    }

    /// All principals that stand for a user. Its ACLs are listed under the first.
    #[must_use]
    pub fn texts(name: &UserName, identities: &[Identity]) -> Vec<String> {
        let subjects = identities.iter().filter_map(Identity::certificate_subject);
        subjects.chain([name.as_str()]).map(|name| format!("{PREFIX}{name}")).collect()
    }

    /// The common name in its subject.
    #[must_use]
    pub fn common_name(&self) -> Option<String> {
        common_name(self.identity.as_ref()?.certificate_subject()?)
    }
}

fn common_name(subject: &str) -> Option<String> {
    Identity::subject_parts(subject).iter().find_map(|part| part.strip_prefix("CN=")).map(str::to_owned)
}

/// The name is also valid for a Kubernetes object. The hash is FNV-1a, and must not change: a repeated import finds its users by it.
fn subject_user(subject: &str) -> String {
    let hash = subject.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let stem: String = common_name(subject).unwrap_or_default().chars().take(40).map(plain).collect();
    let stem = Some(stem.trim_matches('-')).filter(|stem| !stem.is_empty()).unwrap_or("certificate");
    format!("{stem}-{:012x}", (hash ^ (hash >> 48)) & 0xffff_ffff_ffff)
}
