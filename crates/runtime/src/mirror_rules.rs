//! Switches for the simulation's negative tests of mirroring. The rules belong to three crates, and a simulation is
//! [a property of its thread](crate::world), so the switches are too.

tidemill_types::safety_rules! {
    /// One switch for each rule that the simulation can turn off.
    pub struct MirrorRules {
        /// A new owner uses the topic's current state, not the one that it had cached.
        pub takeover_reads_state: bool = true,
        /// Mirrored batches do not enter the producer state.
        pub producers_skip_copies: bool = true,
        /// Records that the source has deleted before they were copied are counted as lost.
        pub losses_are_counted: bool = true,
        /// A planned promotion begins only when all of its topics are ready.
        pub topics_move_together: bool = true,
    }
}

#[cfg(feature = "test-util")]
thread_local! {
    static CURRENT: std::cell::Cell<MirrorRules> = std::cell::Cell::new(MirrorRules::default());
}

#[cfg(feature = "test-util")]
impl MirrorRules {
    /// The rules of this thread.
    #[must_use]
    pub fn current() -> Self {
        CURRENT.get()
    }

    /// Makes them the rules of this thread.
    pub fn install(self) {
        CURRENT.set(self);
    }
}

#[cfg(not(feature = "test-util"))]
impl MirrorRules {
    /// All rules are on.
    #[must_use]
    #[inline]
    pub fn current() -> Self {
        Self::default()
    }
}
