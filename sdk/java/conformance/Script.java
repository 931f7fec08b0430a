package conformance;

import dev.tidemill.Delivery;
import dev.tidemill.Job;
import java.io.IOException;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** How the arguments tell a handler to behave. */
final class Script {
  private final Arguments arguments;
  private final AtomicInteger failures = new AtomicInteger();

  Script(Arguments arguments) {
    this.arguments = arguments;
  }

  void sleep() throws InterruptedException {
    TimeUnit.MILLISECONDS.sleep(arguments.number("handler_ms", 0));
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
