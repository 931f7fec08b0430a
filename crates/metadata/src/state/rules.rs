//! Switches for the model checker's negative tests. Production always runs with [`StateRules::default`]: everything on.

tidemill_types::safety_rules! {
    /// One switch per rule that a mutation of the ledger protocol's section 1.9 takes away.
    pub struct StateRules {
        /// `Append` names the ledger that it follows (off: M22).
        pub append_names_prev: bool = true,
        /// The ledger that another one follows is the last of its chain.
        pub follows_the_last: bool = true,
        /// The ledger that an `Append` follows is CLOSED.
        pub follows_a_closed: bool = true,
        /// A ledger that is linked exists, is OPEN, and was created in this epoch (off: M23).
        pub link_is_of_this_epoch: bool = true,
        /// A forced close needs every bookie fenced or lost (off: M32).
        pub force_close_is_fenced: bool = true,
        /// The bookies' replicas are dropped only for a ledger with a verified object (O1).
        pub drop_needs_object: bool = true,
        /// Only the recorded upload can become a segment (O2).
        pub offloaded_names_upload: bool = true,
    }
}

#[cfg(feature = "test-util")]
impl super::State {
    /// An empty state with rules switched off: for models only.
    #[must_use]
    pub fn with_rules(rules: StateRules) -> Self {
        Self { rules, ..Self::default() }
    }
}
