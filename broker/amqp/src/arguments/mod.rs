//! Translates the arguments of RabbitMQ's queues, exchanges, bindings and consumers into the core's terms, and back.
//!
//! An invalid value of a known argument is a `PRECONDITION_FAILED` that names it. Unknown arguments are ignored.

mod binding;
mod consumer;
mod exchange;
mod hash;
mod ignored;
mod queue;
pub(crate) mod stream;

use std::ops::RangeInclusive;

use tidemill_amqp_wire::{Exception, MAX_SHORT_STRING, Table, Value};
use tidemill_broker_core::limits::MAX_TIME_TO_LIVE_MS;

pub(crate) use self::{
    binding::{binding_arguments, binding_table, header_filter},
    consumer::consumer_spec,
    exchange::{
        BUILT_IN_EXCHANGES, ON_REFUSAL_ARGUMENT, POLICY_ALTERNATE_KEY, built_in_exchange, compare_exchanges,
        declared_exchange, exchange_config, has_own_delay_header,
    },
    hash::HASH_ARGUMENTS,
    queue::{declared_queue, lifted_limits, queue_declaration, queue_settings},
};
use crate::exceptions::precondition_failed;

/// The arguments of the queue, exchange or binding that `label` names.
#[derive(Clone, Copy)]
struct Arguments<'a> {
    table: &'a Table,
    label: &'a str,
}

impl<'a> Arguments<'a> {
    fn invalid(self, name: &str, allowed: &str) -> Exception {
        precondition_failed(format!("invalid arg '{name}' for {}: expected {allowed}", self.label))
    }

    fn integer(self, name: &str, range: &RangeInclusive<i64>) -> Result<Option<i64>, Exception> {
        let Some(value) = self.table.get(name) else { return Ok(None) };
        let integer = value.as_integer().filter(|n| range.contains(n));
        let allowed = || match (*range.start(), *range.end()) {
            (i64::MIN, i64::MAX) => "an integer".to_owned(),
            (min, i64::MAX) => format!("an integer of at least {min}"),
            (min, max) => format!("an integer from {min} to {max}"),
        };
        integer.map(Some).ok_or_else(|| self.invalid(name, &allowed()))
    }

    fn flag(self, name: &str) -> Result<Option<bool>, Exception> {
        match self.table.get(name) {
            None => Ok(None),
            Some(Value::Bool(set)) => Ok(Some(*set)),
            Some(_) => Err(self.invalid(name, "a boolean")),
        }
    }

    fn text(self, name: &str) -> Result<Option<&'a str>, Exception> {
        let Some(value) = self.table.get(name) else { return Ok(None) };
        let text = value.as_str().filter(|text| text.len() <= MAX_SHORT_STRING);
        text.map(Some).ok_or_else(|| self.invalid(name, "a UTF-8 string of at most 255 bytes"))
    }

    fn one_of(self, name: &str, words: &[&str]) -> Result<Option<&'a str>, Exception> {
        let Some(value) = self.table.get(name) else { return Ok(None) };
        let word = value.as_str().filter(|word| words.contains(word));
        word.map(Some).ok_or_else(|| self.invalid(name, &format!("one of {}", words.join(", "))))
    }
}

/// A time in milliseconds, unless it is longer than the core can wait. Such a time never ends.
pub(crate) fn finite_ms(ms: u64) -> Option<u64> {
    (ms <= MAX_TIME_TO_LIVE_MS).then_some(ms)
}
