//! How large a partition model is, and which rules are off in it.

use tidemill_metadata::StateRules;

/// A scope: two brokers, one partition, one client.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub struct PartitionScope {
    /// Brokers.
    pub brokers: u8,
    /// Batches that the client writes.
    pub batches: u8,
    /// Sessions that the quorum ends without their owner hearing of it.
    pub expiries: u8,
    /// Commands whose outcome stays unknown to their sender; they may be applied later.
    pub unknowns: u8,
    /// Commands that arrive a second time.
    pub duplicates: u8,
    /// Rolls, by all owners together.
    pub rolls: u8,
    /// Closes of ledgers that are idle.
    pub closes: u8,
    /// Answers to the client that get lost.
    pub unheard: u8,
    /// Ensemble changes of open ledgers.
    pub changes: u8,
    /// Recoveries that the auditor begins while the owner lives.
    pub fences: u8,
    /// Moves of the log start by one offset.
    pub truncations: u8,
    /// Merges of the ledgers that may be replaced.
    pub merges: u8,
    /// Rewrites of the first ledger without the batches before the log start.
    pub erasures: u8,
    /// A rewrite leaves out the first batch that it should copy (off: as in production).
    pub lossy_rewrites: bool,
    /// A ledger that is closed in order gets an `index` entry before.
    pub indexes: bool,
    /// Creations of ledgers and beginnings of recoveries are messages too; else they arrive at once.
    pub all_commands: bool,
    /// A new owner for whom a client waits links its first ledger with the take-over of the last one, in one command.
    pub links: bool,
    /// The auditor removes what can never be linked, and bookies collect it.
    pub audits: bool,
    /// After an `Append` of unknown outcome the owner may try with another ledger.
    pub another_ledger: bool,
    /// A broker keeps a ledger that it created ahead, whatever becomes of its epoch.
    pub keeps_spare: bool,
    /// A batch is noted as written when it is handed in, not when it is acknowledged (off: as in production).
    pub early_snapshot: bool,
    /// An `index` entry counts the batch that waits for the next ledger (off: as in production).
    pub early_index: bool,
    /// Readers get what is durable behind the end of a close that was sent (off: as in production).
    pub early_reads: bool,
    /// A take-over does not fence (off: as in production).
    pub unfenced: bool,
    /// An owner writes to the next ledger before its `Roll` committed (off: as in production).
    pub early_writes: bool,
    /// Commands name neither epoch nor session: the quorum takes them for the owner's (off: as in production).
    pub nameless: bool,
    /// Who finds the last ledger closed goes by what bookies hold, not by the end that is stored (off: as in production).
    pub ignores_end: bool,
    /// An owner takes a close of unknown outcome for done, and links the next ledger.
    pub hasty: bool,
    /// Questions about the end, each answered by a barrier or by the epoch as the quorum has it (metadata, Sessions).
    pub questions: u8,
    /// What proved ownership before a question came answers it too (off: as in production).
    pub early_proofs: bool,
    /// A barrier counts in a ledger whose close was sent (off: as in production).
    pub late_barriers: bool,
    /// Who drops a partition tells clients that what had no answer is not written (off: as in production, that it is unknown).
    pub drop_denies: bool,
    /// Check too that at most one ledger of the chain is not CLOSED.
    pub check_open: bool,
    /// Rules of the metadata.
    pub rules: StateRules,
}

impl PartitionScope {
    /// One batch; nothing goes wrong.
    #[must_use]
    pub fn new() -> Self {
        Self {
            brokers: 2,
            batches: 1,
            expiries: 0,
            unknowns: 0,
            duplicates: 0,
            rolls: 0,
            closes: 0,
            unheard: 0,
            changes: 0,
            fences: 0,
            truncations: 0,
            merges: 0,
            erasures: 0,
            lossy_rewrites: false,
            indexes: false,
            all_commands: false,
            links: false,
            audits: false,
            another_ledger: false,
            keeps_spare: false,
            early_snapshot: false,
            early_index: false,
            early_reads: false,
            unfenced: false,
            early_writes: false,
            nameless: false,
            ignores_end: false,
            hasty: false,
            questions: 0,
            early_proofs: false,
            late_barriers: false,
            drop_denies: false,
            check_open: true,
            rules: StateRules::default(),
        }
    }

    /// Changes anything.
    #[must_use]
    pub fn with(mut self, f: impl FnOnce(&mut Self)) -> Self {
        f(&mut self);
        self
    }
}

impl Default for PartitionScope {
    fn default() -> Self {
        Self::new()
    }
}
