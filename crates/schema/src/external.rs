//! Lists the names for which a definition needs references, without resolving them.

use std::collections::BTreeSet;

use serde_json::Value;
use url::Url;

use crate::json::document::Documents;
use crate::{Format, SchemaError, protobuf, schema};

/// The size of all full names and URLs. Each short name gets a copy of its namespace or base.
const MAX_EXPANDED_BYTES: usize = 4 << 20;

/// The names that a definition uses but does not define, each once.
///
/// These are Protobuf imports that are not built in, full names of Avro types, or `$ref`s without their fragments.
///
/// # Errors
///
/// If the definition cannot be read or exceeds a limit. Only [`Schema::parse`](crate::Schema::parse) finds all errors.
pub fn external_names(format: Format, definition: &str) -> Result<Vec<String>, SchemaError> {
    let definition = schema::clean(definition)?;
    let mut names = Names::default();
    match format {
        Format::Avro => names.avro(&Documents::default().read(&definition)?, "")?,
        Format::Json => {
            let document = Documents::default().read(&definition)?;
            let is_draft_4 = document["$schema"].as_str().is_some_and(|url| url.contains("draft-04"));
            names.json(&document, "schema://registry/", if is_draft_4 { "id" } else { "$id" })?;
        }
        Format::Protobuf => {
            names.used =
                protobuf::imports(&definition)?.into_iter().map(|name| (name.clone(), name)).collect();
        }
    }
    let Names { mut defined, used, .. } = names;
    Ok(used.into_iter().filter_map(|(full, name)| defined.insert(full).then_some(name)).collect())
}

#[derive(Default)]
struct Names {
    defined: BTreeSet<String>,
    /// Each full name or URL, with the name that a reference to it must have.
    used: Vec<(String, String)>,
    expanded_bytes: usize,
}

impl Names {
    fn json(&mut self, value: &Value, base: &str, id_key: &str) -> Result<(), SchemaError> {
        if let Value::Array(items) = value {
            return items.iter().try_for_each(|item| self.json(item, base, id_key));
        }
        let document = |key: &str| value[key].as_str()?.split('#').next().filter(|name| !name.is_empty());
        let id = document(id_key).map(|id| self.join(base, id)).transpose()?;
        self.defined.extend(id.clone());
        let base = id.as_deref().unwrap_or(base);
        for name in ["$ref", "$dynamicRef"].into_iter().filter_map(document) {
            let url = self.join(base, name)?;
            self.used.push((url, name.to_owned()));
        }
        for (keyword, member) in value.as_object().into_iter().flatten() {
            match (keyword.as_str(), member) {
                ("const" | "default" | "enum" | "example" | "examples", _) => {}
                (
                    "$defs" | "definitions" | "dependencies" | "dependentSchemas" | "patternProperties"
                    | "properties",
                    Value::Object(named),
                ) => named.values().try_for_each(|schema| self.json(schema, base, id_key))?,
                _ => self.json(member, base, id_key)?,
            }
        }
        Ok(())
    }

    fn join(&mut self, base: &str, name: &str) -> Result<String, SchemaError> {
        self.count(base.len() + name.len())?;
        Ok(Url::parse(base).and_then(|base| base.join(name)).map_or_else(|_| name.to_owned(), String::from))
    }

    fn avro(&mut self, value: &Value, namespace: &str) -> Result<(), SchemaError> {
        if let Value::Array(branches) = value {
            return branches.iter().try_for_each(|branch| self.avro(branch, namespace));
        }
        match value.as_str().or(value["type"].as_str()) {
            None | Some("null" | "boolean" | "int" | "long" | "float" | "double" | "bytes" | "string") => {}
            Some("array") => self.avro(&value["items"], namespace)?,
            Some("map") => self.avro(&value["values"], namespace)?,
            Some(kind @ ("record" | "error" | "enum" | "fixed")) => {
                let namespace = value["namespace"].as_str().unwrap_or(namespace);
                let full = self.qualify(value["name"].as_str().unwrap_or_default(), namespace)?;
                self.defined.insert(full.clone());
                let namespace = full.rsplit_once('.').map_or("", |(namespace, _)| namespace);
                let fields = value["fields"].as_array().filter(|_| matches!(kind, "record" | "error"));
                for field in fields.into_iter().flatten() {
                    self.avro(&field["type"], namespace)?;
                }
            }
            Some(name) if self.defined.contains(name) => {}
            Some(name) => {
                let full = self.qualify(name, namespace)?;
                self.used.push((full.clone(), full));
            }
        }
        Ok(())
    }

    fn qualify(&mut self, name: &str, namespace: &str) -> Result<String, SchemaError> {
        let full = match name.rsplit_once('.') {
            Some(("", short)) => short.to_owned(),
            None if !namespace.is_empty() => format!("{namespace}.{name}"),
            _ => name.to_owned(),
        };
        self.count(full.len()).map(|()| full)
    }

    fn count(&mut self, bytes: usize) -> Result<(), SchemaError> {
        self.expanded_bytes += bytes;
        if self.expanded_bytes > MAX_EXPANDED_BYTES {
            return Err(SchemaError::limit(format!(
                "the full names have more than {MAX_EXPANDED_BYTES} bytes in total"
            )));
        }
        Ok(())
    }
}
