//! Waits until `spec.readOnly` has taken effect, as the operator does before a Topic is Ready.

use std::time::Duration;

use tidemill_cli_common::{connect::failed, error::CliError, output};
use tidemill_client::Client;
use tidemill_types::mirror::READ_ONLY;
use tokio::time::Instant;

use super::{
    observe::Observed,
    read::{Manifest, Object},
    topics::Done,
};

const INTERVAL: Duration = Duration::from_millis(250);
/// Topics in one request.
const BATCH: usize = 1_000;

/// Waits at most `limit` for the applied Topics that are read-only, or were so `before`, and warns about each that is not ready then.
pub(super) async fn wait(
    client: &Client,
    done: &[(&Manifest, Done)],
    before: &Observed,
    limit: Duration,
) -> Result<(), CliError> {
    let is_set = |value: Option<&String>| value.is_some_and(|value| value == "true");
    let mut names = Vec::new();
    for (m, _) in done.iter().filter(|(_, done)| !matches!(done, Done::Paused | Done::Refused(..))) {
        let Object::Topic(topic) = &m.object else { continue };
        let was =
            before.topics.get(topic.topic_name()).is_some_and(|state| is_set(state.config.get(READ_ONLY)));
        if was || topic.spec.read_only == Some(true) || is_set(topic.spec.config.get(READ_ONLY)) {
            names.push(topic.topic_name().to_owned());
        }
    }
    let (mirrors, started) = (client.mirrors(), Instant::now());
    loop {
        let mut blocked = Vec::new();
        for some in names.chunks(BATCH) {
            let results = mirrors.check_read_only(some.to_vec()).await.map_err(|e| failed(&e))?;
            for (name, result) in some.iter().zip(results) {
                blocked.extend(result.map_err(|e| failed(&e))?.map(|why| (name.clone(), why)));
            }
        }
        if blocked.is_empty() || started.elapsed() >= limit {
            for (name, why) in blocked {
                output::note(&format!(
                    "warning: the readOnly of topic {name} has not taken effect yet: {why}"
                ));
            }
            return Ok(());
        }
        names = blocked.into_iter().map(|(name, _)| name).collect();
        tokio::time::sleep(INTERVAL).await;
    }
}
