//! Describes replicas that differ, so that an operator replaces the right bookie.

use std::{cmp::Reverse, collections::BTreeMap, fmt};

use tidemill_types::{BookieId, EntryId};

/// The replicas of a fragment that has different contents on its bookies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Divergence {
    /// The first entry that differs.
    pub(super) entry: EntryId,
    /// The bookies by the digest of their whole replica, the largest group first.
    groups: Vec<(u64, Vec<BookieId>)>,
    /// The bookies whose replica could not be read in full.
    pub(super) unread: Vec<BookieId>,
}

impl Divergence {
    /// `digests` has every bookie of the ensemble, with `None` if its replica could not be read.
    pub(super) fn new(entry: EntryId, digests: impl IntoIterator<Item = (BookieId, Option<u64>)>) -> Self {
        let (mut by_digest, mut unread) = (BTreeMap::<u64, Vec<BookieId>>::new(), Vec::new());
        for (bookie, digest) in digests {
            match digest {
                Some(digest) => by_digest.entry(digest).or_default().push(bookie),
                None => unread.push(bookie),
            }
        }
        let mut groups: Vec<_> = by_digest.into_iter().collect();
        groups.sort_by_key(|(_, bookies)| Reverse(bookies.len()));
        Self { entry, groups, unread }
    }

    /// The bookies that differ from a replica which more than half of the ensemble has. `None` if there is no such replica.
    pub(super) fn minority(&self) -> Option<Vec<BookieId>> {
        let ((_, largest), others) = self.groups.split_first()?;
        let minority: Vec<_> = others.iter().flat_map(|(_, bookies)| bookies).copied().collect();
        (largest.len() > minority.len() + self.unread.len() && !minority.is_empty()).then_some(minority)
    }
}

fn list(bookies: &[BookieId]) -> String {
    bookies.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.minority() {
            Some(minority) => write!(f, "the minority is {}", list(&minority))?,
            None => write!(f, "there is no majority, so the comparison cannot tell which is damaged")?,
        }
        for (digest, bookies) in &self.groups {
            write!(f, "; digest {digest:016x} on {}", list(bookies))?;
        }
        if !self.unread.is_empty() {
            write!(f, "; not readable on {}", list(&self.unread))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::MemberId;
    use uuid::Uuid;

    use super::*;

    fn bookie(n: u128) -> BookieId {
        MemberId(Uuid::from_u128(n))
    }

    fn text(digests: &[Option<u64>]) -> String {
        let text = Divergence::new(EntryId(0), (1..).map(bookie).zip(digests.iter().copied())).to_string();
        (1..=4).fold(text, |text, n| text.replace(&bookie(n).to_string(), &format!("b{n}")))
    }

    #[test]
    fn only_more_than_half_of_the_ensemble_is_a_majority() {
        assert_eq!(
            text(&[Some(1), Some(2), Some(2)]),
            "the minority is b1; digest 0000000000000002 on b2, b3; digest 0000000000000001 on b1"
        );
        assert!(text(&[Some(1), Some(2)]).starts_with("there is no majority"));
        let partial = text(&[Some(1), Some(2), Some(2), None]);
        assert!(partial.starts_with("there is no majority") && partial.ends_with("; not readable on b4"));
    }
}
