//! Members that cannot write their logs fast enough. No request fails because of that, so it is a warning.

use super::finding::{Finding, Subject};

pub(super) const LOG_BEHIND: &str = "LogBehind";

pub(super) fn log_behind(member: Subject) -> Finding {
    let text = "has log or audit lines that wait to be written, or has dropped some in the last five minutes";
    Finding::new(LOG_BEHIND, member, text)
}
