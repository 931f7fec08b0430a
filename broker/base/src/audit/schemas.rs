//! Changes of the schema registry. The text of a schema is never logged, because erasing it must leave no copy.

use tidemill_metadata::SchemaTable;
use tidemill_types::schema::{
    Compatibility, GLOBAL, ImportStep, SchemaAction, SchemaRecord, SubjectControl, SubjectSettings,
};

use super::{Change, Fields};

/// What `action` does to `table`, on which it was decided.
pub(crate) fn describe(table: &SchemaTable, subject: &str, action: &SchemaAction) -> Vec<Change> {
    let next_version = || table.versions(subject).map(|v| v.key.number).max().unwrap_or(0).saturating_add(1);
    let with_schema = |change: Change, record: &SchemaRecord, number: Option<u32>| {
        change
            .with("version", number.unwrap_or_else(next_version))
            .with("type", format!("{:?}", record.content.schema_type).to_lowercase())
    };
    let old_settings = || fields(table.settings(subject));
    vec![match action {
        SchemaAction::Register { record, id, number } => {
            with_schema(of_subject("register schema", subject), record, *number).with_some("id", *id)
        }
        SchemaAction::Delete { numbers, permanent } => of_subject("delete schema versions", subject)
            .with("permanent", permanent)
            .with_each("version", numbers),
        SchemaAction::Configure(settings) => of_subject("configure subject", subject)
            .with_fields(Some(&old_settings()), &fields(*settings))
            .expected_if_different(),
        SchemaAction::Erase(id) => Change::new("erase schema", "schema", id),
        SchemaAction::Apply(update) => {
            let old = with_control(old_settings(), table.control(subject));
            let change = of_subject("apply subject", subject)
                .with_fields(Some(&old), &with_control(fields(update.settings), &update.control))
                .with_some("undelete", update.undelete.then_some(true));
            update.record.iter().fold(change, |change, record| with_schema(change, record, None))
        }
        SchemaAction::Import(steps) => return steps.iter().map(|step| imported(table, step)).collect(),
    }]
}

fn imported(table: &SchemaTable, step: &ImportStep) -> Change {
    match step {
        ImportStep::Version { version, replaces, .. } => of_subject("import schema", &version.key.subject)
            .with("version", version.key.number)
            .with("id", version.id)
            .with("state", format!("{:?}", version.state).to_lowercase())
            .with_some("replaces id", *replaces),
        ImportStep::Level { subject, compatibility } => {
            let old = table.settings(subject);
            let new = SubjectSettings { compatibility: *compatibility, ..old };
            of_subject("configure subject", subject).with_fields(Some(&fields(old)), &fields(new))
        }
        ImportStep::ReserveIds(id) => Change::cluster("reserve schema ids").with("up to", id),
        ImportStep::Current(key) => {
            of_subject("apply subject", &key.subject).with("current version", key.number)
        }
    }
}

fn of_subject(action: &'static str, subject: &str) -> Change {
    if subject == GLOBAL { Change::cluster(action) } else { Change::new(action, "subject", subject) }
}

fn fields(settings: SubjectSettings) -> Fields {
    Fields::default()
        .with_some("compatibility", settings.compatibility.map(Compatibility::api_name))
        .with_some("mode", settings.mode.map(|mode| format!("{mode:?}").to_uppercase()))
}

fn with_control(fields: Fields, control: &SubjectControl) -> Fields {
    fields.with_claim(control.claim.as_ref()).with_some("reverted to", control.reverted_to)
}
