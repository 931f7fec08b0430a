//! Substitutes variables such as `${RETENTION:=7d}`, as Flux does after a build.

use std::{collections::BTreeMap, path::PathBuf};

use clap::Args;
use serde_json::Value;
use tidemill_cli_admin::manifest::{documents, read};
use tidemill_cli_common::error::CliError;

use super::tree::{Document, strings};

/// Bytes of a string after its substitutions. An API server stores no larger object.
const MAX_BYTES: usize = 2 << 20;
/// Defaults within defaults.
const MAX_DEPTH: usize = 8;

pub(super) type Variables = BTreeMap<String, String>;

/// The flags that give values to variables.
#[derive(Debug, Args)]
pub(super) struct VariableArgs {
    /// Value of a Flux variable that the manifests do not set. Can be repeated. [default: none]
    #[arg(long = "var", value_name = "NAME=VALUE", value_parser = assignment)]
    values: Vec<(String, String)>,
    /// File with values of Flux variables: NAME=VALUE lines, a YAML map or a ConfigMap. Can be repeated. [default: none]
    #[arg(long, value_name = "FILE")]
    var_file: Vec<PathBuf>,
    /// Replaces --var-file for the base, so that a change of the values is planned too. [default: that of --var-file]
    #[arg(long, value_name = "FILE")]
    base_var_file: Vec<PathBuf>,
}

impl VariableArgs {
    /// The variables of the new manifests, and those of the base.
    pub(super) fn read(&self) -> Result<(Variables, Variables), CliError> {
        let new = self.with_files(&self.var_file)?;
        let base =
            if self.base_var_file.is_empty() { new.clone() } else { self.with_files(&self.base_var_file)? };
        Ok((new, base))
    }

    fn with_files(&self, files: &[PathBuf]) -> Result<Variables, CliError> {
        let mut variables = Variables::new();
        for file in files {
            let (name, text) = read::content(file)?;
            variables.extend(of_file(&name, &text)?);
        }
        variables.extend(self.values.iter().cloned());
        Ok(variables)
    }
}

fn of_file(name: &str, text: &str) -> Result<Variables, CliError> {
    let mut variables = Variables::new();
    let lines = text
        .lines()
        .map(str::trim)
        .enumerate()
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    if lines.clone().next().is_none_or(|(_, line)| assignment(line).is_ok()) {
        for (index, line) in lines {
            let (key, value) =
                assignment(line).map_err(|why| CliError::usage(format!("{name} line {}", index + 1), why))?;
            variables.insert(key, value);
        }
        return Ok(variables);
    }
    for (at, found) in documents::split(name, text) {
        let map = found
            .ok()
            .map(|mut value| if value["kind"] == "ConfigMap" { value["data"].take() } else { value });
        let is_flat = |map: &Value| {
            map.as_object()
                .is_some_and(|map| map.values().all(|value| !value.is_object() && !value.is_array()))
        };
        let expected =
            || CliError::usage(at, "expected NAME=VALUE lines, a map of names to values, or a ConfigMap");
        variables.extend(of_map(&map.filter(is_flat).ok_or_else(expected)?));
    }
    Ok(variables)
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Parses `NAME=VALUE`. The value may be in quotes.
pub(super) fn assignment(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty() && name.chars().all(is_name_char));
    let (name, value) = pair.ok_or("expected NAME=VALUE, with letters, digits and '_' in the name")?;
    let unquoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    Ok((name.to_owned(), unquoted.unwrap_or(value).to_owned()))
}

/// The entries of a ConfigMap's `data`, or of `postBuild.substitute`. Flux removes their line breaks.
pub(super) fn of_map(map: &Value) -> Variables {
    let text = |value: &Value| match value {
        Value::Null => String::new(),
        Value::String(text) => text.replace('\n', ""),
        other => other.to_string(),
    };
    map.as_object().into_iter().flatten().map(|(name, value)| (name.clone(), text(value))).collect()
}

/// The values that apply to some objects.
pub(super) struct Substitution<'a> {
    pub(super) variables: &'a Variables,
    /// Whether a variable without a value is known to be unset, so that its default applies.
    pub(super) is_complete: bool,
}

impl Substitution<'_> {
    /// Substitutes what it can, and returns whether the object has variables.
    pub(super) fn apply(&self, document: &mut Document) -> bool {
        let has_variable = |text: &mut Value| text.as_str().is_some_and(|text| text.contains("${"));
        if !strings(&mut document.value).into_iter().any(has_variable)
            || document.sets("substitute", "disabled")
        {
            return false;
        }
        let Some(fields) = document.value.as_object_mut() else { return false };
        for (field, inner) in fields {
            for (key, value) in inner.as_object_mut().into_iter().flatten() {
                // These may have such text for other reasons, and are compared as they are.
                let is_free_text = matches!(
                    (field.as_str(), key.as_str()),
                    ("metadata", "annotations") | ("spec", "definition")
                );
                for text in strings(value) {
                    if let Err(expression) = self.value(text)
                        && !is_free_text
                    {
                        document.unresolved = Some(expression);
                    }
                }
            }
        }
        true
    }

    /// The error is the expression that cannot be evaluated.
    fn value(&self, value: &mut Value) -> Result<(), String> {
        let Some(text) = value.as_str().filter(|text| text.contains("${")) else { return Ok(()) };
        let result = self.text(text, 0)?;
        // Flux substitutes in YAML without needless quotes, so the result can have another type.
        let parsed = is_written_plainly(text).then(|| serde_saphyr::from_str::<Value>(&result).ok());
        *value = parsed.flatten().unwrap_or_else(|| result.into());
        Ok(())
    }

    fn text(&self, text: &str, depth: usize) -> Result<String, String> {
        let (mut result, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once("${") {
            result += before;
            rest = after;
            if before.ends_with('$') {
                result.push('{');
                continue;
            }
            let end = closing_brace(after).ok_or_else(|| text.to_owned())?;
            let expression = &after[..end];
            let value =
                self.expression(expression, depth).filter(|value| result.len() + value.len() <= MAX_BYTES);
            result += &value.ok_or_else(|| format!("${{{expression}}}"))?;
            rest = &after[end + 1..];
        }
        Ok(result + rest)
    }

    fn expression(&self, expression: &str, depth: usize) -> Option<String> {
        let (name, function) =
            expression.split_at(expression.find(|c| !is_name_char(c)).unwrap_or(expression.len()));
        let value = self.variables.get(name);
        if let Some(default) =
            [":=", ":-", "="].into_iter().find_map(|operator| function.strip_prefix(operator))
        {
            return match value {
                Some(value) if !value.is_empty() => Some(value.clone()),
                None if !self.is_complete => None,
                _ if depth < MAX_DEPTH => self.text(default, depth + 1).ok(),
                _ => None,
            };
        }
        let value = value?;
        if let Some(range) = function.strip_prefix(':') {
            let (start, length) =
                range.split_once(':').map_or((range, None), |(start, length)| (start, Some(length)));
            let length = length.map_or(Ok(usize::MAX), str::parse).ok()?;
            return Some(value.chars().skip(start.parse().ok()?).take(length).collect());
        }
        if let Some((from, to)) = function.strip_prefix('/').and_then(|rest| rest.split_once('/')) {
            return (!from.is_empty() && !from.starts_with(['#', '%'])).then(|| value.replacen(from, to, 1));
        }
        match function {
            "" => Some(value.clone()),
            "^^" => Some(value.to_uppercase()),
            ",," => Some(value.to_lowercase()),
            _ => None,
        }
    }
}

fn is_written_plainly(text: &str) -> bool {
    text.starts_with(|c: char| c == '$' || c.is_ascii_digit())
        && !["\n", ": ", " #"].iter().any(|part| text.contains(part))
}

/// The position of the brace that closes the expression at the start of `text`.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1_usize;
    text.find(|c: char| {
        open = open + usize::from(c == '{') - usize::from(c == '}');
        open == 0
    })
}
