//! Verifies the passwords of an import by logging in at the source.

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_cli_common::error::CliError;
use tidemill_kafka_client::survey::{PasswordCheck, Survey};

use super::plan::{SourceUser, SourceUsers};
use crate::mirror::findings::{Findings, Severity, unreadable_source};

/// Logins at the source that run at once.
const AT_ONCE: usize = 8;

/// What is known about the password that was given for a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Verified,
    Unverified,
    Rejected,
}

impl Verdict {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Verified => "verified",
            Self::Unverified => "unverified",
            Self::Rejected => "rejected",
        }
    }
}

/// A source that can be asked about passwords.
pub(super) struct Verifier {
    pub(super) survey: Survey,
    /// The users for which it has SCRAM credentials, if it lists them.
    pub(super) scram_users: Option<Vec<String>>,
}

impl Verifier {
    /// Records the verdict on each password, and removes those that the source rejects.
    pub(super) async fn verify(
        &self,
        users: &mut SourceUsers,
        findings: &mut Findings,
    ) -> Result<(), CliError> {
        let given = users.iter().filter_map(|(name, user)| Some((name, user.password.as_ref()?)));
        let logins: Vec<_> =
            given.map(|(name, password)| self.survey.check_password(name.as_str(), password)).collect();
        let checks =
            stream::iter(logins).buffered(AT_ONCE).try_collect::<Vec<_>>().await.map_err(|error| {
                unreadable_source(&error)
                    .help("repeat the import, or skip its logins with --no-verify-passwords")
            })?;
        for (user, check) in users.values_mut().filter(|user| user.password.is_some()).zip(checks) {
            let is_listed =
                |names: &Vec<String>| names.iter().any(|name| name == user.principal.name.as_str());
            let may_use_scram = self.scram_users.as_ref().is_none_or(is_listed);
            record(user, &check, may_use_scram, findings);
        }
        Ok(())
    }
}

/// Says that no password was verified, and `why`.
pub(super) fn skip(users: &mut SourceUsers, severity: Severity, why: &str, findings: &mut Findings) {
    for user in users.values_mut().filter(|user| user.password.is_some()) {
        unverified(user, severity, why, findings);
    }
}

fn unverified(user: &mut SourceUser, severity: Severity, why: &str, findings: &mut Findings) {
    user.verdict = Some(Verdict::Unverified);
    let message = format!("its password is imported without a check, because {why}");
    findings.add(severity, "PasswordUnverified", user.principal.name.as_str(), &message);
}

/// SCRAM also refuses the right password of a user that has no SCRAM credentials, so that proves nothing.
fn record(user: &mut SourceUser, check: &PasswordCheck, may_use_scram: bool, findings: &mut Findings) {
    let name = user.principal.name.to_string();
    if check.is_accepted {
        user.verdict = Some(Verdict::Verified);
        findings.add(Severity::Note, "PasswordVerified", &name, "the source accepts its password");
    } else if check.refused_by.iter().any(|mechanism| may_use_scram || mechanism.sends_secret()) {
        user.verdict = Some(Verdict::Rejected);
        user.password = None;
        let tried: Vec<&str> = check.refused_by.iter().map(|mechanism| mechanism.name()).collect();
        let message = format!(
            "the source refuses its password with {}; correct it, or pass --no-verify-passwords if the user \
             logs in at another listener",
            tried.join(", ")
        );
        findings.add(Severity::Blocker, "PasswordRejected", &name, &message);
    } else {
        let why = "this listener of the source has no mechanism with which it can be tried safely";
        unverified(user, Severity::Warning, why, findings);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_kafka_client::config::SaslMechanism::{Plain, ScramSha512};
    use tidemill_types::user::Password;

    use super::{super::plan, *};

    #[test]
    fn only_a_mechanism_that_the_user_may_have_can_reject_its_password() {
        for (is_accepted, refused_by, may_use_scram, verdict, finding) in [
            (true, vec![ScramSha512], false, Verdict::Verified, "PasswordVerified app"),
            (false, vec![ScramSha512], true, Verdict::Rejected, "PasswordRejected app"),
            (false, vec![ScramSha512, Plain], false, Verdict::Rejected, "PasswordRejected app"),
            (false, vec![ScramSha512], false, Verdict::Unverified, "PasswordUnverified app"),
            (false, Vec::new(), true, Verdict::Unverified, "PasswordUnverified app"),
        ] {
            let mut users = SourceUsers::new();
            let mut findings = Findings::default();
            let user = plan::user_of(&mut users, plan::principal("app").unwrap());
            user.password = Some(Password::new("secret").unwrap());
            record(user, &PasswordCheck { is_accepted, refused_by }, may_use_scram, &mut findings);
            assert_eq!(
                (user.verdict, user.password.is_none()),
                (Some(verdict), verdict == Verdict::Rejected)
            );
            assert_eq!(findings.brief(), [finding]);
        }
    }
}
