//! Validates labels and annotations as the API server does.

use super::CommonMetadata;
use crate::GROUP;

/// The most labels, and the most annotations.
const MAX_ENTRIES: usize = 64;
/// The most bytes of all annotations. Kubernetes allows 256 KiB on an object, and some objects carry them twice.
const MAX_ANNOTATION_BYTES: usize = 32 << 10;
/// The operator selects its objects by these labels.
const RESERVED_LABELS: [&str; 4] = [
    "app.kubernetes.io/name",
    "app.kubernetes.io/instance",
    "app.kubernetes.io/managed-by",
    "app.kubernetes.io/component",
];
const RESERVED: &str = "this key is managed by the operator and cannot be set";
pub(crate) const NAME_RULE: &str =
    "at most 63 letters, digits, '-', '_' and '.', with a letter or digit at each end";

impl CommonMetadata {
    /// Validates the keys, the values and their size.
    ///
    /// # Errors
    /// The first problem, which starts with its field.
    pub fn check(&self) -> Result<(), String> {
        for (field, entries) in [("labels", &self.labels), ("annotations", &self.annotations)] {
            if entries.len() > MAX_ENTRIES {
                return Err(format!("spec.commonMetadata.{field}: must have at most {MAX_ENTRIES} entries"));
            }
            for (key, value) in entries {
                let problem =
                    if field == "labels" { label_problem(key, value) } else { annotation_problem(key) };
                if let Some(why) = problem {
                    return Err(format!("spec.commonMetadata.{field}[{}]: {why}", key.escape_debug()));
                }
            }
        }
        let bytes: usize = self.annotations.iter().map(|(key, value)| key.len() + value.len()).sum();
        if bytes > MAX_ANNOTATION_BYTES {
            return Err(format!(
                "spec.commonMetadata.annotations: must have at most {MAX_ANNOTATION_BYTES} bytes in all"
            ));
        }
        Ok(())
    }

    /// The valid entries. Certificates and credentials are written with these, because they must not wait for a corrected spec.
    #[must_use]
    pub fn without_invalid(&self) -> Self {
        let mut valid = self.clone();
        valid.labels.retain(|key, value| label_problem(key, value).is_none());
        valid.annotations.retain(|key, _| annotation_problem(key).is_none());
        valid
    }
}

fn key_problem(key: &str) -> Option<String> {
    if !is_key(key) {
        return Some(format!("the key must be an optional DNS name and '/', followed by {NAME_RULE}"));
    }
    key.split_once('/').is_some_and(|(prefix, _)| prefix == GROUP).then(|| RESERVED.to_owned())
}

/// Unlike that of a label, the prefix of an annotation may have capital letters.
fn annotation_problem(key: &str) -> Option<String> {
    key_problem(&key.to_ascii_lowercase())
}

fn label_problem(key: &str, value: &str) -> Option<String> {
    if RESERVED_LABELS.contains(&key) {
        return Some(RESERVED.to_owned());
    }
    key_problem(key).or_else(|| {
        (!value.is_empty() && !is_name(value)).then(|| format!("the value must have {NAME_RULE}"))
    })
}

pub(crate) fn is_key(key: &str) -> bool {
    let is_dns_label =
        |part: &str| is_name(part) && !part.contains(|c: char| c == '_' || c.is_ascii_uppercase());
    match key.split_once('/') {
        Some((prefix, name)) => prefix.len() <= 253 && prefix.split('.').all(is_dns_label) && is_name(name),
        None => is_name(key),
    }
}

pub(crate) fn is_name(text: &str) -> bool {
    text.len() <= 63
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.ends_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}
