//! `tidemill queue redrive`.

use tidemill_cli_common::{
    error::CliError,
    output,
    progress::{plural, was_or_were},
};
use tidemill_client::{ErrorCode, Queues, v1};

/// The messages that a redrive moves, and the leased ones, which it does not.
struct Counts {
    waiting: u64,
    in_flight: u64,
}

async fn counts(queues: &Queues, name: &str) -> Result<Counts, CliError> {
    let queue = super::look_up(queues, name).await?;
    let in_flight = queue.counts.filter(|_| !queues.uses_dead_letters()).map_or(0, |counts| counts.in_flight);
    Ok(Counts { waiting: queues.waiting(&queue), in_flight })
}

fn warn_of_leased(count: u64) {
    output::note(&format!("warning: {} {} not moved", plural(count, "leased message"), was_or_were(count)));
}

/// Fails if it leaves dead letters of the group behind, other than leased ones.
pub(super) async fn to_group(
    queues: &Queues,
    name: &str,
    group: &str,
    max: Option<u64>,
) -> Result<(), CliError> {
    let v1::RedriveQueueResponse { moved, refused, refusal, .. } =
        queues.redrive_to_group(name, group, max).await?;
    output::print(&format!("queue {name}: {} moved to group {group}\n", plural(moved, "message")))?;
    let after = counts(queues, name).await?;
    if after.in_flight > 0 && max.is_none_or(|max| moved < max) {
        warn_of_leased(after.in_flight);
    }
    if refused > 0 {
        let why = format!(
            "{} of group {group} {} not moved: {refusal}",
            plural(refused, "dead letter"),
            was_or_were(refused)
        );
        return Err(CliError::new(format!("redrive queue {name}"), why, ErrorCode::WrongState)
            .help("they stay in the queue; remove the cause, or run the consumer on the dead-letter topic with another group"));
    }
    if moved == 0 && after.waiting > 0 {
        output::note(&format!(
            "no waiting message is from this group; `tidemill queue peek {name} -o json` shows their origins"
        ));
    }
    Ok(())
}

/// Fails if it leaves messages behind that it was asked to move.
pub(super) async fn run(
    queues: &Queues,
    name: &str,
    to: Option<&str>,
    max: Option<u64>,
) -> Result<(), CliError> {
    let wanted = counts(queues, name).await?.waiting.min(max.unwrap_or(u64::MAX));
    let moved = queues.redrive(name, to, max).await?;
    output::print(&format!("queue {name}: {} moved\n", plural(moved, "message")))?;
    if moved == 0 {
        super::mention_own_letters(queues, name).await;
    }
    let after = counts(queues, name).await?;
    if after.in_flight > 0 && max.is_none_or(|max| moved < max) {
        warn_of_leased(after.in_flight);
    }
    let left = wanted.saturating_sub(moved).min(after.waiting);
    if left == 0 {
        return Ok(());
    }
    let why = format!(
        "{} {} not moved: a message stays if its queue is deleted or at its length limit, if it has no queue to return to, if it would expire there before the delay ends, or if the topic is compacted or refuses it",
        plural(left, "message"),
        was_or_were(left)
    );
    Err(CliError::new(format!("redrive queue {name}"), why, ErrorCode::WrongState).help(
        "repeat the command when their queue has room, name a destination with --to, add --group for a consumer group's dead letters, or receive the messages",
    ))
}
