package dev.tidemill;

import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.concurrent.CancellationException;
import java.util.function.Consumer;

/**
 * The records of a topic, read without a group and in order within each partition. It continues
 * through errors that a retry can cure, and repeats nothing. One thread may iterate, and any thread
 * may close it. Close it when you leave the loop, for example with try-with-resources.
 */
public final class RecordReader implements Iterable<Received>, AutoCloseable {
  private final Scan scan;
  private final Consumer<RecordReader> onClose;
  private Received next;

  RecordReader(Scan scan, Consumer<RecordReader> onClose) {
    this.scan = scan;
    this.onClose = onClose;
  }

  /**
   * Returns an iterator that continues after the last record that any of them has returned. It
   * waits for records, and ends when the reader or its client is closed. A read with an end then
   * fails, unless it is complete.
   *
   * <p>It closes the reader and throws a {@link TidemillException} after an error that no retry can
   * cure, or a {@link CancellationException} if its thread is interrupted while it waits.
   */
  @Override
  public Iterator<Received> iterator() {
    return new Iterator<>() {
      @Override
      public boolean hasNext() {
        if (next == null) {
          next = fetch();
        }
        return next != null;
      }

      @Override
      public Received next() {
        if (!hasNext()) {
          throw new NoSuchElementException("the reader has ended");
        }
        Received record = next;
        next = null;
        return record;
      }
    };
  }

  /** Cancels the stream, and ends the iteration. */
  @Override
  public void close() {
    scan.stop();
    onClose.accept(this);
  }

  private Received fetch() {
    Received record = null;
    try {
      record = scan.next();
      return record;
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
      throw new CancellationException("the thread was interrupted while it waited for a record");
    } finally {
      if (record == null) {
        close();
      }
    }
  }
}
