//! An audit line, and its two formats. They match those of the ordinary log, so one parser reads both.

use std::{borrow::Cow, fmt::Write, net::SocketAddr};

use tidemill_types::text::escape;
use tracing::Level;
use tracing_subscriber::fmt::{
    format::Writer,
    time::{FormatTime, SystemTime},
};

use crate::telemetry::LogFormat;

/// The log target of every audit line.
const TARGET: &str = "audit";
/// The most bytes of a field. Container runtimes split lines of more than 16 KiB.
pub(crate) const MAX_FIELD_BYTES: usize = 4 << 10;

/// A message with fields. It must hold no secret.
#[derive(Clone, Debug)]
#[must_use]
pub struct Line {
    level: Level,
    message: Cow<'static, str>,
    fields: Vec<(&'static str, Value)>,
}

#[derive(Clone, Debug)]
enum Value {
    Text(String),
    Address(SocketAddr),
    Number(u64),
}

impl Line {
    /// A line without fields.
    pub fn new(message: &'static str) -> Self {
        Self { level: Level::INFO, message: message.into(), fields: Vec::new() }
    }

    pub(super) fn warning(message: String) -> Self {
        Self { level: Level::WARN, message: message.into(), fields: Vec::new() }
    }

    pub(super) fn error(message: &'static str) -> Self {
        Self { level: Level::ERROR, ..Self::new(message) }
    }

    /// Adds text, which may come from a client. It is escaped, and cut after 4 KiB.
    pub fn text(self, key: &'static str, text: &str) -> Self {
        self.with(key, Value::Text(printable(text)))
    }

    /// As [`Self::text`], but leaves the field out for `None`.
    pub fn optional(self, key: &'static str, text: Option<&str>) -> Self {
        text.into_iter().fold(self, |line, text| line.text(key, text))
    }

    /// Adds an address, if there is one.
    pub fn address(self, key: &'static str, address: Option<SocketAddr>) -> Self {
        address.into_iter().fold(self, |line, address| line.with(key, Value::Address(address)))
    }

    /// Adds a number.
    pub fn number(self, key: &'static str, number: u64) -> Self {
        self.with(key, Value::Number(number))
    }

    fn with(mut self, key: &'static str, value: Value) -> Self {
        self.fields.push((key, value));
        self
    }

    /// Logs a line of a kind that clients can cause at any rate, such as a login. It never waits, and never displaces a change.
    pub fn log_thinned(&self) {
        super::audit(self, super::Priority::Thinned);
    }

    /// The line with the current time and a line feed.
    pub(super) fn render(&self, format: LogFormat) -> String {
        let mut text = String::with_capacity(512);
        // Writing to a `String` cannot fail.
        let _written =
            if format == LogFormat::Json { self.write_json(&mut text) } else { self.write_text(&mut text) };
        text.push('\n');
        text
    }

    fn write_text(&self, out: &mut String) -> std::fmt::Result {
        SystemTime.format_time(&mut Writer::new(out))?;
        write!(out, " {:>5} {TARGET}: {}", self.level.as_str(), self.message)?;
        self.fields.iter().try_for_each(|(key, value)| match value {
            Value::Text(text) => write!(out, " {key}={text:?}"),
            Value::Address(address) => write!(out, " {key}={address}"),
            Value::Number(number) => write!(out, " {key}={number}"),
        })
    }

    fn write_json(&self, out: &mut String) -> std::fmt::Result {
        let quoted = |text: &str| serde_json::Value::from(text);
        out.push_str("{\"timestamp\":\"");
        SystemTime.format_time(&mut Writer::new(out))?;
        write!(out, "\",\"level\":\"{}\",\"message\":{}", self.level, quoted(&self.message))?;
        self.fields.iter().try_for_each(|(key, value)| match value {
            Value::Text(text) => write!(out, ",\"{key}\":{}", quoted(text)),
            Value::Address(address) => write!(out, ",\"{key}\":\"{address}\""),
            Value::Number(number) => write!(out, ",\"{key}\":{number}"),
        })?;
        write!(out, ",\"target\":\"{TARGET}\"}}")
    }
}

/// The text without control characters, and with at most [`MAX_FIELD_BYTES`].
pub(crate) fn printable(text: &str) -> String {
    let text = escape(text);
    if text.len() <= MAX_FIELD_BYTES {
        return text.into_owned();
    }
    format!("{}...", &text[..text.floor_char_boundary(MAX_FIELD_BYTES - 3)])
}
