package dev.tidemill;

import io.grpc.Metadata;
import io.grpc.Status;
import java.util.concurrent.TimeUnit;

/** Tolerates the refusal of a credential for as long as a rotation may take to replace its file. */
final class Rotation {
  static final long GRACE_MS = TimeUnit.MINUTES.toMillis(5);

  private final boolean fromFile;
  private final long graceMs;
  private boolean worked;
  private Deadline graceEnd;

  /** As the cause of a status, it makes the error retryable. */
  static final class Expected extends Exception {
    private static final long serialVersionUID = 1;

    Expected() {
      super("the credential has worked before, and its file may soon change", null, false, false);
    }
  }

  Rotation(Settings settings, long graceMs) {
    this.graceMs = graceMs;
    fromFile =
        settings.get(Settings.TOKEN) == null
            && (settings.get(Settings.TOKEN_FILE) != null
                || settings.get(Settings.CERT_FILE) != null);
  }

  /** Notes that the broker has accepted the credential. */
  synchronized void accepted() {
    worked = true;
    graceEnd = null;
  }

  /** Returns the status that the caller of a finished call gets. */
  Status ended(Status status, Metadata trailers) {
    if (status.isOk()) {
      accepted();
    } else if (status.getCode() == Status.Code.UNAUTHENTICATED) {
      var error = TidemillException.from(status.asRuntimeException(trailers));
      if (error.code().equals("AUTHENTICATION_EXPIRED")) {
        accepted();
      } else if (tolerates()) {
        Log.warn(
            "waiting for a new credential in the token or certificate file: " + error.getMessage());
        return status.withCause(new Expected());
      }
    }
    return status;
  }

  private synchronized boolean tolerates() {
    if (!fromFile || !worked) {
      return false;
    }
    graceEnd = graceEnd == null ? Deadline.in(graceMs) : graceEnd;
    return !graceEnd.passed();
  }
}
