//! The values that a setting allows.

/// The values that a setting allows.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    /// `true` or `false`.
    Boolean,
    /// An integer from the first to the second value.
    Number(i64, i64),
    /// An integer from 1 to this value, or -1 for no limit.
    Limit(i64),
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// One or more of these words, separated by commas.
    SetOf(&'static [&'static str]),
    /// Text that a function accepts.
    Text {
        /// The function.
        accepts: fn(&str) -> bool,
        /// What it accepts, for error messages.
        expected: &'static str,
        /// A regular expression with which Kubernetes can check the text, and a short description of it.
        pattern: Option<(&'static str, &'static str)>,
    },
    /// Text that is validated when it is stored.
    Any,
    /// The same for a comma-separated list.
    List,
}

impl Values {
    /// The form in which `value` is stored, or `None` if it is not allowed.
    #[must_use]
    pub fn normalise(self, value: &str) -> Option<String> {
        let number = || value.parse::<i64>().ok();
        match self {
            Self::Boolean => value.parse::<bool>().ok().map(|on| on.to_string()),
            Self::Number(min, max) => number().filter(|n| (min..=max).contains(n)).map(|n| n.to_string()),
            Self::Limit(max) => number().filter(|n| *n == -1 || (1..=max).contains(n)).map(|n| n.to_string()),
            Self::OneOf(words) => words.contains(&value).then(|| value.to_owned()),
            Self::SetOf(words) => {
                let mut given: Vec<&str> = value.split(',').map(str::trim).collect();
                given.sort_unstable();
                let is_set = given.is_sorted_by(|a, b| a < b);
                (is_set && given.iter().all(|word| words.contains(word))).then(|| given.join(","))
            }
            Self::Text { accepts, .. } => accepts(value).then(|| value.to_owned()),
            Self::Any | Self::List => Some(value.to_owned()),
        }
    }

    /// The allowed values in words.
    #[must_use]
    pub fn expected(self) -> String {
        match self {
            Self::Boolean => "true or false".to_owned(),
            Self::Number(min, max) => format!("a number from {min} to {max}"),
            Self::Limit(max) => format!("a number from 1 to {max}, -1 for no limit"),
            Self::OneOf(words) => words.join(", "),
            Self::SetOf(words) => {
                let mut all = words.to_vec();
                all.sort_unstable();
                format!("{}, or {}", words.join(", "), all.join(","))
            }
            Self::Text { expected, .. } => expected.to_owned(),
            Self::Any => "text".to_owned(),
            Self::List => "a comma-separated list".to_owned(),
        }
    }

    /// The words among the values. It is empty for numbers and text.
    #[must_use]
    pub fn words(self) -> &'static [&'static str] {
        match self {
            Self::Boolean => &["true", "false"],
            Self::OneOf(words) | Self::SetOf(words) => words,
            Self::Number(..) | Self::Limit(_) | Self::Text { .. } | Self::Any | Self::List => &[],
        }
    }

    /// Whether -1 stands for no limit.
    #[must_use]
    pub fn allows_unlimited(self) -> bool {
        matches!(self, Self::Limit(_) | Self::Number(-1, _))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_validated_and_normalised() {
        let ascii = Values::Text { accepts: str::is_ascii, expected: "ASCII", pattern: None };
        for (values, given, stored) in [
            (Values::Number(-1, 9), "+07", Some("7")),
            (Values::Number(-1, 9), "10", None),
            (Values::Limit(9), "-1", Some("-1")),
            (Values::Limit(9), "0", None),
            (Values::Boolean, "true", Some("true")),
            (Values::Boolean, "yes", None),
            (Values::OneOf(&["a"]), "b", None),
            (Values::SetOf(&["b", "a"]), "b, a", Some("a,b")),
            (Values::SetOf(&["b", "a"]), "a,a", None),
            (Values::SetOf(&["b", "a"]), "a,", None),
            (ascii, "é", None),
        ] {
            assert_eq!(values.normalise(given).as_deref(), stored, "{given}");
        }
    }
}
