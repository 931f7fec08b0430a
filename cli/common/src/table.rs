//! Output in the form that `-o` asks for.

use std::{
    borrow::Cow,
    sync::atomic::{AtomicBool, Ordering},
};

use clap::{Args, ValueEnum};
use serde_json::Value;
use tidemill_types::text::escape;

use crate::{error::CliError, output};

static HEADERS_HIDDEN: AtomicBool = AtomicBool::new(false);

/// From now on, tables have no header line.
pub fn hide_headers() {
    HEADERS_HIDDEN.store(true, Ordering::Relaxed);
}

/// The column names, the further ones of `-o wide`, and the rows.
pub type Listing = (&'static [&'static str], &'static [&'static str], Vec<Row>);

/// Rows of a listing: the name, the columns of a table, more columns of `wide`, and the whole as JSON.
pub struct Row {
    /// What `-o name` prints.
    pub name: String,
    /// The cells of `-o table`.
    pub columns: Vec<String>,
    /// The additional cells of `-o wide`.
    pub wide: Vec<String>,
    /// What `-o json` and `-o yaml` print.
    pub json: Value,
}

/// Prints rows; `heads` and `wide_heads` name the columns.
pub fn print(form: Output, heads: &[&str], wide_heads: &[&str], rows: Vec<Row>) -> Result<(), CliError> {
    match form {
        Output::Name => {
            output::print(&rows.iter().map(|r| format!("{}\n", escape(&r.name))).collect::<String>())
        }
        Output::Json => json(&Value::Array(rows.into_iter().map(|r| r.json).collect())),
        Output::Yaml => yaml(&Value::Array(rows.into_iter().map(|r| r.json).collect())),
        Output::Table => output::print(&columns(heads, rows.into_iter().map(|r| r.columns).collect())),
        Output::Wide => {
            let heads: Vec<&str> = heads.iter().chain(wide_heads).copied().collect();
            let rows = rows.into_iter().map(|r| r.columns.into_iter().chain(r.wide).collect()).collect();
            output::print(&columns(&heads, rows))
        }
    }
}

/// Prints one object: `text` for people, the value for programs.
pub fn object(form: Output, name: &str, text: &str, value: &Value) -> Result<(), CliError> {
    match form {
        Output::Name => output::print(&format!("{}\n", escape(name))),
        Output::Json => json(value),
        Output::Yaml => yaml(value),
        Output::Table | Output::Wide => output::print(text),
    }
}

/// A document for programs, with a line end.
pub fn json_text(value: &Value) -> Result<String, CliError> {
    let text = serde_json::to_string_pretty(value).map_err(|e| CliError::internal("output", e))?;
    let mut safe = String::with_capacity(text.len() + 1);
    // JSON requires escapes only for the first 32 control characters, but terminals act on others too.
    for c in text.chars().chain(['\n']) {
        if c > '~' && matches!(escape(c.encode_utf8(&mut [0; 4])), Cow::Owned(_)) {
            safe.extend(format!("\\u{:04x}", u32::from(c)).chars());
        } else {
            safe.push(c);
        }
    }
    Ok(safe)
}

fn json(value: &Value) -> Result<(), CliError> {
    output::write(json_text(value)?.as_bytes())
}

fn yaml(value: &Value) -> Result<(), CliError> {
    output::write(serde_saphyr::to_string(value).map_err(|e| CliError::internal("output", e))?.as_bytes())
}

/// A longer cell is printed whole, but does not widen the other rows.
const MAX_PADDED: usize = 1_000;

/// Left-aligned columns, two spaces apart, with control characters escaped.
pub fn columns(heads: &[&str], rows: Vec<Vec<String>>) -> String {
    let mut all: Vec<Vec<String>> = vec![heads.iter().map(|h| (*h).to_owned()).collect()];
    all.extend(rows.into_iter().map(|row| row.iter().map(|cell| escape(cell).into_owned()).collect()));
    let width = |i: usize| all.iter().filter_map(|r| r.get(i)).map(|c| c.chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..heads.len()).map(|i| width(i).min(MAX_PADDED)).collect();
    let mut out = String::new();
    for row in all.iter().skip(usize::from(HEADERS_HIDDEN.load(Ordering::Relaxed))) {
        let mut line = String::new();
        for (cell, w) in row.iter().zip(&widths) {
            line.push_str(&format!("{cell:<w$}  "));
        }
        out.push_str(line.trim_end());
        out.push('\n');
    }
    out
}

/// The flags of a command that has only `-o`.
#[derive(Clone, Copy, Debug, Args)]
pub struct OutputArgs {
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub output: Output,
}

/// `-o`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// A table.
    Table,
    /// A table with more columns.
    Wide,
    /// One JSON document.
    Json,
    /// YAML.
    Yaml,
    /// Names only.
    Name,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_nothing_that_a_terminal_acts_on() {
        let value = Value::from("é\x1b\u{9b}\u{202e}");
        let text = json_text(&value).unwrap();
        assert_eq!(text, "\"é\\u001b\\u009b\\u202e\"\n");
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), value);
    }

    #[test]
    fn a_cell_stays_on_its_line() {
        let text = columns(&["CLIENT", "N"], vec![vec!["\x1b[2J\nx".into(), "1".into()]]);
        assert_eq!(text, "CLIENT        N\n\\u{1b}[2J\\nx  1\n");
    }

    #[test]
    fn columns_line_up() {
        let text =
            columns(&["NAME", "N"], vec![vec!["a".into(), "1".into()], vec!["longer".into(), "22".into()]]);
        assert_eq!(text, "NAME    N\na       1\nlonger  22\n");
    }
}
