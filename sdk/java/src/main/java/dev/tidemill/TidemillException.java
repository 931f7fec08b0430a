package dev.tidemill;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RetryInfo;
import io.grpc.Metadata;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import tidemill.v1.Common;

/** A failure that a broker reported, or a failure to reach one. */
public final class TidemillException extends RuntimeException {
  private static final long serialVersionUID = 1;
  private static final Metadata.Key<byte[]> DETAILS =
      Metadata.Key.of("grpc-status-details-bin", Metadata.BINARY_BYTE_MARSHALLER);
  private static final Set<String> DOUBTFUL_CODES =
      Set.of("OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "AUTHENTICATION_EXPIRED", "INTERNAL");
  private static final String UPGRADE = "upgrade the brokers to this library's release";
  private static final String OLD_BROKER = "the broker does not know this method: " + UPGRADE;

  private final Common.Error error;
  private final boolean outcomeUnknown;

  private TidemillException(Common.Error error, boolean outcomeUnknown, Throwable cause) {
    super(describe(error), cause);
    this.error = error;
    this.outcomeUnknown = outcomeUnknown;
  }

  /** Converts the error of one item in a response of a generated stub. */
  public static TidemillException from(Common.Error error) {
    return new TidemillException(error, DOUBTFUL_CODES.contains(error.getCode()), null);
  }

  /** Converts an exception of a generated stub, or unwraps the failure of a future. */
  public static TidemillException from(Throwable failure) {
    if (failure instanceof TidemillException converted) {
      return converted;
    } else if (failure instanceof CompletionException || failure instanceof ExecutionException) {
      return from(failure.getCause());
    }
    Status status = Status.fromThrowable(failure);
    String text =
        status.getDescription() == null ? status.getCode().name() : status.getDescription();
    var error = Common.Error.newBuilder().setMessage(text);
    try {
      readDetails(Status.trailersFromThrowable(failure), error);
    } catch (InvalidProtocolBufferException malformed) {
      error.setCode("INTERNAL").setMessage(text + ": the status has malformed details");
    }
    if (status.getCause() instanceof Rotation.Expected) {
      error.setCode("UNAUTHENTICATED").setRetryable(true);
    }
    if (!error.getCode().isEmpty()) {
      return new TidemillException(
          error.build(), DOUBTFUL_CODES.contains(error.getCode()), failure);
    }
    String code = codeWithoutDetails(status.getCode(), text);
    boolean transport = code.equals("NOT_READY") || code.equals("DEADLINE_EXCEEDED");
    error.setCode(code).setRetryable(transport || code.equals("OVERLOADED"));
    if (code.equals("UNSUPPORTED")) {
      error.setMessage(status.getDescription() == null ? OLD_BROKER : text + ": " + OLD_BROKER);
    } else if (status.getCause() != null) {
      // The transport's own description is vague, and its later lines list Netty's handlers.
      error.setMessage(text.lines().findFirst().orElse("") + ": " + rootCause(status.getCause()));
    }
    return new TidemillException(error.build(), error.getRetryable(), failure);
  }

  /** Returns a failure that the library found before it sent anything. */
  static TidemillException local(String code, boolean retryable, String message) {
    var error = Common.Error.newBuilder().setCode(code).setRetryable(retryable).setMessage(message);
    return new TidemillException(error.build(), false, null);
  }

  /** Throws unless the broker's first response shows that it has this ability. */
  static void requireSupport(boolean supported, String ability) {
    if (!supported) {
      throw local("UNSUPPORTED", false, "the broker cannot " + ability + ": " + UPGRADE);
    }
  }

  /** Returns a failure of the library or of the protocol, after which a write is in doubt. */
  static TidemillException internal(String message) {
    return from(Common.Error.newBuilder().setCode("INTERNAL").setMessage(message).build());
  }

  /** Returns the failure of a stream that has ended with OK although nobody asked for that. */
  static TidemillException streamEnded() {
    return local("NOT_READY", true, "the broker ended the stream");
  }

  /** Returns Tidemill's error code, such as {@code UNKNOWN_TOPIC}. */
  public String code() {
    return error.getCode();
  }

  /** Returns the subcode, such as {@code QUEUE_FULL}, or an empty string. */
  public String subcode() {
    return error.getSubcode();
  }

  /** Returns whether the same request can succeed later. */
  public boolean retryable() {
    return error.getRetryable();
  }

  /** Returns the delay that the broker asks for before a retry, which may be zero. */
  public Duration retryAfter() {
    return Duration.ofMillis(Integer.toUnsignedLong(error.getRetryAfterMs()));
  }

  /** Returns whether the failed write may be stored. If not, it is certainly not stored. */
  public boolean outcomeUnknown() {
    return outcomeUnknown;
  }

  TidemillException withOutcomeUnknown(boolean unknown) {
    return unknown == outcomeUnknown ? this : new TidemillException(error, unknown, getCause());
  }

  TidemillException withContext(String context) {
    var longer = error.toBuilder().setMessage(context + ": " + error.getMessage());
    return new TidemillException(longer.build(), outcomeUnknown, getCause());
  }

  /** Returns whether the whole request failed with the status INVALID_ARGUMENT. */
  boolean invalidRequest() {
    return getCause() != null
        && Status.fromThrowable(getCause()).getCode() == Status.Code.INVALID_ARGUMENT;
  }

  /** Returns whether a stream has ended only because the broker renews its connection. */
  boolean renewal() {
    return subcode().equals("CONNECTION_RENEWED");
  }

  private static String describe(Common.Error error) {
    String text = error.getMessage();
    return text.contains(error.getCode()) ? text : text + " (" + error.getCode() + ")";
  }

  private static Throwable rootCause(Throwable failure) {
    return failure.getCause() == null ? failure : rootCause(failure.getCause());
  }

  private static void readDetails(Metadata trailers, Common.Error.Builder error)
      throws InvalidProtocolBufferException {
    byte[] bytes = trailers == null ? null : trailers.get(DETAILS);
    List<Any> details =
        bytes == null ? List.of() : com.google.rpc.Status.parseFrom(bytes).getDetailsList();
    for (Any detail : details) {
      if (detail.getTypeUrl().endsWith("/google.rpc.ErrorInfo")) {
        ErrorInfo info = ErrorInfo.parseFrom(detail.getValue());
        if (info.getDomain().equals("tidemill")) {
          error.setCode(info.getReason()).setSubcode(info.getMetadataOrDefault("subcode", ""));
        }
      } else if (detail.getTypeUrl().endsWith("/google.rpc.RetryInfo")) {
        var delay = RetryInfo.parseFrom(detail.getValue()).getRetryDelay();
        long millis = delay.getSeconds() * 1000 + delay.getNanos() / 1_000_000;
        error.setRetryable(true);
        error.setRetryAfterMs(Math.clamp(millis, 0, Integer.MAX_VALUE));
      }
    }
  }

  private static String codeWithoutDetails(Status.Code status, String text) {
    return switch (status) {
      case DEADLINE_EXCEEDED, UNAUTHENTICATED, PERMISSION_DENIED, INVALID_ARGUMENT, DATA_LOSS ->
          status.name();
      case UNIMPLEMENTED -> "UNSUPPORTED";
      case NOT_FOUND, ALREADY_EXISTS, FAILED_PRECONDITION -> "WRONG_STATE";
      // The broker's gRPC library and grpc-java report an oversized message in these two ways.
      case OUT_OF_RANGE -> "MESSAGE_TOO_LARGE";
      case RESOURCE_EXHAUSTED -> text.contains("maximum size") ? "MESSAGE_TOO_LARGE" : "OVERLOADED";
      // A broken connection can also appear as UNKNOWN, INTERNAL or CANCELLED.
      default -> "NOT_READY";
    };
  }
}
