package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Any;
import com.google.protobuf.Duration;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RetryInfo;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import java.util.List;
import org.junit.jupiter.api.Test;

class TidemillExceptionTest {
  @Test
  void detailsGiveTheCodeAndTheDelay() {
    var info = ErrorInfo.newBuilder().setDomain("tidemill").setReason("OVERLOADED");
    var delay = Duration.newBuilder().setSeconds(1).setNanos(500_000_000);
    var status =
        com.google.rpc.Status.newBuilder()
            .setCode(Status.Code.UNAVAILABLE.value())
            .addDetails(Any.pack(info.putMetadata("subcode", "QUEUE_FULL").build()))
            .addDetails(Any.pack(RetryInfo.newBuilder().setRetryDelay(delay).build()));
    var error = TidemillException.from(StatusProto.toStatusRuntimeException(status.build()));
    assertEquals("OVERLOADED", error.code());
    assertEquals("QUEUE_FULL", error.subcode());
    assertEquals(1500, error.retryAfter().toMillis());
    assertTrue(error.retryable());
    assertFalse(error.outcomeUnknown());
  }

  @Test
  void aTransportFailureIsRetryableAndLeavesAWriteInDoubt() {
    for (Status status : List.of(Status.UNAVAILABLE, Status.UNKNOWN, Status.INTERNAL)) {
      var error = TidemillException.from(status.asRuntimeException());
      assertEquals("NOT_READY", error.code());
      assertTrue(error.retryable() && error.outcomeUnknown());
    }
  }

  @Test
  void anOldBrokerIsNotRetried() {
    var error = TidemillException.from(Status.UNIMPLEMENTED.asRuntimeException());
    assertEquals("UNSUPPORTED", error.code());
    assertFalse(error.retryable());
  }
}
