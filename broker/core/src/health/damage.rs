//! The damage that bookies have found on their disks and cannot repair by themselves.

use super::{
    Diagnostics,
    finding::{Finding, Subject},
    logs::log_behind,
};
use crate::{access::RequestContext, admin::bookies::ask_for_disks, api::Problem};

impl Diagnostics {
    /// Also names those whose disks hang or whose logs are behind. Only the broker that was asked asks the bookies. One that does not respond is left out.
    pub(super) async fn damaged_bookies(&self, ctx: &RequestContext) -> Vec<Problem> {
        if ctx.forwarded {
            return Vec::new();
        }
        let disks = ask_for_disks(&self.metadata, &self.ownership, ctx.deadline).await;
        let mut findings = self.stalled_bookies(&disks);
        for (bookie, disk) in disks {
            let name = self.metadata.mirror().table().member(bookie).map(|member| member.name.clone());
            let subject = Subject::Bookie(name.unwrap_or_else(|| bookie.to_string()));
            findings.extend(disk.is_log_behind.then(|| log_behind(subject.clone())));
            if disk.damaged_segments > 0 {
                let text = format!(
                    "cannot rebuild the damaged metadata of {} of its segments",
                    disk.damaged_segments
                );
                findings.push(Finding::new("DataDamaged", subject, text));
            }
        }
        self.describe(ctx, &findings)
    }
}
