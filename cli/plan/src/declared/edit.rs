//! The conditions under which a change of one field has its declared effect.

use serde_json::Value;
use tidemill_crd::{Duration, Quantity};
use tidemill_types::units::Unit;

use crate::ranges;

/// Two different values of a field. An absent one is null.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edit<'a> {
    pub(super) old: &'a Value,
    pub(super) new: &'a Value,
    /// Whether both sides have the field of `spec` that it is part of, such as `offload`.
    pub(super) has_section: bool,
}

/// For a limit that is unlimited while it is absent.
pub(super) const UNLIMITED: u64 = u64::MAX;

fn texts(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

impl Edit<'_> {
    /// A value that cannot be read counts as lower.
    fn is_lower_as(&self, parse: fn(&str) -> Option<u64>, default: u64) -> bool {
        let number = |value: &Value| match value {
            Value::Null => Some(default),
            Value::String(text) => parse(text),
            other => other.as_u64(),
        };
        number(self.new).zip(number(self.old)).is_none_or(|(new, old)| new < old)
    }

    /// For a number or a quantity.
    pub(super) fn is_lower(&self, default: u64) -> bool {
        self.is_lower_as(|text| Quantity::new(text).bytes().ok(), default)
    }

    /// For a duration.
    pub(super) fn is_shorter(&self, default_ms: u64) -> bool {
        self.is_lower_as(|text| Duration::new(text).millis().ok(), default_ms)
    }

    /// For a duration in `spec.config`, which servers parse.
    pub(super) fn is_shorter_key(&self, default: std::time::Duration) -> bool {
        let default = u64::try_from(default.as_millis()).unwrap_or(UNLIMITED);
        self.is_lower_as(|text| Unit::Millis.parse(text).ok(), default)
    }
}

/// Whether the field had a value, which is replaced or removed.
pub(super) fn had_value(edit: &Edit<'_>) -> bool {
    !edit.old.is_null()
}

/// Whether the field gets a value.
pub(super) fn has_value(edit: &Edit<'_>) -> bool {
    !edit.new.is_null()
}

/// For a list.
pub(super) fn loses_item(edit: &Edit<'_>) -> bool {
    let is_kept = |item: &Value| edit.new.as_array().is_some_and(|kept| kept.contains(item));
    !edit.old.as_array().into_iter().flatten().all(is_kept)
}

/// For a list of address ranges, which has all addresses while it is empty.
pub(super) fn loses_addresses(edit: &Edit<'_>) -> bool {
    !ranges::lost(&texts(edit.old), &texts(edit.new)).is_empty()
}
