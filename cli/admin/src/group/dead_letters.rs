//! The dead letters in `group describe`, with the commands that show and redrive them.

use serde_json::{Value, json};
use tidemill_cli_common::{output, progress::plural};
use tidemill_client::{Client, v1};
use tidemill_types::text::shell_word;

use crate::queue::{numbers::total, on_topic};

/// The text and the JSON of a group's dead letters.
pub(super) async fn describe(client: &Client, group: &str, all: &[v1::GroupDeadLetters]) -> (String, Value) {
    let (mut text, mut values, group) = (String::new(), Vec::new(), shell_word(group));
    for v1::GroupDeadLetters { topic, written } in all {
        text +=
            &format!("\ndead letters: {written} written to topic {topic} since the coordinator started\n");
        let found = match on_topic::find(client, topic).await {
            Ok(Some(name)) => client.queues().describe(&name).await.map(Some),
            other => other.map(|_| None),
        };
        let queue = found.unwrap_or_else(|error| {
            output::note(&format!("warning: cannot look up the queue of topic {topic}: {error}"));
            None
        });
        let name = shell_word(queue.as_ref().map_or(topic, |queue| &queue.name));
        let waiting = queue.as_ref().and_then(|queue| queue.counts.as_ref()).map(total);
        if queue.is_none() {
            text += &format!("  first create a queue: {}\n", on_topic::create_command(topic));
        }
        if let Some(waiting) = waiting {
            text += &format!("  queue {name} holds {}\n", plural(waiting, "message"));
        }
        text += &format!("  show them: tidemill queue peek {name}\n");
        text += &format!("  handle them again: tidemill queue redrive {name} --group {group}\n");
        let queue = queue.as_ref().map(|queue| &queue.name);
        values.push(json!({ "topic": topic, "written": written, "queue": queue, "queueMessages": waiting }));
    }
    (text, values.into())
}
