//! The type and the arguments of RabbitMQ's consistent-hash exchange.

use tidemill_amqp_wire::{Exception, Table};
use tidemill_broker_core::api::exchanges::{ExchangeConfig, ExchangeKind, HASH_HEADER};

use super::Arguments;
use crate::{
    message::{CORRELATION_ID, MESSAGE_ID, TIMESTAMP},
    text,
};

const HEADER: &str = "hash-header";
const PROPERTY: &str = "hash-property";
/// The arguments that choose what is hashed instead of the routing key.
pub(crate) const HASH_ARGUMENTS: [&str; 2] = [HEADER, PROPERTY];
/// The properties that can be hashed, and the headers that store them.
const PROPERTIES: [(&str, &str); 3] =
    [("correlation_id", CORRELATION_ID), ("message_id", MESSAGE_ID), ("timestamp", TIMESTAMP)];

/// RabbitMQ's name for a kind of exchange.
pub(super) fn type_name(kind: ExchangeKind) -> &'static str {
    if kind == ExchangeKind::ConsistentHash { "x-consistent-hash" } else { kind.as_str() }
}

/// The reverse of [`type_name`].
pub(super) fn kind_named(name: &str) -> Option<ExchangeKind> {
    ExchangeKind::ALL.into_iter().find(|kind| type_name(*kind) == name)
}

/// The stored header that an exchange hashes. As in RabbitMQ, other kinds ignore the arguments.
pub(super) fn hashed_header(
    kind: ExchangeKind,
    arguments: Arguments<'_>,
) -> Result<Option<String>, Exception> {
    if kind != ExchangeKind::ConsistentHash {
        return Ok(None);
    }
    match (arguments.text(HEADER)?, arguments.one_of(PROPERTY, &PROPERTIES.map(|(name, _)| name))?) {
        (Some(_), Some(_)) => Err(arguments.invalid(PROPERTY, "either it or hash-header, not both")),
        (Some(header), None) => Ok(Some(text::stored_name(header).into_owned())),
        (None, property) => Ok(PROPERTIES
            .into_iter()
            .find(|(name, _)| Some(*name) == property)
            .map(|(_, header)| header.to_owned())),
    }
}

/// The reverse of [`hashed_header`].
pub(super) fn add_argument(config: &ExchangeConfig, arguments: &mut Table) {
    let Some(stored) = config.settings.get(HASH_HEADER) else { return };
    let (name, value) = match PROPERTIES.into_iter().find(|(_, header)| *header == stored) {
        Some((property, _)) => (PROPERTY, property),
        None => (HEADER, text::client_name(stored).unwrap_or(stored)),
    };
    arguments.insert(name, value.into());
}
