//! Validates a Schema for the operator and for clusters without Kubernetes. Brokers parse its definition.

use std::collections::BTreeSet;

use tidemill_types::schema::{MAX_NAME_BYTES, MAX_NUMBER, MAX_REFERENCES, MAX_SCHEMA_BYTES, is_valid_name};

use super::Schema;
use crate::topic::Violation;

/// Why this cannot be the name of a subject or a reference.
pub(crate) fn name_problem(name: &str) -> Option<String> {
    (!is_valid_name(name)).then(|| format!("must be 1 to {MAX_NAME_BYTES} bytes without control characters"))
}

/// Everything that is wrong with a Schema.
#[must_use]
pub fn validate(schema: &Schema) -> Vec<Violation> {
    let spec = &schema.spec;
    let mut out = Vec::new();
    out.extend(name_problem(schema.subject()).map(|why| Violation::new("spec.subject", why)));
    if !(1..=MAX_SCHEMA_BYTES).contains(&spec.definition.len()) {
        out.push(Violation::new("spec.definition", format!("must be 1 to {MAX_SCHEMA_BYTES} bytes")));
    }
    if spec.references.len() > MAX_REFERENCES {
        out.push(Violation::new("spec.references", format!("must have at most {MAX_REFERENCES} entries")));
    }
    let mut names = BTreeSet::new();
    for (index, reference) in spec.references.iter().enumerate() {
        let mut check = |field: &str, problem: Option<String>| {
            out.extend(problem.map(|why| Violation::new(&format!("spec.references[{index}]{field}"), why)));
        };
        check(".name", name_problem(&reference.name));
        if !names.insert(&reference.name) {
            check(".name", Some("an earlier reference has the same name".to_owned()));
        }
        match (&reference.schema_ref, &reference.subject, reference.version) {
            (Some(object), None, None) => check(".schemaRef", name_problem(object)),
            (None, Some(subject), Some(1..=MAX_NUMBER)) => check(".subject", name_problem(subject)),
            (None, Some(_), Some(_)) => {
                check(".version", Some(format!("must be between 1 and {MAX_NUMBER}")));
            }
            _ => check("", Some("needs either schemaRef, or subject and version".to_owned())),
        }
    }
    out
}
