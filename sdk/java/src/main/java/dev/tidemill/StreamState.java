package dev.tidemill;

/** What a consumer's stream permits. The consumer's monitor guards changes. */
final class StreamState {
  /** Whether the stream has had its first response, and has not ended. */
  boolean online;

  /** Until when no other member can have the partitions, so that calls may start. */
  volatile Deadline sureUntil = Deadline.in(0);

  /** Whether so many outputs wait for the transport that no further turn may start. */
  boolean congested;

  boolean sure() {
    return !sureUntil.passed();
  }
}
