//! Starts the moves that the state machines report as due.

use std::sync::Arc;

use super::Mover;
use crate::state_topic;

/// Runs until it is dropped.
pub(crate) async fn start_movers(mover: &Arc<Mover>) {
    loop {
        let mut due = mover.machines.reports().take_moves_due().await;
        due.retain(|name| {
            mover.machines.temporary_activity(name).map(|activity| mover.start_mover(&activity)).is_err()
        });
        let (Ok(topic), handles) = (mover.metadata.topic(state_topic::NAME), mover.machines.serving()) else {
            continue;
        };
        for name in due {
            if let Some(handle) = handles.get(&state_topic::partition_of(&topic, &name).index) {
                mover.start_mover(&mover.machines.activity_at(handle, &name));
            }
        }
    }
}
