//! Reads users and permissions from a request or a definitions file. No error repeats a password or a hash.

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::Value;
use tidemill_broker_core::{RequestError, api::RabbitPassword};
use tidemill_types::user::{
    Password, Secret, UserName,
    rabbitmq::{HostPermission, NameSet, RabbitHash, RabbitHashing, TopicPermission},
};

use super::expression;
use crate::{
    VirtualHost,
    management::{
        error::{ApiError, Result},
        input::Fields,
    },
};

/// A response has this and the public ID of the password in place of its hash. It is not Base64, so no server takes it for one.
pub(super) const PLACEHOLDER: &str = "tidemill-password:";
const MAX_TAGS: usize = 32;
/// Each hash function with the end of its name, and the length of its result.
const HASHINGS: [(RabbitHashing, &str, usize); 3] = [
    (RabbitHashing::Sha256, "sha256", 32),
    (RabbitHashing::Sha512, "sha512", 64),
    (RabbitHashing::Md5, "md5", 16),
];

/// The fields that allow less than on RabbitMQ, each with what was expected.
pub(in crate::management) type Narrowed = Vec<(&'static str, String)>;

/// The name of a user that gets a password.
pub(in crate::management) fn login_name(name: &str) -> Result<UserName> {
    if name == "*" {
        return Err(ApiError::bad_request("* stands for all users: use another name"));
    }
    Ok(UserName::new(name).map_err(RequestError::from)?)
}

/// A list, or the text with commas of older versions. `None` if the field is absent.
pub(in crate::management) fn tags(fields: Fields<'_>) -> Result<Option<Vec<String>>> {
    let tags: Option<Vec<&str>> = match &fields.object["tags"] {
        Value::Null => return Ok(None),
        Value::String(text) => Some(text.split(',').take(MAX_TAGS + 1).collect()),
        other => other.as_array().and_then(|list| list.iter().map(Value::as_str).collect()),
    };
    let tags = tags.filter(|tags| tags.len() <= MAX_TAGS && tags.iter().all(|tag| tag.len() <= 255));
    let tags = tags.ok_or_else(|| {
        ApiError::invalid("tags", &format!("at most {MAX_TAGS} strings of at most 255 bytes"))
    })?;
    Ok(Some(tags.into_iter().map(str::trim).filter(|tag| !tag.is_empty()).map(str::to_owned).collect()))
}

/// The ID of the password for which `password_hash` stands, if that field is from a response.
pub(in crate::management) fn placeholder(fields: Fields<'_>) -> Option<&str> {
    fields.object["password_hash"].as_str()?.strip_prefix(PLACEHOLDER)
}

/// A [`placeholder`] keeps the password, unless there is a new one.
pub(in crate::management) fn password(fields: Fields<'_>) -> Result<RabbitPassword> {
    let plain = match &fields.object["password"] {
        Value::Null => None,
        other => Some(other.as_str().ok_or_else(|| ApiError::invalid("password", "a string"))?),
    };
    let is_placeholder = placeholder(fields).is_some();
    match (plain, fields.optional_text("password_hash")?.filter(|_| !is_placeholder)) {
        (None | Some(""), _) if is_placeholder => Ok(RabbitPassword::Keep),
        (None | Some(""), None | Some("")) => Ok(RabbitPassword::Remove),
        (Some(text), None | Some("")) => {
            Ok(RabbitPassword::Plain(Password::new(text).map_err(RequestError::from)?))
        }
        (None | Some(""), Some(text)) => {
            hash(text, fields.optional_text("hashing_algorithm")?).map(RabbitPassword::Hash)
        }
        _ => Err(ApiError::invalid("password", "either it or password_hash")),
    }
}

/// Without an algorithm, the length of the hash shows which one it is.
fn hash(text: &str, algorithm: Option<&str>) -> Result<RabbitHash> {
    let algorithm = algorithm.unwrap_or_default().trim_start_matches("rabbit_password_hashing_");
    let is_named = |name: &str| algorithm.is_empty() || algorithm.eq_ignore_ascii_case(name);
    if !HASHINGS.iter().any(|(_, name, _)| is_named(name)) {
        return Err(ApiError::invalid(
            "hashing_algorithm",
            "rabbit_password_hashing_sha256, _sha512 or _md5",
        ));
    }
    let invalid =
        || ApiError::invalid("password_hash", "Base64 of a 4-byte salt and a hash by hashing_algorithm");
    // The `base64` command wraps a SHA-512 hash.
    let bytes =
        BASE64_STANDARD.decode(text.split_ascii_whitespace().collect::<String>()).map_err(|_| invalid())?;
    let (salt, digest) = bytes.split_first_chunk().ok_or_else(invalid)?;
    let found = HASHINGS.iter().find(|(_, name, length)| is_named(name) && *length == digest.len());
    Ok(RabbitHash { function: found.ok_or_else(invalid)?.0, salt: *salt, digest: Secret(digest.to_vec()) })
}

/// Reads the expression in `field`, as names of `vhost` or else as routing keys.
fn name_set(
    fields: Fields<'_>,
    field: &'static str,
    vhost: Option<&VirtualHost>,
    narrowed: &mut Narrowed,
) -> Result<NameSet> {
    let text = fields.object[field].as_str().filter(|text| text.len() <= expression::MAX_BYTES).ok_or_else(
        || {
            ApiError::invalid(
                field,
                &format!("a regular expression of at most {} bytes", expression::MAX_BYTES),
            )
        },
    )?;
    let (set, expected) =
        vhost.map_or_else(|| expression::keys(text), |vhost| expression::names(vhost, text));
    narrowed.extend(expected.map(|expected| (field, expected)));
    Ok(set)
}

pub(in crate::management) fn permission(
    vhost: &VirtualHost,
    fields: Fields<'_>,
    narrowed: &mut Narrowed,
) -> Result<HostPermission> {
    let mut set = |field| name_set(fields, field, Some(vhost), narrowed);
    Ok(HostPermission {
        host: vhost.name().to_owned(),
        configure: set("configure")?,
        write: set("write")?,
        read: set("read")?,
    })
}

pub(in crate::management) fn topic_permission(
    vhost: &VirtualHost,
    fields: Fields<'_>,
    narrowed: &mut Narrowed,
) -> Result<TopicPermission> {
    let mut set = |field| name_set(fields, field, None, narrowed);
    let (host, exchange) = (vhost.name().to_owned(), fields.text("exchange")?.to_owned());
    Ok(TopicPermission { host, exchange, write: set("write")?, read: set("read")? })
}
