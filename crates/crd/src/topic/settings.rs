//! The fields of a Topic that become named settings of its topic.

use std::collections::BTreeMap;

use serde_json::json;
use tidemill_topic_config::TABLE;
use tidemill_types::{setting::Values, topic_schema};

use super::{
    TopicSpec,
    wish::{Refused, invalid},
};
use crate::{ParseError, shared::setting_field::values_of};

/// Adds the keys of the fields that are set. A key may be given in `spec.config` instead, but not in both places.
pub(super) fn add(spec: &TopicSpec, config: &mut BTreeMap<String, String>) -> Result<(), Refused> {
    let spec = json!(spec);
    // The other fields have defaults of the Cluster, or rules of their own.
    let rows =
        TABLE.iter().filter(|row| !row.needs_field() && !row.setting.key.starts_with(topic_schema::PREFIX));
    for setting in rows.map(|row| &row.setting) {
        for (key, value) in values_of(setting, &spec) {
            let field = format!("spec.{}", setting.field.unwrap_or_default());
            let value = value
                .and_then(|text| checked(setting.values, text))
                .map_err(|e| invalid(&field, e.to_string()))?;
            // The default is not sent, so it also works below the key's feature level.
            let is_sent = setting.level == 0 || value != setting.default;
            if config.contains_key(&key) && (is_sent || matches!(setting.values, Values::Boolean)) {
                return Err(invalid(
                    &format!("spec.config[{key}]"),
                    format!("{field} is set too: remove one of them"),
                ));
            }
            config.extend(is_sent.then_some((key, value)));
        }
    }
    Ok(())
}

fn checked(values: Values, text: String) -> Result<String, ParseError> {
    match values {
        Values::Text { accepts, expected, .. } if !accepts(&text) => Err(ParseError { text, what: expected }),
        _ => Ok(text),
    }
}
