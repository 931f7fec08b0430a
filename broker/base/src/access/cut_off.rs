//! When the requests of an authentication that has ended must stop.

use std::time::Duration;

use futures::FutureExt;

use super::Principal;
use crate::error::RequestError;

/// How long requests may continue after their authentication has ended. It is long enough for a write to report its result.
pub const GRACE: Duration = Duration::from_secs(1);

impl Principal {
    /// Checks that this authentication has not ended.
    ///
    /// # Errors
    /// `AUTHENTICATION_EXPIRED`.
    pub fn check_current(&self) -> Result<(), RequestError> {
        self.ended().now_or_never().map_or(Ok(()), Err)
    }

    /// Resolves when a request of this principal must be cut off: a grace period after [`Self::ended`].
    pub async fn cut_off(&self) -> RequestError {
        let error = self.ended().await;
        tokio::time::sleep(GRACE).await;
        error
    }
}
