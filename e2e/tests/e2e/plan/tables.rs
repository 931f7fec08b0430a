//! Changes each setting of the tables in the manifest of a protected topic or queue. The plan refuses exactly what the brokers
//! refuse, and what they accept loses no record.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::full;
use tidemill_types::{
    setting::{Setting, Values},
    units::Unit,
};

use super::scene::{RECORDS, Scene, object};
use crate::dice::Dice;

/// The changes of a short run.
const FEW: usize = 6;

/// The values of a setting's field that delete soonest. Only free text is left out, because it names other objects.
fn values(setting: &Setting) -> Vec<Value> {
    match (setting.values, setting.unit()) {
        _ if !setting.spellings.is_empty() => setting.spellings.iter().map(|(_, word)| json!(word)).collect(),
        (Values::Boolean, _) => vec![json!(true)],
        (Values::Number(..) | Values::Limit(_), Some(Unit::Millis)) => vec![json!("1s")],
        (Values::Number(..) | Values::Limit(_), Some(_)) => vec![json!("1Mi")],
        (Values::Number(..) | Values::Limit(_), None) => vec![json!(1)],
        (Values::OneOf(words) | Values::SetOf(words), _) => words.iter().map(|word| json!(word)).collect(),
        (Values::Text { .. } | Values::Any | Values::List, _) => Vec::new(),
    }
}

/// Each change as the place of its object among the manifests, its field and its value.
fn changes() -> Vec<(usize, &'static str, Value)> {
    let of_topics = tidemill_topic_config::TABLE.iter().map(|row| (0, row.setting));
    let of_queues = tidemill_queue::TABLE.iter().map(|row| (1, row.setting));
    let mut all = Vec::new();
    for (place, setting) in of_topics.chain(of_queues) {
        // Validation needs a subject, which only the cluster can know.
        let is_drawn = |field: &&str| *field != "deletionProtection" && !field.starts_with("schema");
        if let Some(field) = setting.field.filter(is_drawn) {
            all.extend(values(&setting).into_iter().map(|value| (place, field, value)));
        }
    }
    all
}

fn manifests(name: &str) -> Vec<Value> {
    vec![
        object("Topic", name, json!({"retention": {"time": "Unlimited"}, "deletionProtection": true})),
        object("ConsumerGroup", name, json!({"mode": "Queue", "deletionProtection": true})),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn no_setting_in_a_manifest_makes_a_protected_object_lose_records() -> Result<()> {
    let (mut changes, dice) = (changes(), &mut Dice(1));
    while !full() && changes.len() > FEW {
        changes.swap_remove(dice.roll(changes.len()));
    }
    let mut scene = Scene::start().await?;
    let names: Vec<String> = (0..changes.len()).map(|index| format!("p{index}")).collect();
    scene.run("apply", &names.iter().flat_map(|name| manifests(name)).collect::<Vec<_>>())?.ok()?;
    scene.fill(&names.iter().map(String::as_str).collect::<Vec<_>>(), RECORDS).await?;
    let mut compared = 0;
    for (name, (place, field, value)) in names.iter().zip(&changes) {
        let mut new = manifests(name);
        *field.split('.').fold(&mut new[*place]["spec"], |spec, part| &mut spec[part]) = value.clone();
        let plan = scene.plan(&manifests(name), &new)?;
        // Some values need another field, so Kubernetes would not store the object.
        if plan.findings.iter().any(|finding| finding["effect"] == "Invalid") {
            continue;
        }
        let applied = scene.run("apply", &new)?;
        compared += 1;
        let is_destructive = plan.findings.iter().any(|finding| finding["level"] == "destructive");
        let agrees = (plan.code == Some(2)) == (applied.code != Some(0));
        ensure!(agrees && !is_destructive, "{field}={value}: {applied:?} after {plan:#?}");
    }
    ensure!(2 * compared >= changes.len(), "only {compared} of {} changes are valid", changes.len());
    // This topic's limit is the last to be set, so the others have had their effect when it has.
    let brief = [("retention.ms".to_owned(), "1000".to_owned())];
    scene.client.admin().create_topic("witness", 1, brief, true).await?;
    scene.fill(&["witness"], RECORDS).await?;
    super::property::await_expiry(&scene, "witness").await?;
    for (name, (_, field, value)) in names.iter().zip(&changes) {
        let (_, first) = scene.topic(name).await?.context("the topic is gone")?;
        let counts = scene.client.queues().describe(name).await?.counts.unwrap_or_default();
        let waiting = counts.available + counts.delayed + counts.unread;
        ensure!(first == 0 && waiting == RECORDS.unsigned_abs(), "{field}={value}: {first}, {counts:?}");
    }
    scene.secure.cluster.stop()?;
    Ok(())
}
