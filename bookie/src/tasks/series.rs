//! Lets the engine pack compressed batches once the cluster's feature level allows that. Earlier releases cannot read such blocks.

use std::time::Duration;

use tidemill_meta_client::{MetaClient, MetaError};
use tidemill_runtime::background::{Background, Next};
use tidemill_storage::Engine;
use tidemill_types::{
    block::SERIES_LEVEL,
    meta::{Answer, Query},
};

use crate::shared::Core;

/// Between two reads of the level. A segment that is sorted meanwhile only stays larger.
const EVERY: Duration = Duration::from_secs(10);

/// `level` is the cluster's level at the boot. While it is too low, a task waits for it to be raised.
pub(crate) fn allow_from_its_level(core: &Core, client: &MetaClient, engine: &Engine, level: u32) {
    if level >= SERIES_LEVEL {
        engine.allow_series();
        return;
    }
    let background = Background::new(client.clock(), core.sup.token().clone());
    let (client, engine) = (client.clone(), engine.clone());
    let task = background.task("feature level").every(EVERY.min(core.config.gc_pass()));
    core.sup
        .spawn_until_stop("bookie feature level", task.run(move || round(client.clone(), engine.clone())));
}

async fn round(client: MetaClient, engine: Engine) -> Result<Next, MetaError> {
    match client.read(&Query::Cluster).await?.0 {
        Answer::Cluster(info) if info.feature_level >= SERIES_LEVEL => {
            engine.allow_series();
            Ok(Next::Done)
        }
        _ => Ok(Next::Interval),
    }
}
