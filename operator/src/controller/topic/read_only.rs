//! A Topic is Ready only once the owners of its partitions apply `spec.readOnly`, whether it was turned on or off.

use tidemill_client::{ClientError, Mirrors};
use tidemill_crd::{ConditionChange, Outcome, Topic, Verdict, find};
use tidemill_types::mirror::READ_ONLY;

use super::pass::Judged;
use crate::{context::Connection, controller::group::verdict_of};

/// Present from when the topic is made read-only until it is known to accept writes again.
const CONDITION: &str = "ReadOnly";

/// Asks the brokers about a topic that matches its spec, and changes the verdict if they are not ready.
pub(super) async fn confirm(connection: &Connection, topic: &Topic, judged: &mut Judged) {
    let value = judged.state.as_ref().and_then(|state| state.config.get(READ_ONLY));
    let is_set = value.is_some_and(|value| value == "true");
    if !is_set && topic.status.as_ref().is_none_or(|status| find(&status.conditions, CONDITION).is_none()) {
        return;
    }
    let names = vec![topic.topic_name().to_owned()];
    let check = |mirrors: Mirrors| async move {
        let blocker = mirrors.check_read_only(names).await?.pop().transpose()?;
        Ok::<_, ClientError>(blocker.flatten())
    };
    match connection.groups.run_with(connection.link.mirrors(), check).await {
        Ok(None) if is_set => {
            let why = "every broker refuses writes, and no transaction is open";
            judged.conditions.push(ConditionChange::new(CONDITION, true, "WritesRefused", why));
        }
        Ok(None) => judged.conditions.push(ConditionChange::absent(CONDITION)),
        Ok(Some(why)) => {
            judged.conditions.push(ConditionChange::new(CONDITION, false, "WaitingForReadOnly", why.clone()));
            judged.verdict = Verdict::new(Outcome::Working, "WaitingForReadOnly", why);
        }
        Err(failed) => judged.verdict = verdict_of(failed),
    }
}
