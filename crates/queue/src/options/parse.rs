//! Parses and validates a queue's settings.

use std::ops::RangeInclusive;

use tidemill_types::{
    Settings, TopicName,
    exchange::{ExchangeName, MAX_KEY_LEN},
};

use super::{MAX_DEDUP_WINDOW_MS, MAX_DELAY_MS, MAX_DELIVERIES, MAX_LEASE_MS, Options, keys};
use crate::{Overflow, earlier::EarlierLimits};

/// Deliveries before a message moves to a dead-letter topic, unless configured.
const DEFAULT_MAX_DELIVERIES: u32 = 5;
const MAX_TOPICS: usize = 256;

/// A setting that is not allowed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    /// No such key.
    #[error("unknown queue setting {0:?}")]
    UnknownKey(String),
    /// The key does not allow this value.
    #[error("invalid {key} {value:?}: expected {allowed}")]
    Invalid {
        /// The key.
        key: String,
        /// The value, cut at 64 characters.
        value: String,
        /// What the key allows.
        allowed: String,
    },
}

impl Options {
    /// Validates settings before they are stored.
    ///
    /// # Errors
    /// The first key or value that is not allowed.
    pub fn parse(settings: &Settings) -> Result<Self, OptionError> {
        let mut options = Self::default();
        settings.iter().try_for_each(|(key, value)| options.set(key, value))?;
        options.check_dead_letters()?;
        Ok(options.complete(settings))
    }

    /// Reads stored settings. What only a newer version understands keeps its default.
    #[must_use]
    pub fn stored(settings: &Settings) -> Self {
        let mut options = Self::default();
        for (key, value) in settings.iter() {
            if !key.starts_with(keys::INTERNAL_PREFIX) {
                let _understood = options.set(key, value);
            }
        }
        for (key, value) in crate::policy::stored_overrides(settings) {
            if key == keys::MAX_DELIVERIES {
                options.max_deliveries = None;
            }
            let _understood = options.set(key, value);
        }
        options.id = settings.parse(keys::ID).unwrap_or(0);
        options.dedup_salt = settings.parse(keys::DEDUP_SALT).unwrap_or(options.id);
        options.earlier = settings.get(keys::EARLIER).map(EarlierLimits::parse).unwrap_or_default();
        options.complete(settings)
    }

    fn check_dead_letters(&self) -> Result<(), OptionError> {
        let refuse = |key: &str, value: &Option<String>, allowed: String| match value {
            Some(value) => Err(Setting { key, value }.invalid(allowed)),
            None => Ok(()),
        };
        if self.dead_letter_topic.is_some() {
            refuse(
                keys::DEAD_LETTER_EXCHANGE,
                &self.dead_letter_exchange,
                format!("none together with {}", keys::DEAD_LETTER_TOPIC),
            )?;
        }
        if self.dead_letter_exchange.is_none() {
            let allowed = || format!("none without {}", keys::DEAD_LETTER_EXCHANGE);
            refuse(keys::DEAD_LETTER_KEY, &self.dead_letter_key, allowed())?;
            refuse(keys::DEAD_LETTER_NAMESPACE, &self.dead_letter_namespace, allowed())?;
        }
        Ok(())
    }

    fn complete(mut self, settings: &Settings) -> Self {
        if self.dead_letter_exchange.is_some() && settings.get(keys::DEAD_LETTER_EXPIRED).is_none() {
            self.dead_letter_expired = true;
        }
        self.exact_ttl |= self.ttl_ms == Some(0);
        if self.dead_letter_topic.is_some() {
            self.max_deliveries.get_or_insert(DEFAULT_MAX_DELIVERIES);
        }
        self
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), OptionError> {
        let setting = Setting { key, value };
        match key {
            keys::TOPICS => self.topics = setting.topics()?,
            keys::LEASE => self.lease_ms = setting.number(0..=MAX_LEASE_MS)?,
            keys::MAX_DELIVERIES => self.max_deliveries = Some(setting.number(1..=MAX_DELIVERIES)?),
            keys::BACKOFF => self.backoff_ms = setting.number(0..=MAX_DELAY_MS)?,
            keys::MAX_BACKOFF => self.max_backoff_ms = setting.number(0..=MAX_DELAY_MS)?,
            keys::DEAD_LETTER_TOPIC => self.dead_letter_topic = Some(setting.topic(value)?),
            keys::DEAD_LETTER_EXCHANGE => self.dead_letter_exchange = Some(setting.exchange()?),
            keys::DEAD_LETTER_KEY => self.dead_letter_key = Some(setting.short_text()?),
            keys::DEAD_LETTER_NAMESPACE => self.dead_letter_namespace = Some(setting.short_text()?),
            keys::DEAD_LETTER_EXPIRED => self.dead_letter_expired = setting.either("false", "true")?,
            keys::DELAY => self.delay_ms = setting.number(0..=MAX_DELAY_MS)?,
            keys::TTL => self.ttl_ms = Some(setting.number(0..=MAX_DELAY_MS)?),
            keys::TTL_EXACT => self.exact_ttl = setting.either("false", "true")?,
            keys::MAX_PRIORITY => self.max_priority = setting.number(0..=u8::MAX)?,
            keys::MAX_LENGTH => self.max_length = Some(setting.number(0..=u64::MAX >> 1)?),
            keys::MAX_LENGTH_BYTES => self.max_length_bytes = Some(setting.number(0..=u64::MAX >> 1)?),
            keys::OVERFLOW => {
                self.overflow = Overflow::from_name(value)
                    .ok_or_else(|| setting.invalid("drop-head, reject-publish or reject-publish-dlx"))?;
            }
            keys::SINGLE_ACTIVE_CONSUMER => self.single_active_consumer = setting.either("false", "true")?,
            keys::CONSUMER_TIMEOUT => self.consumer_timeout_ms = Some(setting.number(1..=MAX_DELAY_MS)?),
            keys::AUTO_DELETE => self.auto_delete = setting.either("false", "true")?,
            keys::EXPIRES => self.expires_ms = Some(setting.number(1..=MAX_DELAY_MS)?),
            keys::MAX_IN_FLIGHT => self.max_in_flight = setting.number(1..=1_000_000)?,
            keys::DEDUP_WINDOW => self.dedup_window_ms = Some(setting.number(1_000..=MAX_DEDUP_WINDOW_MS)?),
            keys::DEDUP_CONTENT => self.dedup_content = setting.either("false", "true")?,
            keys::DEDUP_SCOPE => self.dedup_per_group = setting.either("queue", "group")?,
            keys::FILTER_KEY => {
                self.filter.add_keys(value).map_err(|allowed| setting.invalid(allowed.to_string()))?;
            }
            keys::FILTER_MATCH => self.filter.set_any_header(setting.either("all", "any")?),
            keys::ALLOW_COMPACTED => self.allow_compacted = setting.either("false", "true")?,
            _ if keys::is_opaque(key) => {}
            _ => match key.strip_prefix(keys::FILTER_HEADER).filter(|name| !name.is_empty()) {
                Some(name) => {
                    self.filter
                        .add_header(name, value)
                        .map_err(|allowed| setting.invalid(allowed.to_string()))?;
                }
                None => return Err(OptionError::UnknownKey(key.chars().take(64).collect())),
            },
        }
        Ok(())
    }
}

struct Setting<'a> {
    key: &'a str,
    value: &'a str,
}

impl Setting<'_> {
    fn invalid(&self, allowed: impl Into<String>) -> OptionError {
        let (key, value) = (self.key.to_owned(), self.value.chars().take(64).collect());
        OptionError::Invalid { key, value, allowed: allowed.into() }
    }

    fn number<T>(&self, range: RangeInclusive<T>) -> Result<T, OptionError>
    where
        T: std::str::FromStr + PartialOrd + std::fmt::Display,
    {
        let number = self.value.parse().ok().filter(|n| range.contains(n));
        number.ok_or_else(|| self.invalid(format!("a number from {} to {}", range.start(), range.end())))
    }

    /// Whether the value is the second of two words.
    fn either(&self, first: &str, second: &str) -> Result<bool, OptionError> {
        if self.value == first || self.value == second {
            return Ok(self.value == second);
        }
        Err(self.invalid(format!("{first} or {second}")))
    }

    fn topic(&self, name: &str) -> Result<TopicName, OptionError> {
        let name = TopicName::new(name).ok().filter(|name| !name.is_internal());
        name.ok_or_else(|| self.invalid("a topic name that does not begin with two underscores"))
    }

    fn exchange(&self) -> Result<String, OptionError> {
        if self.value.is_empty() || ExchangeName::new(self.value).is_ok() {
            return Ok(self.value.to_owned());
        }
        Err(self.invalid("the name of an exchange, or nothing for the default exchange"))
    }

    fn short_text(&self) -> Result<String, OptionError> {
        if self.value.len() <= MAX_KEY_LEN {
            return Ok(self.value.to_owned());
        }
        Err(self.invalid(format!("at most {MAX_KEY_LEN} bytes")))
    }

    fn topics(&self) -> Result<Vec<TopicName>, OptionError> {
        let topics = self.value.split(',').map(|name| self.topic(name)).collect::<Result<Vec<_>, _>>()?;
        if topics.len() > MAX_TOPICS || (1..topics.len()).any(|i| topics[..i].contains(&topics[i])) {
            return Err(self.invalid(format!("1 to {MAX_TOPICS} different topic names, separated by commas")));
        }
        Ok(topics)
    }
}
