//! Which changes of a setting delete records.

/// Whether a change of one setting deletes records sooner. `T` holds the effective values of all settings, because the effect of
/// one can depend on others.
#[derive(Debug)]
pub enum Deletes<T> {
    /// No change of it does.
    Never,
    /// A change does if the function of the old and the new values returns a [`Deletion::reason`].
    If {
        /// Those changes in words, for the reference.
        change: &'static str,
        /// The function.
        reason: fn(&T, &T) -> Option<String>,
    },
}

impl<T> Deletes<T> {
    /// What the change from `old` to `new` deletes because of the setting `key`.
    #[must_use]
    pub fn between(&self, key: &'static str, old: &T, new: &T) -> Option<Deletion> {
        match self {
            Self::Never => None,
            Self::If { reason, .. } => reason(old, new).map(|reason| Deletion { key, reason }),
        }
    }

    /// The changes that delete in words, if there are any.
    #[must_use]
    pub fn change(&self) -> Option<&'static str> {
        match self {
            Self::Never => None,
            Self::If { change, .. } => Some(change),
        }
    }
}

/// A change of one setting that deletes records sooner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// The key of the setting.
    pub key: &'static str,
    /// What the change does, as a clause without a subject: "permanently deletes the records that are older than 7d".
    pub reason: String,
}

impl std::fmt::Display for Deletion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the change of {} {}", self.key, self.reason)
    }
}

/// All of `deletions` in one sentence, without a capital or a full stop.
#[must_use]
pub fn sentence(deletions: &[Deletion]) -> String {
    deletions.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

/// Whether the limit `new` is below `old`. `None` is no limit.
#[must_use]
pub fn is_lower<N: PartialOrd>(new: Option<N>, old: Option<N>) -> bool {
    new.is_some_and(|new| old.is_none_or(|old| new < old))
}

/// A size for a [`Deletion::reason`], such as `10MiB` or `1500 bytes`.
#[must_use]
pub fn size_in_words(bytes: u64) -> String {
    let size = crate::units::format_size(bytes);
    if size.ends_with('i') { size + "B" } else { size + " bytes" }
}
