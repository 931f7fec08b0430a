"""The error that the library raises, and the exceptions with which a handler settles a message."""

from typing import Any

import grpc
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2

from ._durations import Duration, seconds
from .v1 import common_pb2

_IN_DOUBT = {"OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "AUTHENTICATION_EXPIRED", "INTERNAL"}
# gRPC reports a broken connection or a reset stream with any of these statuses.
_TRANSPORT = {"UNAVAILABLE", "CANCELLED", "UNKNOWN", "INTERNAL", "ABORTED", "RESOURCE_EXHAUSTED"}
_RENAMED = {"UNIMPLEMENTED": "UNSUPPORTED", "OUT_OF_RANGE": "MESSAGE_TOO_LARGE"}
MAX_ERROR_BYTES = 1024
UPGRADE_ADVICE = "upgrade the brokers to this library's release"
_OLD_BROKER = f"the broker does not know this method: {UPGRADE_ADVICE}"


class Error(Exception):
    """A failed request or record."""

    code: str
    """Tidemill's error code, such as "UNKNOWN_TOPIC"."""
    message: str
    """What failed and why."""
    subcode: str
    """Narrows the code, such as "QUEUE_FULL". Empty if there is none."""
    retryable: bool
    """Whether the same request can succeed later."""
    retry_after: float
    """Seconds that the broker asks to wait before a retry."""
    outcome_unknown: bool
    """After publishing or sending: True if the record may have been written, and False if it was not."""
    status: grpc.StatusCode | None
    """The gRPC status, if a whole request failed."""

    def __init__(
        self,
        code: str,
        message: str,
        *,
        subcode: str = "",
        retryable: bool = False,
        retry_after: float = 0.0,
        status: grpc.StatusCode | None = None,
    ) -> None:
        super().__init__(code, message)
        self.code, self.message, self.subcode = code, message, subcode
        self.retryable, self.retry_after, self.status = retryable, retry_after, status
        self.outcome_unknown = code in _IN_DOUBT
        self._transport = False

    def __str__(self) -> str:
        return self.message if self.code in self.message else f"{self.message} ({self.code})"

    @staticmethod
    def from_rpc(failure: grpc.RpcError) -> Error:
        """Convert the failure of a request that was made with a generated stub."""
        status, text = failure.code(), failure.details() or failure.code().name
        info, retry, retryable = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo(), False
        try:
            for detail in _details(failure):
                detail.Unpack(info)
                retryable |= detail.Unpack(retry)
        except DecodeError:
            text += " (the details of the status are malformed)"
        if info.domain == "tidemill":
            subcode, delay = info.metadata.get("subcode", ""), retry.retry_delay.ToMilliseconds() / 1000
            return Error(info.reason, text, subcode=subcode, retryable=retryable, retry_after=delay, status=status)
        if status is grpc.StatusCode.RESOURCE_EXHAUSTED and "larger than max" in text:
            return Error("MESSAGE_TOO_LARGE", text, status=status)
        if status.name in _TRANSPORT or status is grpc.StatusCode.DEADLINE_EXCEEDED:
            code = "NOT_READY" if status.name in _TRANSPORT else "DEADLINE_EXCEEDED"
            error = Error(code, text, retryable=True, status=status)
            error.outcome_unknown = error._transport = True
            return error
        if status is grpc.StatusCode.UNIMPLEMENTED:
            text = f"{_OLD_BROKER} ({text})" if failure.details() else _OLD_BROKER
        return Error(_RENAMED.get(status.name, status.name), text, status=status)

    @staticmethod
    def from_item(item: common_pb2.Error) -> Error:
        """Convert the error of one item in a response."""
        delay = item.retry_after_ms / 1000
        return Error(item.code, item.message, subcode=item.subcode, retryable=item.retryable, retry_after=delay)

    def _with_outcome(self, unknown: bool) -> Error:
        """Return a copy for one record. It is cheap, because closing can fail 250,000 records at once."""
        own = Error.__new__(Error, *self.args)
        vars(own).update(vars(self), outcome_unknown=unknown)
        return own


def _details(failure: grpc.RpcError) -> Any:
    trailers: Any = failure.trailing_metadata() or ()
    encoded = next((value for key, value in trailers if key == "grpc-status-details-bin"), b"")
    return status_pb2.Status.FromString(encoded).details


class Closed(RuntimeError):
    """The client was used after `close`."""

    def __init__(self, text: str = "the client is closed") -> None:
        super().__init__(text)


class Retry(Exception):
    """Raise this in a worker's handler to get the message again after `delay`: seconds or a timedelta."""

    def __init__(self, reason: str = "", *, delay: Duration) -> None:
        delay = seconds(delay)
        if not 0 <= delay <= 366 * 86_400:
            raise ValueError(f"invalid delay {delay}: it must be 0 seconds to 366 days")
        super().__init__(reason)
        self.delay = delay

    def __reduce__(self) -> tuple[Any, ...]:
        # The default would call the constructor without `delay`.
        return _without_constructor, (type(self), self.args), vars(self)


def _without_constructor(kind: type[Exception], arguments: tuple[object, ...]) -> Exception:
    return kind.__new__(kind, *arguments)


class Reject(Exception):
    """Raise this in a handler to make its message or record a dead letter at once, with this text as its error.

    For a consumer without a `dead_letter_topic`, it is an ordinary failure.
    """


def describe(failure: BaseException) -> str:
    """Return the text of a handler's failure for the broker."""
    try:
        text = str(failure) if isinstance(failure, Reject | Retry) else f"{type(failure).__name__}: {failure}"
    except BaseException as error:
        text = f"{type(failure).__name__}, whose __str__ raised {type(error).__name__}"
    return clip(text, MAX_ERROR_BYTES)


def clip(text: str, limit: int) -> str:
    """Return the start of a text that is valid UTF-8 of at most `limit` bytes."""
    return text[:limit].encode(errors="replace")[:limit].decode(errors="ignore")
