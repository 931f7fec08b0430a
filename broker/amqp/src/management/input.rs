//! The parameters and the body of a request, with errors that name the field.

use axum::http::HeaderMap;
use serde_json::Value;
use tidemill_amqp_wire::{MAX_DEPTH, MAX_SHORT_STRING, Table};

use super::{
    error::{ApiError, Result},
    json::to_table,
    route::Parameters,
};
use crate::VirtualHost;

/// The entries of a table in a body.
const MAX_TABLE_ENTRIES: usize = 128;

/// What a client has sent.
pub(super) struct Input {
    pub(super) parameters: Parameters,
    pub(super) query: String,
    pub(super) headers: HeaderMap,
    /// An object, or null if the request has no body.
    pub(super) body: Value,
}

impl Input {
    /// The value of a placeholder. It is empty only if the matched path has no such placeholder.
    pub(super) fn path(&self, name: &str) -> &str {
        self.parameters.iter().find(|(own, _)| *own == name).map_or("", |(_, value)| value)
    }

    /// The placeholder `{vhost}`.
    pub(super) fn vhost(&self) -> VirtualHost {
        VirtualHost::new(self.path("vhost"))
    }

    /// The placeholder `{vhost}`, for a route that also has a path for all virtual hosts.
    pub(super) fn selected(&self) -> Option<VirtualHost> {
        (!self.path("vhost").is_empty()).then(|| self.vhost())
    }

    /// A parameter of the query that is false by default.
    pub(super) fn switch(&self, name: &str) -> Result<bool> {
        let found = form_urlencoded::parse(self.query.as_bytes()).find(|(own, _)| own == name);
        found.map_or(Ok(false), |(_, text)| {
            text.to_ascii_lowercase().parse().map_err(|_| ApiError::invalid(name, "true or false"))
        })
    }

    pub(super) fn fields(&self) -> Fields<'_> {
        Fields::of(&self.body)
    }
}

/// The fields of an object. A field that is null counts as absent.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a> {
    /// Indexing it gives null for a field that it does not have.
    pub(super) object: &'a Value,
    /// The list that has the object and its index there, if errors must name them.
    pub(super) place: Option<(&'a str, usize)>,
}

impl<'a> Fields<'a> {
    pub(super) fn of(object: &'a Value) -> Self {
        Self { object, place: None }
    }

    pub(super) fn invalid(self, field: &str, expected: &str) -> ApiError {
        match self.place {
            Some((list, index)) => ApiError::invalid(&format!("{list}[{index}].{field}"), expected),
            None => ApiError::invalid(field, expected),
        }
    }

    pub(super) fn optional_text(self, field: &str) -> Result<Option<&'a str>> {
        match &self.object[field] {
            Value::Null => Ok(None),
            Value::String(text) if text.len() <= MAX_SHORT_STRING => Ok(Some(text)),
            _ => Err(self.invalid(field, "a string of at most 255 bytes")),
        }
    }

    pub(super) fn text(self, field: &str) -> Result<&'a str> {
        self.optional_text(field)?.ok_or_else(|| self.invalid(field, "a string"))
    }

    /// As in RabbitMQ, it may be written as a string.
    pub(super) fn flag(self, field: &str, default: bool) -> Result<bool> {
        let value = &self.object[field];
        let flag = value.as_bool().or_else(|| value.as_str()?.parse().ok());
        flag.or(value.is_null().then_some(default)).ok_or_else(|| self.invalid(field, "true or false"))
    }

    /// An integer from 0 to `max`. As in RabbitMQ, it may be written as a string.
    pub(super) fn number(self, field: &str, max: u64) -> Result<Option<u64>> {
        let value = &self.object[field];
        if value.is_null() {
            return Ok(None);
        }
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok()).filter(|n| *n <= max);
        number.map(Some).ok_or_else(|| self.invalid(field, &format!("an integer from 0 to {max}")))
    }

    pub(super) fn table(self, field: &str) -> Result<Table> {
        let table = match &self.object[field] {
            Value::Object(object) if object.len() <= MAX_TABLE_ENTRIES => to_table(object),
            // RabbitMQ writes some empty tables as lists.
            other => (other.is_null() || other.as_array().is_some_and(Vec::is_empty)).then(Table::default),
        };
        table.ok_or_else(|| {
            let limits =
                format!("at most {MAX_TABLE_ENTRIES} names of at most 255 bytes, and {MAX_DEPTH} levels");
            self.invalid(field, &format!("an object with {limits}"))
        })
    }
}
