//! Rules for kinds of values that many fields have.

use serde_json::json;

use super::Rules;
use crate::Duration;

pub(super) const DNS_LABEL: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";
/// Whether the string `self` has no control characters.
pub(super) const PRINTABLE: &str = r"!self.matches(r'\p{Cc}')";
/// The key of a label.
pub(super) const LABEL_KEY: &str =
    "^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$";
pub(super) const LABEL_KEY_FORM: &str = "must be at most 63 letters, digits, dashes, underscores and dots, with an optional prefix such as example.com/";
/// The longest time in a topic's settings.
pub(super) const CENTURY: &str = "36600d";
/// The milliseconds of each unit of a duration.
pub(super) const MILLIS: &str = "{'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}";
/// The first positions of a list that is too long to be checked as a whole.
pub(super) const FIRST: &str = "[0,1,2,3,4,5,6,7]";

/// A CEL list of strings.
pub(super) fn list(items: &[&str]) -> String {
    format!("['{}']", items.join("','"))
}

/// Whether the quantity `left` is at most `right`. A malformed one is left to its pattern.
pub(super) fn at_most(left: &str, right: &str) -> String {
    format!(
        "!isQuantity({left}) || !isQuantity({right}) || quantity({left}).compareTo(quantity({right})) <= 0"
    )
}

impl Rules<'_> {
    /// CEL's own durations have no days or weeks, and overflow at 292 years.
    pub(super) fn duration(&mut self, path: &str, min: &str, max: &str) {
        let [low, high] = [min, max].map(|text| Duration::new(text).millis().unwrap_or_default());
        let numbers = "self.findAll('[0-9]+')";
        let parts = format!(
            "{FIRST}.map(i, i < size({numbers}), double({numbers}[i]) * {MILLIS}[self.findAll('[a-z]+')[i]])"
        );
        let rule = format!(
            "!self.matches('^([0-9]{{1,12}}(ms|[smhdw]))+$') || [{parts}.sum()].all(ms, ms >= {low}.0 && ms <= {high}.0)"
        );
        self.rule(path, &rule, &format!("must be a duration from {min} to {max}"));
    }

    /// Every size is below 8Ei.
    pub(super) fn size(&mut self, path: &str, min: &str) {
        let rule = format!(
            "!isQuantity(self) || quantity(self).compareTo(quantity('{min}')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
        );
        self.rule(path, &rule, &format!("must be a size of at least {min}, and below 8Ei"));
    }

    pub(super) fn cidrs(&mut self, path: &str) {
        self.rule(
            &format!("{path}[]"),
            "isCIDR(self.trim())",
            "must be an address range, such as 10.0.0.0/8",
        );
    }

    pub(super) fn object_name(&mut self, path: &str) {
        self.pattern(path, crate::validation::OBJECT_NAME);
    }

    /// The limits of the data plane are in bytes, and `maxLength` counts characters.
    pub(super) fn max_bytes(&mut self, path: &str, max: usize) {
        self.rule(path, &format!("size(bytes(self)) <= {max}"), &format!("must have at most {max} bytes"));
    }

    pub(super) fn printable(&mut self, path: &str, max: usize) {
        let message = format!("must have at most {max} bytes, and no control characters");
        self.rule(path, &format!("size(bytes(self)) <= {max} && {PRINTABLE}"), &message);
    }

    pub(super) fn not_dots(&mut self, path: &str) {
        self.rule(path, "!(self in ['.','..'])", "must not be '.' or '..'");
    }

    pub(super) fn label_value(&mut self, path: &str) {
        self.set(path, "maxLength", json!(63));
        let rule = "self.matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$')";
        let message =
            "must consist of letters, digits, '-', '_' and '.', and start and end with a letter or digit";
        self.rule(path, rule, message);
    }

    pub(super) fn labels(&mut self, path: &str) {
        self.each_key(path, &format!("k.matches('{LABEL_KEY}')"), &format!("a key {LABEL_KEY_FORM}"));
        self.label_value(&format!("{path}{{}}"));
    }

    pub(super) fn annotations(&mut self, path: &str) {
        self.each_key(path, &format!("k.matches('(?i){LABEL_KEY}')"), &format!("a key {LABEL_KEY_FORM}"));
    }

    /// An object with `labels` and `annotations`.
    pub(super) fn metadata(&mut self, path: &str) {
        self.labels(&format!("{path}.labels"));
        self.annotations(&format!("{path}.annotations"));
    }

    /// `spec.commonMetadata`, which cannot have the operator's own keys.
    pub(super) fn common_metadata(&mut self) {
        let path = "spec.commonMetadata";
        self.metadata(path);
        let is_own = "k.startsWith('tidemill.dev/')";
        let is_selected = "k.matches('^app[.]kubernetes[.]io/(name|instance|managed-by|component)$')";
        let message = "this key is managed by the operator and cannot be set";
        self.each_key(&format!("{path}.labels"), &format!("!{is_own} && !{is_selected}"), message);
        self.each_key(&format!("{path}.annotations"), &format!("!{is_own}"), message);
    }

    pub(super) fn quotas(&mut self, path: &str) {
        self.size(&format!("{path}.bytesInPerSecond"), "1");
        self.size(&format!("{path}.bytesOutPerSecond"), "1");
    }

    pub(super) fn bindings(&mut self) {
        let has_headers = "!has(self.match) || has(self.headers) && size(self.headers) > 0";
        self.rule("spec.bindings[]", has_headers, "match requires headers");
        self.not_dots("spec.bindings[].exchange");
        self.max_bytes("spec.bindings[].key", 255);
        self.rule(
            "spec.bindings[].headers",
            "self.all(k, size(k) <= 255)",
            "a name must have at most 255 bytes",
        );
    }
}

/// A pattern for the text of a grant.
pub(super) fn grant_pattern() -> String {
    let several = |words: &str| format!("({words})(,({words}))*");
    let named = several("describe|read|write|manage|all|create|delete|alter|configure|inspect|full");
    let operations = "describe|write|create|alter|configure|inspect|replicate|full";
    let forms = [
        format!(r"(deny:)?{named}:(topic|group|queue|exchange|subject|transaction):([^*\p{{Cc}}]+[*]?|[*])"),
        format!("{}:cluster(:[*])?", several("describe|manage|all")),
        format!("({}|deny:{}):cluster:self", several(operations), several(&format!("{operations}|all"))),
    ];
    format!("^({})$", forms.join("|"))
}

#[cfg(test)]
mod tests {
    use tidemill_types::user::{Grant, Permission, ResourceKind};

    use super::*;

    #[test]
    fn the_pattern_of_grants_agrees_with_their_parser() {
        let pattern = regex::Regex::new(&grant_pattern()).unwrap();
        let others = ["all", "read,write", "describe,all", "alter,full", "read,", "Read", "deny", ""];
        let permissions = Permission::ALL.map(Permission::as_str).into_iter().chain(others);
        for permission in permissions {
            for kind in ResourceKind::ALL.map(ResourceKind::as_str).into_iter().chain(["queue", "topics"]) {
                for name in ["", ":", ":*", ":self", ":a", ":a*", ":*a", ":a:b", ":a\n"] {
                    for effect in ["", "deny:"] {
                        let text = format!("{effect}{permission}:{kind}{name}");
                        assert_eq!(pattern.is_match(&text), Grant::parse(&text).is_ok(), "{text:?}");
                    }
                }
            }
        }
    }
}
