//! Passes the copies that a destination has not got to the fallbacks of their bindings.

use std::sync::Arc;

use super::{Lanes, Waiting};
use crate::queues::sends::copies::Target;

impl Lanes {
    /// Gives a copy that the first `missing` of its destinations have not got to their fallbacks. Returns whether all have one.
    pub(super) fn divert(self: &Arc<Self>, copy: &Waiting, missing: usize) -> bool {
        let fallbacks: Vec<_> = copy.target.routes().take(missing).filter_map(Target::fallback_of).collect();
        let count = fallbacks.len();
        if count > 0 {
            self.progress.add_copies(copy.message.sequence, count);
            self.add(&copy.message, fallbacks);
        }
        count == missing
    }
}
