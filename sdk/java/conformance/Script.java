package conformance;

import dev.tidemill.Delivery;
import dev.tidemill.Job;
import dev.tidemill.Received;
import java.io.IOException;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;

/** How the arguments tell a handler to behave. */
final class Script {
  private final Arguments arguments;
  private final AtomicInteger failures = new AtomicInteger();
  private final AtomicBoolean wasSlow = new AtomicBoolean();

  Script(Arguments arguments) {
    this.arguments = arguments;
  }

  void sleep() throws InterruptedException {
    TimeUnit.MILLISECONDS.sleep(arguments.number("handler_ms", 0));
  }

  /** Sleeps for a consumer's call. The first one with the slow value takes another time. */
  void sleep(List<Received> records) throws InterruptedException {
    boolean slow = contains(records, "slow_value") && !wasSlow.getAndSet(true);
    TimeUnit.MILLISECONDS.sleep(arguments.number(slow ? "slow_ms" : "handler_ms", 0));
  }

  /** Returns whether a record has the value that this argument names. */
  boolean contains(List<Received> records, String argument) {
    String value = arguments.text(argument);
    return value != null && records.stream().map(Event::word).anyMatch(value::equals);
  }

  boolean shouldFail(Delivery item) {
    return arguments.has("fail_value")
        && Event.word(item).equals(arguments.text("fail_value"))
        && failures.getAndIncrement() < arguments.number("fail_times", Integer.MAX_VALUE);
  }

  void fail() throws IOException {
    String text = arguments.text("fail_text");
    if (arguments.flag("reject")) {
      throw new Job.Reject(Objects.requireNonNullElse(text, "the handler was told to reject"));
    }
    throw new IOException(Objects.requireNonNullElse(text, "the handler was told to fail"));
  }
}
