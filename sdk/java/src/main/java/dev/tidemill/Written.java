package dev.tidemill;

/**
 * Where a record or a queue's message is stored.
 *
 * @param partition its partition
 * @param offset its offset, or -1 if a retry found it stored and the offset is no longer known
 * @param id the id of a queue's message; empty for a topic, or if the offset is not known
 * @param duplicate whether a queue already had the message, which the other fields then describe
 */
public record Written(int partition, long offset, String id, boolean duplicate) {}
