//! Bookies and quorum members whose disks hang.

use std::{collections::BTreeMap, time::Duration};

use tidemill_ledger::transport::DiskSpace;
use tidemill_types::{MemberId, MemberRole};

use super::{
    Diagnostics,
    finding::{Finding, Subject},
    logs::log_behind,
};
use crate::{access::RequestContext, api::Problem};

const REASON: &str = "DiskStalled";
const TEXT: &str = "has a disk that has stalled and has not recovered yet";
/// How long a quorum member may take to respond.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

impl Diagnostics {
    /// `disks` are the bookies' own reports. They name a bookie even if the quorum has not marked it because its peers hang too.
    pub(super) fn stalled_bookies(&self, disks: &[(MemberId, DiskSpace)]) -> Vec<Finding> {
        let table = self.metadata.mirror().table();
        let says_so = |id: MemberId| disks.iter().any(|(bookie, disk)| *bookie == id && disk.is_stalled);
        let stalled = table.members_of(MemberRole::Bookie).filter(|m| m.stalled || says_so(m.id));
        stalled.map(|m| Finding::new(REASON, Subject::Bookie(m.name.clone()), TEXT)).collect()
    }

    /// Also names those whose logs are behind. Only the broker that was asked asks the quorum's members. One that does not respond is left out.
    pub(super) async fn stalled_quorum_members(&self, ctx: &RequestContext) -> Vec<Problem> {
        if ctx.forwarded {
            return Vec::new();
        }
        let statuses = self.metadata.client().status_of_all_within(STATUS_TIMEOUT).await;
        // A member can be known under several addresses.
        let members: BTreeMap<u64, _> = statuses
            .into_iter()
            .filter_map(|(address, status)| status.ok().map(|status| (status.node, (address, status))))
            .collect();
        let mut findings = Vec::new();
        for (address, status) in members.into_values() {
            let member = Subject::QuorumMember(address);
            findings.extend(status.disk.is_sick().then(|| Finding::new(REASON, member.clone(), TEXT)));
            findings.extend(status.is_log_behind.then(|| log_behind(member)));
        }
        self.describe(ctx, &findings)
    }
}
