//! The effects of a change on subjects. Definitions are parsed and compared with the brokers' own code.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidemill_cli_admin::{
    manifest::{read::Manifest, schemas::objects::ordered},
    schema::set::{Set, Target},
};
use tidemill_cli_common::error::CliError;
use tidemill_crd::{
    Schema, digest,
    plan::schema_blocked,
    schema::{SchemaCompatibility, SchemaDeletionPolicy},
};

use super::{
    clusters::Clusters,
    finding::{Effect, Findings, ObjectId, Origin},
    objects::{Change, Item},
    steps::{self, Step},
};

/// The definitions of one side.
#[derive(Default)]
struct Definitions {
    set: Set,
    /// The position of each object in the set.
    positions: BTreeMap<ObjectId, usize>,
    /// For each entry, a digest that changes with its definition and with those that it refers to.
    digests: Vec<String>,
}

impl Definitions {
    /// Fails if the references form a cycle.
    fn of(items: &BTreeMap<ObjectId, Item<Schema>>) -> Result<Self, CliError> {
        let manifest = |item: &Item<Schema>| {
            let Origin { id, at } = item.origin.clone();
            Manifest::of_schema(at, id.namespace, id.name, item.object.clone())
        };
        let manifests: Vec<Manifest> = items.values().map(manifest).collect();
        let (set, declared) = ordered(&manifests)?;
        let mut positions = BTreeMap::new();
        let mut digests: Vec<String> = Vec::new();
        for (entry, (manifest, schema)) in set.entries.iter().zip(declared) {
            let reference = |(name, target): &(String, Target)| match target {
                Target::Entry(index) => json!([name, digests.get(*index)]),
                Target::Version { subject, version } => json!([name, subject, version]),
                Target::Object { name: object, .. } => json!([name, null, object]),
            };
            let references: Vec<Value> = entry.references.iter().map(reference).collect();
            positions.insert(ObjectId::new("Schema", &manifest.namespace, &manifest.name), digests.len());
            digests.push(digest::short(&json!([schema.spec.type_, entry.definition, references])));
        }
        Ok(Self { set, positions, digests })
    }

    fn digest(&self, item: &Item<Schema>) -> Option<&String> {
        self.digests.get(*self.positions.get(&item.origin.id)?)
    }

    /// `None` if the side has a cycle.
    fn parse(&self, item: &Item<Schema>) -> Option<Result<tidemill_schema::Schema, CliError>> {
        Some(self.set.parse(self.set.entries.get(*self.positions.get(&item.origin.id)?)?))
    }
}

pub(super) fn plan(change: &Change<Schema>, clusters: &Clusters, findings: &mut Findings) {
    // The Schemas of a base with a cycle are each reported as not checked.
    let before = Definitions::of(&change.old).unwrap_or_default();
    let after = Definitions::of(&change.new).unwrap_or_else(|cycle| {
        findings.add_for_file(&cycle.what, Effect::Rejected, format!("InvalidSpec: {}", cycle.why));
        Definitions::default()
    });
    for step in steps::of(change, "subject", clusters, findings) {
        match step {
            Step::Apply { old, new } => {
                match schema_blocked(&new.object, &clusters.gate(new, &new.object.needs())) {
                    Some(verdict) => {
                        findings.add_if_blocked(&new.origin, &verdict);
                    }
                    None => apply(old, new, &before, &after, findings),
                }
            }
            Step::Remove(old) => remove(old, findings),
        }
    }
}

fn apply(
    old: Option<&Item<Schema>>,
    new: &Item<Schema>,
    before: &Definitions,
    after: &Definitions,
    findings: &mut Findings,
) {
    let is_changed = old.is_none_or(|old| before.digest(old) != after.digest(new));
    let definition = match after.parse(new) {
        Some(Ok(definition)) => definition,
        Some(Err(CliError { why, help, .. })) => {
            // Only the error for a missing reference has help.
            if help.is_none() {
                findings.add(&new.origin, Effect::Rejected, format!("InvalidSpec: spec.definition: {why}"));
            } else if is_changed {
                findings.add(
                    &new.origin,
                    Effect::NotChecked,
                    format!("its definition is not checked: {why}"),
                );
            }
            return;
        }
        None => return,
    };
    let Some(old) = old.filter(|_| is_changed) else { return };
    let Some(Ok(earlier)) = before.parse(old) else {
        let message = "its definition in the base cannot be parsed, so the two are not compared";
        findings.add(&new.origin, Effect::NotChecked, message);
        return;
    };
    let breaches = |level: SchemaCompatibility| -> Vec<String> {
        let found = definition.check_level(level.into(), &[&earlier]);
        found.into_iter().map(|(_, finding)| finding.to_string()).collect()
    };
    let subject = new.object.subject();
    let level = new.object.spec.compatibility;
    let forbidden = breaches(level);
    if !forbidden.is_empty() {
        let message =
            format!("Incompatible: the new definition of subject {subject} breaks its level {level:?}");
        findings.add(&new.origin, Effect::SchemaIncompatible, message).detail(forbidden);
        return;
    }
    // The level may have been lowered to let this definition through.
    let tolerated = match old.object.spec.compatibility {
        SchemaCompatibility::None if level == SchemaCompatibility::None => {
            breaches(SchemaCompatibility::Backward)
        }
        earlier_level => breaches(earlier_level),
    };
    if !tolerated.is_empty() {
        let message = format!(
            "the new definition of subject {subject} is incompatible with the old one, which its level {level:?} allows"
        );
        findings.add(&new.origin, Effect::SchemaBreaksReaders, message).detail(tolerated);
    } else if old.spec == new.spec {
        let message = format!("subject {subject} follows a change of a Schema that it refers to");
        findings.add(&new.origin, Effect::Updated, message);
    }
}

fn remove(old: &Item<Schema>, findings: &mut Findings) {
    let subject = old.object.subject();
    let (effect, message) = match old.object.spec.deletion_policy {
        SchemaDeletionPolicy::Delete => (
            Effect::SubjectDeleted,
            format!("subject {subject} is deleted once no schema refers to it; its records stay readable"),
        ),
        SchemaDeletionPolicy::Retain => {
            (Effect::Retained, format!("subject {subject} is kept, and no longer managed"))
        }
    };
    findings.add(&old.origin, effect, message);
}
