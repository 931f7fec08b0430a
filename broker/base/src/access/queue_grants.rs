//! The grant that an operation on a queue needs on the queue's group.

use tidemill_types::ErrorCode;

use super::{Permission, RequestContext, Resource, authorize};
use crate::error::{RequestError, quoted};

impl RequestContext {
    /// Checks the grant that an operation with `permission` on `queue` needs on the queue's group. Sending needs only `describe`
    /// there. The grants on the queue's topics are checked once those are known.
    ///
    /// # Errors
    /// As [`Self::require`].
    pub fn require_queue(&self, permission: Permission, queue: &str) -> Result<(), RequestError> {
        self.require_not_denied(permission, Resource::Group(queue))?;
        let on_group = if permission == Permission::Write { Permission::Describe } else { permission };
        authorize(self, on_group, Resource::Group(queue)).map_err(|e| self.queue_denial(permission, queue, e))
    }

    /// Makes a denial on the group of `queue` name the grant that allows the whole operation, such as `write:queue:jobs`.
    /// The grant on the group alone would only lead to the next denial. Other errors are returned as they are.
    #[must_use]
    pub fn queue_denial(&self, permission: Permission, queue: &str, error: RequestError) -> RequestError {
        let is_denied = |permission| self.is_denied(permission, Resource::Group(queue));
        if error.code() != ErrorCode::PermissionDenied
            || is_denied(permission)
            || is_denied(Permission::Describe)
        {
            return error;
        }
        let reason = self.refusal_reason(permission, Resource::Group(queue));
        let name: String = queue.chars().take(256).flat_map(char::escape_debug).collect();
        let (user, permission) = (quoted(self.principal.name()), permission.as_str());
        let why = format!("user {user} lacks the grant {permission}:queue:{name}{reason}");
        RequestError::new(ErrorCode::PermissionDenied, why)
    }
}
