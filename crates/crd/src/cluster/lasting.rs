//! The parts of a spec that are compared with what a running Cluster already has.

use super::ClusterSpec;

impl ClusterSpec {
    /// The image of all pods. `None` keeps the one that they run.
    #[must_use]
    pub fn named_image(&self, repository: &str) -> Option<String> {
        self.image.clone().or_else(|| self.version.as_ref().map(|version| format!("{repository}:{version}")))
    }

    /// Checks that the spec still names the bucket `url`, which brokers have used.
    ///
    /// # Errors
    /// The field, and why it cannot change.
    pub fn keeps_bucket(&self, url: &str) -> Result<(), String> {
        if self.offload.as_ref().is_some_and(|offload| offload.url() == url) {
            return Ok(());
        }
        Err(format!(
            "spec.offload: cannot be removed or moved, because offloaded records are stored in {url}"
        ))
    }
}
