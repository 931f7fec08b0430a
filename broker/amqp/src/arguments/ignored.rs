//! Keeps the arguments that have no effect. Terraform replaces a queue whose arguments do not read back as they were declared.

use std::collections::BTreeMap;

use tidemill_amqp_wire::{Table, Value};
use tidemill_types::Settings;

use super::{binding_arguments, binding_table};

/// The setting with a JSON object, which has the arguments in the stored form of a binding's.
const KEY: &str = "amqp.arguments";
/// Larger arguments are dropped, because every broker has the settings in its memory.
const MAX_BYTES: usize = 1 << 10;

type IsIgnored = fn(&str, &Value) -> bool;

pub(super) fn store(arguments: &Table, is_ignored: IsIgnored, settings: &mut Settings) {
    let ignored = arguments.0.iter().filter(|(name, value)| is_ignored(name, value));
    // Each takes several bytes, so this leaves out nothing that would fit.
    let ignored = Table(ignored.take(MAX_BYTES / 4).cloned().collect());
    if !ignored.0.is_empty() {
        let text = binding_arguments(&ignored).iter().collect::<serde_json::Value>().to_string();
        settings.set(KEY, (text.len() <= MAX_BYTES).then_some(text));
    }
}

/// Other protocols can change the setting, so it must not add an argument that has an effect, or replace one.
pub(super) fn restore(settings: &Settings, is_ignored: IsIgnored, mut arguments: Table) -> Table {
    let stored: Option<BTreeMap<String, String>> =
        settings.get(KEY).and_then(|text| serde_json::from_str(text).ok());
    let stored = stored.iter().flatten().map(|(name, text)| (name.as_str(), text.as_str())).collect();
    for (name, value) in binding_table(&stored).0 {
        if is_ignored(&name, &value) && arguments.get(&name).is_none() {
            arguments.0.push((name, value));
        }
    }
    arguments
}
