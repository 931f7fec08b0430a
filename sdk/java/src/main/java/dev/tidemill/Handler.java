package dev.tidemill;

/**
 * Processes a record or a queue's message.
 *
 * @param <T> what it processes
 */
@FunctionalInterface
public interface Handler<T> {
  /**
   * Returns when the item is processed, or throws to have it processed again. A {@link
   * VirtualMachineError} ends the subscription instead.
   *
   * <p>The call includes each {@code publishAsync} and {@code sendAsync} that it makes on its own
   * thread: the library waits for the write, and its failure is the call's. To deal with a write
   * yourself, call {@code join}, {@code get}, {@code exceptionally} or {@code handle} on its
   * future.
   */
  void handle(T item) throws Exception;
}
