//! How large a model is, and which rules are switched off in it.

use tidemill_ledger::core::Rules;

use super::{bookie::BookieRules, meta::MetaRules};

/// A scope.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub struct Scope {
    /// E = Qw.
    pub copies: u8,
    /// Qa.
    pub ack_quorum: u8,
    /// Bookies in all.
    pub bookies: u8,
    /// Entries that the writer adds.
    pub entries: u8,
    /// Recoverers.
    pub recoverers: u8,
    /// Ensemble changes of the writer.
    pub writer_changes: u8,
    /// Local ensemble changes of each recoverer.
    pub recoverer_changes: u8,
    /// Metadata commands of the writer whose outcome stays unknown to it.
    pub unknown_outcomes: u8,
    /// The writer may close the ledger.
    pub writer_closes: bool,
    /// Adds become durable in a step of their own, and bookies may crash so often before.
    pub async_sync: bool,
    /// Crashes of bookies.
    pub crashes: u8,
    /// Bookies that lose everything and keep their uuid.
    pub wipes: u8,
    /// Only bookies that the ledger does not name any more are wiped.
    pub wipes_replaced_only: bool,
    /// Something of the ledger is left on a wiped bookie: it knows it, and lacks its fence and its entries.
    pub wipes_partly: bool,
    /// Limbo may end.
    pub limbo_ends: bool,
    /// Bookies collect ledgers that do not name them.
    pub collects: bool,
    /// The closed ledger may be deleted.
    pub deletes: bool,
    /// The read of a first touch (R27) is answered at one time and heard at another.
    pub slow_touches: bool,
    /// Bookies that nothing names may be retired.
    pub retires: bool,
    /// Fences and recovery reads may time out at the recoverer although they arrive.
    pub timeouts: bool,
    /// Answers to a recoverer arrive in the step in which the bookie gives them. Leaves out that verdicts of two recoverers
    /// cross on the way; the small scopes run without it.
    pub prompt_answers: bool,
    /// The first ensemble change is one of index 0. The members of the first ensemble are alike, so every other run is such a run with
    /// their names exchanged, unless a core treats an index specially: the scopes without this are there to show that.
    pub symmetric: bool,
    /// Fenced bookies answer adds (else such answers are delayed for ever).
    pub fenced_answers: bool,
    /// Check too that what a closed ledger's members lack is listed (M31).
    pub check_under: bool,
    /// Questions about the end that come to the writer, each answered by a barrier (metadata, Sessions).
    pub questions: u8,
    /// A question is served by an entry that was under way when it came (off: as in production, by one that is sent afterwards).
    pub late_joins: bool,
    /// One acknowledgement of its entry answers a question (off: as in production, Qa of them).
    pub one_ack_answers: bool,
    /// The writer sends explicit LACs, which reach each bookie after any delay or never.
    pub explicit_lacs: bool,
    /// Check invariant D too.
    pub check_lac: bool,
    /// Entries that a recoverer reads ahead.
    pub window: usize,
    /// Rules of the cores.
    pub rules: Rules,
    /// Rules of the bookies.
    pub bookie_rules: BookieRules,
    /// Rules of the metadata.
    pub meta_rules: MetaRules,
}

impl Scope {
    /// One entry, one recoverer, nothing else happens.
    #[must_use]
    pub fn new(copies: u8, ack_quorum: u8) -> Self {
        Self {
            copies,
            ack_quorum,
            bookies: copies,
            entries: 1,
            recoverers: 1,
            writer_changes: 0,
            recoverer_changes: 0,
            unknown_outcomes: 0,
            writer_closes: false,
            async_sync: false,
            crashes: 0,
            wipes: 0,
            wipes_replaced_only: false,
            wipes_partly: false,
            limbo_ends: false,
            collects: false,
            deletes: false,
            slow_touches: false,
            retires: false,
            timeouts: false,
            prompt_answers: false,
            symmetric: false,
            fenced_answers: false,
            check_under: false,
            questions: 0,
            late_joins: false,
            one_ack_answers: false,
            explicit_lacs: false,
            check_lac: false,
            window: 1,
            rules: Rules::default(),
            bookie_rules: BookieRules::default(),
            meta_rules: MetaRules::default(),
        }
    }

    /// Ensemble changes by the writer and by each recoverer, with one spare bookie.
    #[must_use]
    pub fn changes(mut self, writer: u8, recoverer: u8) -> Self {
        self.writer_changes = writer;
        self.recoverer_changes = recoverer;
        self.bookies = self.copies + 1;
        self
    }

    /// So many recoverers.
    #[must_use]
    pub fn recoverers(mut self, n: u8) -> Self {
        self.recoverers = n;
        self
    }

    /// So many entries.
    #[must_use]
    pub fn entries(mut self, n: u8) -> Self {
        self.entries = n;
        self
    }

    /// With prompt answers to recoverers.
    #[must_use]
    pub fn prompt(mut self) -> Self {
        self.prompt_answers = true;
        self
    }

    /// All that can happen, once each, and two recoverers.
    #[must_use]
    pub fn everything(self) -> Self {
        self.prompt().recoverers(2).changes(1, 1).with(|s| {
            (s.unknown_outcomes, s.crashes, s.wipes) = (1, 1, 1);
            (s.writer_closes, s.async_sync, s.timeouts) = (true, true, true);
            (s.limbo_ends, s.collects, s.fenced_answers) = (true, true, true);
        })
    }

    /// Changes anything else.
    #[must_use]
    pub fn with(mut self, f: impl FnOnce(&mut Self)) -> Self {
        f(&mut self);
        self
    }
}
