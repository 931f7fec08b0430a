//! What the Cluster has of a group.

use tidemill_client::{ClientError, ErrorCode, Groups};
use tidemill_crd::{plan::GroupSeen, wire};

/// A group; `None`: nobody knows it.
pub(super) async fn observe(groups: Groups, name: String) -> Result<Option<GroupSeen>, ClientError> {
    let described = match groups.describe(&name).await {
        Ok(described) => described,
        Err(e) if e.code == Some(ErrorCode::UnknownGroup) => return Ok(None),
        Err(e) => return Err(e),
    };
    let config = groups.config(&name).await?.map(|(config, _)| config);
    Ok(Some(wire::group::seen(&described, config.as_ref())))
}
