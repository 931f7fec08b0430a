//! Writes a definition as YAML. The fields of a pod template and of its resources are the same for every role, so each is written once,
//! with an anchor.

use serde_json::Value;

pub(super) fn to_string(definition: &Value) -> Result<String, Box<dyn std::error::Error>> {
    let mut definition = definition.clone();
    let mut shared = Vec::new();
    take_template_fields(&mut definition, &mut shared);
    let mut text = serde_saphyr::to_string(&definition)?;
    for (index, (name, schema)) in shared.iter().enumerate() {
        // JSON is YAML too, and much shorter at this depth.
        text = text.replacen(&placeholder(index), &format!("&template-{name} {schema}"), 1);
        text = text.replace(&placeholder(index), &format!("*template-{name}"));
    }
    Ok(text)
}

fn placeholder(index: usize) -> String {
    format!("SHARED_{index}_SCHEMA")
}

fn take_template_fields(schema: &mut Value, shared: &mut Vec<(String, Value)>) {
    for pointer in ["/template/properties", "/resources/properties"] {
        let Some(Value::Object(fields)) = schema.pointer_mut(pointer) else { continue };
        for (name, field) in fields {
            if shared.iter().all(|(known, _)| known != name) {
                shared.push((name.clone(), field.clone()));
            }
            if let Some(index) = shared.iter().position(|(known, same)| known == name && same == field) {
                *field = placeholder(index).into();
            }
        }
    }
    match schema {
        Value::Object(map) => map.values_mut().for_each(|inner| take_template_fields(inner, shared)),
        Value::Array(list) => list.iter_mut().for_each(|inner| take_template_fields(inner, shared)),
        _ => {}
    }
}
