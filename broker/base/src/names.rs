//! Validation of names, and the text form of addresses.

use tidemill_types::{Endpoint, ErrorCode, GroupName, MemberId, TopicName};

use crate::error::{RequestError, quoted};

/// Validates a topic name.
///
/// # Errors
/// `INVALID_TOPIC_NAME`.
pub fn topic_name(name: &str) -> Result<TopicName, RequestError> {
    TopicName::new(name).map_err(|_| {
        let allowed = "1 to 249 characters of a-z, A-Z, 0-9, '.', '_', '-', and not '.' or '..'";
        let message = format!("invalid topic {}: expected {allowed}", quoted(name));
        RequestError::new(ErrorCode::InvalidTopicName, message).with_field("topic", allowed)
    })
}

/// Validates the name of a topic that a client may write to or change. `field` names it in the error.
pub fn user_topic_name(field: &str, name: &str) -> Result<TopicName, RequestError> {
    let name = topic_name(name)?;
    if name.is_internal() {
        let why = format!("{} is reserved for internal topics", quoted(name.as_str()));
        let allowed = "a name that does not begin with two underscores";
        return Err(RequestError::field(ErrorCode::InvalidTopicName, field, &why, allowed));
    }
    Ok(name)
}

/// Validates a group name.
///
/// # Errors
/// `INVALID_GROUP_NAME`.
pub fn group_name(name: &str) -> Result<GroupName, RequestError> {
    GroupName::new(name).map_err(|_| {
        let allowed = "1 to 249 printable ASCII characters without a space";
        let message = format!("invalid group {}: expected {allowed}", quoted(name));
        RequestError::new(ErrorCode::InvalidGroupName, message).with_field("group", allowed)
    })
}

/// Whether a broker has generated this name for a temporary queue. A front passes such a name on unchanged.
#[must_use]
pub fn is_generated_queue_name(name: &str) -> bool {
    tidemill_queue::GeneratedName::parse(name).is_some()
}

/// A name as logs and other clients may see it: a generated one loses its random part.
pub fn without_secret(name: &str) -> String {
    match name.rsplit_once('.').filter(|_| is_generated_queue_name(name)) {
        Some((public, _)) => format!("{public}.***"),
        None => name.to_owned(),
    }
}

/// Refuses a generated name for anything that is stored, because using such a name needs no grant.
pub fn check_not_generated(name: &GroupName) -> Result<(), RequestError> {
    if !is_generated_queue_name(name.as_str()) {
        return Ok(());
    }
    let why = format!("{} has the form of the names that brokers generate", quoted(name.as_str()));
    Err(RequestError::field(ErrorCode::InvalidGroupName, "group", &why, "a name of your own"))
}

/// Parses the id of a broker, bookie or quorum member.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn member_uuid(text: &str) -> Result<MemberId, RequestError> {
    text.parse().map_err(|_| RequestError::invalid("member", quoted(text), "the UUID of a member"))
}

/// `host:port`, with an IPv6 address in brackets.
#[must_use]
pub fn address(e: &Endpoint) -> String {
    tidemill_runtime::net::host_port(&e.host, e.port)
}
