package conformance;

import dev.tidemill.Client;
import dev.tidemill.Settings;
import dev.tidemill.TidemillException;
import java.time.Duration;

/** The program that sdk/conformance/README.md describes. */
public final class Main {
  private Main() {}

  /** Runs the role that the one argument names. */
  public static void main(String[] argv) {
    var arguments = Arguments.parse(argv[0]);
    var settings = new Settings();
    if (arguments.has("delivery_timeout_ms")) {
      settings.deliveryTimeout(Duration.ofMillis(arguments.number("delivery_timeout_ms", 0)));
    }
    Client client = Client.connect(settings);
    var roles = new Roles(client, arguments);
    // Only halt can replace the exit code 143 that the JVM has after SIGTERM.
    Thread main = Thread.currentThread();
    boolean canFail =
        arguments.text("role").matches("consume|work|transform")
            || arguments.flag("until_end")
            || arguments.has("until_ms");
    var onSigterm = new Thread(canFail ? () -> stop(roles, main) : () -> exit(roles, 0));
    Runtime.getRuntime().addShutdownHook(onSigterm);
    new Event("ready").print();
    try {
      roles.run();
      if (arguments.flag("exit_without_close")) {
        Runtime.getRuntime().removeShutdownHook(onSigterm);
        // Returning from main is no exit in Java: pending records keep the JVM alive.
        System.exit(0);
      }
      exit(roles, 0);
    } catch (TidemillException error) {
      error.printStackTrace();
      new Event("error").with(error).print();
      exit(roles, 1);
    } catch (Exception error) {
      error.printStackTrace();
      exit(roles, error.getCause() instanceof StackOverflowError ? 42 : 2);
    }
  }

  /** Leaves the exit to the main thread, which learns how the subscription or read has ended. */
  private static void stop(Roles roles, Thread main) {
    roles.close();
    try {
      main.join();
    } catch (InterruptedException error) {
      throw new IllegalStateException(error);
    }
  }

  private static void exit(Roles roles, int code) {
    roles.close();
    // The main thread and the hook can both get here, and only the first reports.
    synchronized (Main.class) {
      if (code == 0) {
        roles.reportCounters();
      }
      Runtime.getRuntime().halt(code);
    }
  }
}
