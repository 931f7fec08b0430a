//! Resolves the references of a Schema from the other Schemas of its namespace.

use std::{collections::BTreeSet, sync::Arc};

use tidemill_proto::v1;

use crate::{Outcome, Schema, Verdict, find, is_true, schema::reference_cycle};

/// Finds a Schema of the namespace by its name.
pub type FindSchema<'a> = &'a dyn Fn(&str) -> Option<Arc<Schema>>;

/// The versions that a Schema refers to.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ResolvedReferences {
    /// One for each entry of `spec.references`.
    pub references: Vec<v1::SchemaReference>,
    /// The objects that its `schemaRef`s name. Each must be [confirmed](confirm_reference).
    pub targets: Vec<Arc<Schema>>,
    /// Set while a direct or indirect target has a change that is not applied. A subject that matches its spec stays Ready. Any other
    /// gets this verdict, because a version that mixes old and new definitions could never be taken back.
    pub pending: Option<Verdict>,
}

fn name_of(schema: &Schema) -> &str {
    schema.metadata.name.as_deref().unwrap_or_default()
}

fn waiting(name: &str, why: &str) -> Verdict {
    Verdict::new(Outcome::Working, "WaitingForReference", format!("the referenced Schema {name} {why}"))
}

/// Why the version in the status of `target` is about to change, or does not match its spec.
fn unsettled(target: &Schema, find_schema: FindSchema<'_>) -> Option<Verdict> {
    let name = name_of(target);
    let status = target.status.as_ref().filter(|s| s.observed_generation == target.metadata.generation);
    let Some(status) = status else { return Some(waiting(name, "is not Ready")) };
    if let Some(stalled) = find(&status.conditions, "Stalled") {
        let why = format!("the referenced Schema {name} is Stalled with the reason {}", stalled.reason);
        return Some(Verdict::new(Outcome::Rejected, "ReferenceStalled", why));
    }
    let follows = target.spec.references.iter().all(|reference| {
        let used = status.references.iter().find(|used| used.name == reference.name).map(|used| used.version);
        reference.schema_ref.as_deref().is_none_or(|name| find_schema(name).and_then(|s| s.version()) == used)
    });
    let is_settled = is_true(&status.conditions, "Ready") && (follows || target.spec.paused);
    (!is_settled).then(|| waiting(name, "is not Ready"))
}

fn first_unsettled(targets: &[Arc<Schema>], find_schema: FindSchema<'_>) -> Option<Verdict> {
    let (mut open, mut seen) = (targets.to_vec(), BTreeSet::new());
    while let Some(target) = open.pop() {
        if let Some(verdict) = unsettled(&target, find_schema) {
            return Some(verdict);
        }
        open.extend(
            target.schema_refs().filter(|name| seen.insert((*name).to_owned())).filter_map(find_schema),
        );
    }
    None
}

/// Resolves the references of a valid Schema.
///
/// # Errors
/// They form a cycle, or a target has no version in this Cluster.
pub fn resolve_references(
    schema: &Schema,
    find_schema: FindSchema<'_>,
) -> Result<ResolvedReferences, Verdict> {
    let refs_of = |name: &str| {
        find_schema(name).map(|found| found.schema_refs().map(str::to_owned).collect()).unwrap_or_default()
    };
    if let Some(cycle) = reference_cycle(name_of(schema), &refs_of) {
        let why = format!("spec.references: the Schemas form a cycle: {}", cycle.join(" -> "));
        return Err(Verdict::new(Outcome::Rejected, "InvalidSpec", why));
    }
    let mut resolved = ResolvedReferences::default();
    for (index, reference) in schema.spec.references.iter().enumerate() {
        let mut entry = v1::SchemaReference {
            name: reference.name.clone(),
            subject: reference.subject.clone().unwrap_or_default(),
            version: reference.version.unwrap_or_default(),
        };
        if let Some(name) = &reference.schema_ref {
            let target = find_schema(name).ok_or_else(|| waiting(name, "does not exist"))?;
            if target.cluster() != schema.cluster() {
                let why =
                    format!("spec.references[{index}].schemaRef: Schema {name} belongs to another Cluster");
                return Err(Verdict::new(Outcome::Rejected, "InvalidSpec", why));
            }
            if target.metadata.deletion_timestamp.is_some() {
                return Err(waiting(name, "is being deleted"));
            }
            let Some(version) = target.version() else {
                return Err(unsettled(&target, find_schema).unwrap_or_else(|| waiting(name, "is not Ready")));
            };
            (entry.subject, entry.version) = (target.subject().to_owned(), version);
            resolved.targets.push(target);
        }
        resolved.references.push(entry);
    }
    resolved.pending = first_unsettled(&resolved.targets, find_schema);
    Ok(resolved)
}

/// Checks the status of a target against its subject. In a restored or recreated Cluster, its version can be another schema.
///
/// # Errors
/// The status is out of date.
pub fn confirm_reference(target: &Schema, stored: &v1::Subject) -> Result<(), Verdict> {
    let is_own = stored.claim.as_ref().map(|claim| &claim.uid) == target.metadata.uid.as_ref();
    if is_own && target.version() == Some(stored.current_version) {
        return Ok(());
    }
    Err(waiting(name_of(target), "does not match its subject yet"))
}
