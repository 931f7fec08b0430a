//! The session timeout of a group as a setting of its own, which is how Kafka's tools change it.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    error::RequestError,
};
use tidemill_types::{ErrorCode, GroupConfig, GroupName, Version};

use super::GroupConfigs;

/// Attempts to change a group that others change at the same time.
const ATTEMPTS: u32 = 10;

impl GroupConfigs {
    /// Sets or resets the session timeout of the members that join from now on and ask for none. The group need not exist yet.
    ///
    /// # Errors
    /// The caller may not configure the group, a manifest manages it, the value is out of range, or the quorum is unavailable.
    pub fn set_session_timeout<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        session_ms: Option<u32>,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Configure, Resource::Group(name.as_str()))?;
            let mut attempts = 0;
            loop {
                attempts += 1;
                self.metadata.refresh_metadata(ctx).await?;
                let stored =
                    self.metadata.mirror().table().group(name).map(|g| (g.version, g.config.clone()));
                let (version, old) = stored.unwrap_or((Version(0), GroupConfig::default()));
                if old.session_ms == session_ms {
                    return Ok(());
                }
                if self.name_usage(ctx, name).await?.0 {
                    let why =
                        format!("group {name} is managed by a ConsumerGroup resource: change that instead");
                    return Err(RequestError::new(ErrorCode::GroupClaimed, why));
                }
                let config = GroupConfig { session_ms, ..old };
                match self.groups.store_group_config(ctx, name.clone(), Some(version), config).await {
                    Err(e) if e.code() == ErrorCode::Conflict && attempts < ATTEMPTS => {}
                    stored => return stored.map(drop),
                }
            }
        })
    }
}
