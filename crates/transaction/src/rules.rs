//! The safety rules that the model checker turns off one by one.

tidemill_types::safety_rules! {
    /// All of them are on outside of the model in `sim/`.
    pub struct Rules {
        /// T1: initialising a transactional id gives it a new epoch.
        pub init_fences: bool = true,
        /// T2: in the implicit flow, every transaction has its own epoch.
        pub epoch_per_transaction: bool = true,
        /// T4: a transaction begins only after all markers of the previous one are confirmed.
        pub next_waits_for_markers: bool = true,
        /// T5: a partition accepts a transaction's first batch only with a guard.
        pub writes_need_a_guard: bool = true,
        /// T6: a guard is void once the marker of its transaction is appended.
        pub markers_void_guards: bool = true,
        /// T7: a marker whose number a partition has seen changes nothing.
        pub repeated_markers_are_ignored: bool = true,
        /// T10: in the explicit flow, a transaction is not ended through an older connection than the one that began it.
        pub replaced_connections_end_nothing: bool = true,
        /// T12: a transform writes only the outputs of the inputs from the group's stable offset on.
        pub outputs_continue_the_commit: bool = true,
    }
}
