//! How values look in tables and descriptions.

use tidemill_types::text::escape;

/// The text, unless it is empty, which is how the API leaves it out.
pub(crate) fn present(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// The offset or count, unless it is negative, which is how the API reports an unknown one.
pub(crate) fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

/// The cell of a value that may be absent.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// One line for each label, with its value escaped.
pub(crate) fn fields(lines: &[(&str, String)]) -> String {
    lines.iter().map(|(label, value)| format!("{label}: {}\n", escape(value))).collect()
}
