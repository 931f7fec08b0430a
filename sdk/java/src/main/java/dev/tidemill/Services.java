package dev.tidemill;

/** What a client shares with its consumers, workers and readers. */
record Services(Stubs stubs, Tally tally, Pauses pauses) {}
