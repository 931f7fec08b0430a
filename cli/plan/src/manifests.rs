//! The objects of both sides whose rules depend on each other, with the indexes that those rules share.

use tidemill_crd::{ConsumerGroup, Exchange, Topic};

use super::{
    clusters::Clusters, dead_letters::Routes, objects::Change, protection::Protected, readers::Readers,
};

pub(super) struct Manifests<'a> {
    pub(super) clusters: &'a Clusters,
    pub(super) topics: &'a Change<Topic>,
    pub(super) groups: &'a Change<ConsumerGroup>,
    pub(super) exchanges: &'a Change<Exchange>,
    pub(super) protected: Protected<'a>,
    pub(super) readers: Readers<'a>,
    pub(super) routes: Routes<'a>,
}
