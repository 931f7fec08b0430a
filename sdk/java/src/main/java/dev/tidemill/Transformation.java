package dev.tidemill;

import java.util.List;

/** Turns a record into those that are written in the same transaction. */
@FunctionalInterface
public interface Transformation {
  /** Returns any number of outputs. It may be called again for a record after a failure. */
  List<Output> apply(Received record) throws Exception;

  /**
   * A record to write.
   *
   * @param topic the topic to write it to
   * @param message the record
   */
  record Output(String topic, Message message) {}
}
