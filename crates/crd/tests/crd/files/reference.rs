//! Renders docs/reference/crds.md from the schemas.

use serde_json::Value;
use tidemill_crd::generate::Definition;

const INTRODUCTION: &str = "\
# Custom resource reference

This page is generated from `crates/crd` by `cargo run -p tidemill-crd --example generate`.

All kinds are namespaced and have `apiVersion: tidemill.dev/v1alpha1`. `kubectl explain` shows the same descriptions.
Despite that version, later releases [keep your manifests working](../ops/upgrade.md#what-stays-compatible).
Durations use the units `ms`, `s`, `m`, `h`, `d` and `w`, such as `1h30m`. Sizes are Kubernetes quantities written as strings, such as `10Gi`.
A field marked as required must be set whenever its parent is.
The API server enforces the validation rules, also in a dry run. An object that already breaks one can be changed and deleted, as long as the
fields that the rule reads stay as they are. The rules about duplicates and members of very long lists check only their first entries,
and those about `spec.config` compute only values with a single unit. The operator checks the rest.
[Conditions and Events](../ops/kubernetes/conditions.md) explains the status reasons.
";

const POD_PARTS: [&str; 5] = ["affinity", "env", "sidecars", "volumeMounts", "volumes"];

/// The whole page.
pub(super) fn page(definitions: &[Definition]) -> String {
    let mut page = INTRODUCTION.to_owned();
    for definition in definitions {
        let names = &definition.object["spec"]["names"];
        let schema = &definition.object["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let (kind, short_name) = (text(&names["kind"]), text(&names["shortNames"][0]));
        page += &format!("\n## {kind}\n\n{} Short name: `{short_name}`.\n", text(&schema["description"]));
        let mut fields = Vec::new();
        collect_fields(schema, "", &mut fields);

        page += &format!(
            "\n### {kind} spec\n\n| Field | Type | Default | Description |\n| --- | --- | --- | --- |\n"
        );
        for field in fields.iter().filter(|field| field.path.starts_with("spec.")) {
            let (path, type_name) = (&field.path, type_name(field.schema) + &bounds(field.schema));
            page += &format!("| `{path}` | {type_name} | {} | {} |\n", field.default(), field.description());
        }

        page += &format!("\n### {kind} validation rules\n\n| Field | Rule |\n| --- | --- |\n");
        let nested = fields.iter().map(|field| (field.path.as_str(), field.schema));
        for (path, schema) in [("metadata.name", schema)].into_iter().chain(nested) {
            page += &rules(path, schema);
            page += &rules(&format!("{path}[]"), &schema["items"]);
            page += &rules(&format!("{path}[]"), &schema["additionalProperties"]);
        }

        page += &format!("\n### {kind} status\n\n| Field | Type | Description |\n| --- | --- | --- |\n");
        for field in fields.iter().filter(|field| field.path.starts_with("status.")) {
            page +=
                &format!("| `{}` | {} | {} |\n", field.path, type_name(field.schema), field.description());
        }
    }
    page
}

/// The rows of the rules on one value. A rule can name the field within it that it is about.
fn rules(path: &str, schema: &Value) -> String {
    let row = |rule: &Value| {
        let field = match (path, rule["fieldPath"].as_str()) {
            ("metadata.name", Some(field)) => field.trim_start_matches('.').to_owned(),
            (_, field) => format!("{path}{}", field.unwrap_or_default()),
        };
        format!("| `{field}` | {} |\n", text(&rule["message"]))
    };
    schema["x-kubernetes-validations"].as_array().into_iter().flatten().map(row).collect()
}

struct Field<'a> {
    path: String,
    schema: &'a Value,
    required: bool,
}

impl Field<'_> {
    fn default(&self) -> String {
        match &self.schema["default"] {
            _ if self.required => "required".to_owned(),
            // The default of an object consists of the defaults of its fields.
            Value::Null | Value::Object(_) => String::new(),
            Value::String(value) => format!("`{value}`"),
            value => format!("`{value}`"),
        }
    }

    fn description(&self) -> String {
        let description = text(&self.schema["description"]);
        assert!(!description.is_empty(), "{} has no description", self.path);
        description
    }
}

/// Lists the properties of `schema`, each followed by its own.
fn collect_fields<'a>(schema: &'a Value, prefix: &str, fields: &mut Vec<Field<'a>>) {
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{prefix}{name}");
        let required = schema["required"].as_array().is_some_and(|all| all.iter().any(|key| key == name));
        fields.push(Field { path: path.clone(), schema: property, required });
        // Kubernetes documents the fields of these.
        if prefix.ends_with(".template.") && POD_PARTS.contains(&name.as_str()) {
            continue;
        }
        match property.get("items") {
            Some(item) => collect_fields(item, &format!("{path}[]."), fields),
            None => collect_fields(property, &format!("{path}."), fields),
        }
    }
}

fn type_name(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        return values.iter().map(|value| format!("`{}`", text(value))).collect::<Vec<_>>().join(", ");
    }
    match (schema.get("items"), schema.get("additionalProperties")) {
        (Some(item), _) => format!("list of {}", type_name(item)),
        (None, Some(value)) => format!("map of {}", type_name(value)),
        (None, None) => text(&schema["type"]),
    }
}

fn bounds(schema: &Value) -> String {
    let limits = [
        ("minimum", "maximum", ""),
        ("minLength", "maxLength", " characters"),
        ("minItems", "maxItems", " items"),
        ("minProperties", "maxProperties", " entries"),
    ];
    let range = |(min, max, unit)| {
        let max = schema.get(max)?.as_f64()?;
        Some(match schema.get(min) {
            Some(min) => format!(" ({min} to {max}{unit})"),
            None => format!(" (up to {max}{unit})"),
        })
    };
    limits.into_iter().find_map(range).unwrap_or_default()
}

/// A JSON string as the content of a table cell.
fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().replace('\n', " ").replace('|', "\\|")
}
