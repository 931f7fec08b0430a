//! Whether a group's name is in use.

use tidemill_types::GroupName;

use super::Groups;
use crate::{access::RequestContext, error::RequestError};

impl Groups {
    /// Whether a resource claims a group that this broker coordinates, and whether it has members or committed offsets.
    pub(crate) async fn group_usage(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
    ) -> Result<(bool, bool), RequestError> {
        let found = self.query_group(ctx, group, |c, name| {
            c.group(name)
                .map(|g| (g.declared.claim.is_some(), !g.members.is_empty() || !g.offsets.is_empty()))
        });
        Ok(found.await?.unwrap_or_default())
    }
}
