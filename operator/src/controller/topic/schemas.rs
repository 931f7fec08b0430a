//! Reports whether the subjects and messages in `spec.schema` exist.

use std::{sync::Arc, time::Duration};

use futures::{Stream, StreamExt, stream};
use kube::runtime::reflector::ObjectRef;
use tidemill_client::Client;
use tidemill_crd::{
    ConditionChange, Outcome, Topic, Verdict,
    topic::{SchemaFraming, SchemaValidation},
};

use super::{Shared, pass::Judged};
use crate::{
    context::Connection,
    controller::{announced, group::verdict_of},
};

const CONDITION: &str = "SchemasFound";
/// Clients also register and delete subjects, which the operator sees only by asking.
pub(super) const RESYNC: Duration = Duration::from_secs(60);
/// The same while a subject is missing.
pub(super) const RETRY: Duration = Duration::from_secs(10);

/// Adds the condition to a Topic that matches its spec.
pub(super) async fn confirm(connection: &Connection, topic: &Topic, was_ready: bool, judged: &mut Judged) {
    if topic.schemas().next().is_none() {
        return judged.conditions.push(ConditionChange::absent(CONDITION));
    }
    let names = vec![topic.topic_name().to_owned()];
    let check = |client: Client| async move { client.schemas().check_topics(names).await };
    match connection.groups.run_with(connection.link.client(), check).await {
        Ok(problems) => report(topic, &problems.concat(), judged),
        // Ready must not flicker while a broker restarts (rule 3).
        Err(failed) if was_ready => {
            tracing::debug!(topic = topic.topic_name(), ?failed, "cannot check a topic's schemas");
        }
        Err(failed) => judged.verdict = verdict_of(failed),
    }
}

fn report(topic: &Topic, problems: &[String], judged: &mut Judged) {
    if problems.is_empty() {
        let why = "the registry has the topic's schemas";
        return judged.conditions.push(ConditionChange::new(CONDITION, true, "Found", why));
    }
    let why = problems.join("; ");
    judged.conditions.push(ConditionChange::new(CONDITION, false, "SchemaMissing", &why));
    // A serializer registers its schema with its first record, and may be deployed only once the Topic is Ready. A plain client cannot.
    let plain = (Some(SchemaValidation::Payload), Some(SchemaFraming::None));
    if topic.schemas().any(|(_, schema)| (schema.validation, schema.framing) == plain) {
        judged.verdict = Verdict::new(Outcome::Working, "WaitingForSchema", why);
    }
}

pub(super) fn is_missing(judged: &Judged) -> bool {
    judged.conditions.iter().any(|c| c.type_ == CONDITION && c.status == Some(false))
}

/// Yields the Topics that use a subject whenever this operator has changed or deleted it.
pub(super) fn of_changed_subjects(shared: Arc<Shared>) -> impl Stream<Item = ObjectRef<Topic>> + Send {
    announced::each(&shared.context.changed_subjects).flat_map(move |subject: Option<String>| {
        stream::iter(shared.select(&|topic| {
            subject.as_ref().map_or(topic.spec.schema.is_some(), |subject| topic.uses_subject(subject))
        }))
    })
}
