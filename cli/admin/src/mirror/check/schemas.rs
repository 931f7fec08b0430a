//! Checks the source's schema registry.

use std::collections::BTreeSet;

use tidemill_auth::login::RegistryLogin;
use tidemill_kafka_client::{
    client::SourceFailure, listing::SourceTopic, settings::SourceSetting, survey::Survey,
};
use tidemill_metadata::schema_rules::SchemaSource;
use tidemill_schema::{Reference, Schema};
use tidemill_types::{schema::VersionState, topic_schema::PREFIX};

use crate::{
    mirror::{
        findings::{Findings, Severity},
        source_registry::REGISTRY_HELP,
    },
    schema::import,
};

/// Where Confluent, Karapace and Redpanda, and Apicurio, store their schemas by default.
const STORAGE_TOPICS: [&str; 2] = ["_schemas", "kafkasql-journal"];

fn validate(source: &SchemaSource) -> Result<(), String> {
    let references: Vec<_> = source
        .references
        .iter()
        .map(|(name, record)| Reference { name, definition: &record.content.text })
        .collect();
    Schema::parse_stored(source.schema_type.into(), &source.text, &references)
        .map(drop)
        .map_err(|error| error.to_string())
}

fn needs_schemas(SourceSetting { key, value, is_explicit }: &SourceSetting) -> bool {
    (*is_explicit && key.starts_with(PREFIX))
        || (key.contains(".schema.") && key.ends_with(".validation") && value == "true")
}

/// Reports the subjects that an import's grants do not cover, such as those of `RecordNameStrategy` and imported files.
fn check_grants(subjects: &BTreeSet<&str>, topics: &BTreeSet<&str>, findings: &mut Findings) {
    for subject in subjects {
        let is_covered = subject
            .rsplit_once('-')
            .is_some_and(|(topic, part)| matches!(part, "key" | "value") || topics.contains(topic));
        if !is_covered {
            let message = "it is named after no selected topic, so imported users cannot change it, and can read it only \
                           if their topic's schema or settings refer to it; use `tidemill user alter NAME --allow \
                           write:subject:SUBJECT` for its producers, and read for its consumers";
            findings.add(Severity::Warning, "SubjectsNotGranted", subject, message);
        }
    }
}

/// Returns the number of versions that were checked. Only a source that `has_users` needs grants.
pub(super) async fn check(
    survey: &Survey,
    login: Option<&RegistryLogin>,
    topics: &[SourceTopic],
    has_users: bool,
    findings: &mut Findings,
) -> Result<usize, SourceFailure> {
    let Some(login) = login else {
        if topics.iter().flat_map(|topic| topic.settings.iter().flatten()).any(needs_schemas)
            || survey.has_any_topic(&STORAGE_TOPICS).await?
        {
            let message = "the source seems to use a schema registry; give --mirror-registry or schemaRegistry.url to copy its schemas";
            findings.add(Severity::Warning, "RegistryNotConfigured", "", message);
        }
        return Ok(0);
    };
    match import::read(login).await {
        Ok(snapshot) => {
            snapshot.check(&validate).iter().for_each(|problem| findings.add_schema_problem(problem));
            if has_users {
                let live =
                    snapshot.versions.iter().filter(|(_, found)| found.version.state == VersionState::Live);
                let subjects: BTreeSet<&str> = live.map(|(key, _)| &*key.subject).collect();
                let names: BTreeSet<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
                check_grants(&subjects, &names, findings);
            }
            Ok(snapshot.versions.len())
        }
        Err(error) => {
            findings.add(Severity::Blocker, "RegistryUnreadable", "", &format!("{error}; {REGISTRY_HELP}"));
            Ok(0)
        }
    }
}
