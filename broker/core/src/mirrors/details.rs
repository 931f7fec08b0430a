//! The part of a mirror's status that only its leader knows.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidemill_broker_base::api::{MAX_MIRROR_NAMES, MAX_MIRROR_PROBLEMS, MirrorGroupStatus, MirrorProblem};
use tidemill_types::TopicName;

use super::Mirrors;

/// What a mirror's leader knows. The order of the fields is the format between brokers.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Details {
    pub(super) groups: Vec<MirrorGroupStatus>,
    pub(super) group_count: usize,
    pub(super) uncopied: Vec<TopicName>,
}

impl Mirrors {
    /// For the mirrors that this broker leads. Only a request for one mirror gets the names.
    pub(super) fn details(&self, name: Option<&str>) -> BTreeMap<String, Details> {
        let (table, mut all) = (self.last_table(), BTreeMap::new());
        for mirror in table.mirrors.values().filter(|mirror| name.is_none_or(|name| name == mirror.name)) {
            let own = name.map(|name| self.topics_of(&table, name));
            self.with_lead(&mirror.name, |lead| {
                let mut details = Details { group_count: lead.group_count, ..Details::default() };
                if let Some(own) = &own {
                    details.groups.clone_from(&lead.groups);
                    details.uncopied = lead.uncopied(mirror, own);
                    details.uncopied.truncate(MAX_MIRROR_NAMES);
                }
                all.insert(mirror.name.clone(), details);
            });
        }
        all
    }
}

/// Shortens a sorted list. The kinds share the room, so that many blocked topics hide no warning.
pub(super) fn keep_some_of_each_kind(problems: &mut Vec<MirrorProblem>) {
    let kinds = problems.chunk_by(|a, b| a.kind == b.kind);
    let mut ranked: Vec<_> =
        kinds.flat_map(|kind| kind.iter().take(MAX_MIRROR_PROBLEMS).cloned().enumerate()).collect();
    ranked.sort();
    *problems = ranked.into_iter().take(MAX_MIRROR_PROBLEMS).map(|(_, problem)| problem).collect();
    problems.sort();
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::api::MirrorProblemKind as Kind;

    use super::{super::lead::problem, *};

    #[test]
    fn many_blocked_topics_do_not_hide_a_warning() {
        let mut all: Vec<_> =
            (10..99).map(|n| problem(Kind::PromotionBlocked, None, &n.to_string())).collect();
        all.push(problem(Kind::GroupAhead, None, "g"));
        keep_some_of_each_kind(&mut all);
        assert_eq!((all.len(), all[0].message.as_str(), all[19].kind), (20, "10", Kind::GroupAhead));
    }
}
