//! `DescribeUserScramCredentials` and `AlterUserScramCredentials`, which list and change the passwords of users.

use std::collections::BTreeMap;

use tidemill_broker_core::{
    api::{SaltedPassword, UserPasswords},
    quoted,
};
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::{
    ErrorCode,
    user::{Permission, ResourceKind, ScramHash, Secret, UserName},
};

use super::users::refusal;
use crate::{
    call::Call,
    codes::{self, Refusal},
};

/// Kafka's number for a mechanism.
fn number(hash: ScramHash) -> i8 {
    match hash {
        ScramHash::Sha256 => 1,
        ScramHash::Sha512 => 2,
    }
}

fn described(user: &UserPasswords) -> DescribedScramUser {
    let credential = |(hash, iterations): &(ScramHash, u32)| ScramCredential {
        mechanism: number(*hash),
        iterations: iterations.cast_signed(),
    };
    let credentials = user.mechanisms.iter().map(credential).collect();
    DescribedScramUser { name: user.name.to_string(), credentials, ..Default::default() }
}

async fn try_describe(call: &Call, wanted: Vec<ScramUser>) -> Result<Vec<DescribedScramUser>, Refusal> {
    call.check(Permission::Describe, ResourceKind::Cluster, "")?;
    let all = call.broker.users().list_passwords(&call.ctx).await.map_err(|e| refusal(&e))?;
    if wanted.is_empty() {
        return Ok(all.iter().map(described).collect());
    }
    let mut counts = BTreeMap::<String, usize>::new();
    for user in wanted {
        *counts.entry(user.name).or_default() += 1;
    }
    let by_name: BTreeMap<&str, &UserPasswords> = all.iter().map(|user| (user.name.as_str(), user)).collect();
    let result = |(name, count): (String, usize)| {
        let (error, why) = match by_name.get(name.as_str()) {
            _ if count > 1 => (Code::DUPLICATE_RESOURCE, "the request names this user twice"),
            Some(user) => return described(user),
            None => (Code::RESOURCE_NOT_FOUND, "the user has no SCRAM credential"),
        };
        let Refusal(error, why) = call.abridge(Refusal(error, why.to_owned()));
        DescribedScramUser { name, error, message: Some(why), credentials: Vec::new() }
    };
    Ok(counts.into_iter().map(result).collect())
}

pub(crate) async fn describe(
    call: Call,
    request: DescribeUserScramCredentialsRequest,
) -> Result<DescribeUserScramCredentialsResponse, Refusal> {
    let users = try_describe(&call, request.users.unwrap_or_default()).await?;
    Ok(DescribeUserScramCredentialsResponse { users, ..Default::default() })
}

/// Applies all changes of one user, or none. Each has the number of a mechanism, and a password unless it is a deletion.
async fn alter_one(
    call: &Call,
    name: &str,
    changes: Vec<(i8, Option<SaltedPassword>)>,
) -> Result<(), Refusal> {
    let user = UserName::new(name).map_err(|e| Refusal(Code::UNACCEPTABLE_CREDENTIAL, e.to_string()))?;
    let mut passwords = Vec::<(ScramHash, Option<SaltedPassword>)>::new();
    for (mechanism, password) in changes {
        let Some(hash) = ScramHash::ALL.into_iter().find(|hash| number(*hash) == mechanism) else {
            let why =
                format!("invalid mechanism {mechanism}: expected SCRAM-SHA-256 (1) or SCRAM-SHA-512 (2)");
            return Err(Refusal(Code::UNSUPPORTED_SASL_MECHANISM, why));
        };
        if passwords.iter().any(|(other, _)| *other == hash) {
            let why = format!("the request changes a credential of user {} twice", quoted(name));
            return Err(Refusal(Code::DUPLICATE_RESOURCE, why));
        }
        passwords.push((hash, password));
    }
    call.broker.users().set_passwords(&call.ctx, &user, &passwords).await.map_err(|e| match e.code() {
        ErrorCode::InvalidArgument => Refusal(Code::UNACCEPTABLE_CREDENTIAL, e.to_string()),
        _ => refusal(&e),
    })
}

pub(crate) async fn alter(
    call: Call,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let admitted = call.check(Permission::Alter, ResourceKind::Cluster, "");
    let mut by_user = BTreeMap::<String, Vec<(i8, Option<SaltedPassword>)>>::new();
    for ScramDeletion { name, mechanism } in request.deletions {
        by_user.entry(name).or_default().push((mechanism, None));
    }
    for ScramUpsertion { name, mechanism, iterations, salt, salted_password } in request.upsertions {
        let (iterations, hash) = (iterations.try_into().unwrap_or(0), Secret(salted_password.to_vec()));
        let password = SaltedPassword { iterations, salt: salt.to_vec(), hash };
        by_user.entry(name).or_default().push((mechanism, Some(password)));
    }
    let mut users = Vec::new();
    for (name, changes) in by_user {
        let result = match admitted.clone() {
            Ok(()) => alter_one(&call, &name, changes).await,
            denied => denied,
        };
        let (error, message) = codes::outcome(result.map_err(|refused| call.abridge(refused)));
        users.push(AlteredScramUser { name, error, message });
    }
    AlterUserScramCredentialsResponse { throttle_ms: 0, users }
}
