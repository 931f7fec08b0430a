"""One gRPC request: its messages in both directions, its metadata and its status."""

import asyncio
import base64
import gzip
import math
import re
import struct
import time
from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple, Protocol
from urllib.parse import unquote

import grpc

from .._runtime import Runtime
from .watched import Watched

type Metadata = tuple[tuple[str, str | bytes], ...]

# A record can have 64 MiB if its producer compressed it.
MAX_MESSAGE_BYTES = 65 << 20
_PREFIX = struct.Struct(">BI")
_CODES = {str(code.value[0]): code for code in grpc.StatusCode}
_HTTP_CODES = {
    "400": grpc.StatusCode.INTERNAL,
    "401": grpc.StatusCode.UNAUTHENTICATED,
    "403": grpc.StatusCode.PERMISSION_DENIED,
    "404": grpc.StatusCode.UNIMPLEMENTED,
    **dict.fromkeys(["429", "502", "503", "504"], grpc.StatusCode.UNAVAILABLE),
}
_RESERVED = {":status", "content-type", "grpc-status", "grpc-message", "grpc-encoding", "grpc-accept-encoding"}


class Metadatum(NamedTuple):
    """A received header. Its value is bytes if its key ends in "-bin"."""

    key: str
    value: str | bytes


class Status(NamedTuple):
    """How a request has ended."""

    code: grpc.StatusCode
    details: str
    trailers: Metadata = ()


class Carrier(Protocol):
    """The connection on which a request runs."""

    def update(self, call: Call) -> None:
        """Act on new outgoing messages, on messages that were read, or on the request's end."""


class Call(Watched):
    """Any thread can write, take, cancel and watch. The methods from `headers` on are for the library's loop."""

    def __init__(
        self,
        runtime: Runtime,
        method: str,
        request: bytes | None,
        *,
        timeout: float | None,
        metadata: Iterable[tuple[str, str | bytes]],
        wait_for_ready: bool,
        compress: bool,
    ) -> None:
        """`request` is the only message, or None if the caller will write a stream of them."""
        super().__init__(runtime)
        self.method, self.wait_for_ready, self._compress = method, wait_for_ready, compress
        self.deadline = math.inf if timeout is None else time.monotonic() + timeout
        self._headers = [_encode_metadatum(key, value) for key, value in metadata]
        self._request = None if request is None else self._frame(request)
        self.outgoing: deque[memoryview] = deque([self._request] if self._request else [])
        self.written = request is not None
        """Whether `outgoing` has got its last message."""
        self.sent = False
        """Whether the request's headers have been sent."""
        self.incoming: deque[bytes] = deque()
        self.initial_metadata: Metadata | None = None
        self.status: Status | None = None
        self.cancelled = False
        self.carrier: Carrier | None = None
        self.throttled = False
        """Whether the server gets no more credit until `incoming` is empty."""
        self.timer: asyncio.TimerHandle | None = None
        self._partial = bytearray()
        self._size: int | None = None
        """The size of the message in `_partial`, or None while that holds a prefix."""

    def write(self, message: bytes) -> None:
        """Send a message of a stream."""
        self.outgoing.append(self._frame(message))
        self.runtime.soon(self._update)

    def finish_writing(self) -> None:
        """End the stream of requests."""
        self.written = True
        self.runtime.soon(self._update)

    def is_writable(self) -> bool:
        """Return whether a writer need not wait."""
        return not self.outgoing or self.has_ended()

    def is_readable(self) -> bool:
        """Return whether a reader need not wait."""
        return bool(self.incoming) or self.has_ended()

    def has_responded(self) -> bool:
        """Return whether the initial metadata has arrived, or never will."""
        return self.initial_metadata is not None or self.has_ended()

    def has_ended(self) -> bool:
        """Return whether the request has its status."""
        return self.status is not None

    def take(self) -> bytes | None:
        """Return the next message that has arrived, if there is one."""
        message = self.incoming.popleft() if self.incoming and not self.cancelled else None
        if self.throttled and not self.incoming:
            self.runtime.soon(self._update)
        return message

    def cancel(self, details: str = "the application cancelled the request") -> bool:
        """End the request, and return whether it was still running."""
        if self.status:
            return False
        self.status, self.cancelled = Status(grpc.StatusCode.CANCELLED, details), True
        self.runtime.soon(self._ended)
        return True

    def at_end(self, function: Callable[[], object]) -> None:
        """Call a function once in the library's loop, when the request has ended."""

        def check() -> None:
            if self.status and check in self.listeners:
                self.listeners.remove(check)
                function()

        self.listeners.append(check)
        self.runtime.soon(check)

    def time_remaining(self) -> float | None:
        """Return the seconds until the deadline, if there is one."""
        return None if self.deadline == math.inf else max(self.deadline - time.monotonic(), 0)

    def headers(self) -> list[tuple[str, str]]:
        """Return the HTTP headers that gRPC defines, and the caller's."""
        headers = [("te", "trailers"), ("content-type", "application/grpc"), ("user-agent", "tidemill-python")]
        if self._compress:
            headers.append(("grpc-encoding", "gzip"))
        if (left := self.time_remaining()) is not None:
            # The value has at most eight digits.
            value = f"{math.ceil(left * 1000)}m" if left < 86_400 else f"{min(math.ceil(left), 99_999_999)}S"
            headers.append(("grpc-timeout", value))
        return headers + self._headers

    def rewind(self) -> bool:
        """Prepare to send a request again that the server has not seen. That is possible once, and not for a stream."""
        if self._request is None or self.initial_metadata is not None:
            return False
        self.outgoing, self._request, self.carrier = deque([self._request]), None, None
        return True

    def receive_headers(self, headers: list[tuple[str, str]], is_last: bool) -> None:
        """Accept the response's headers or trailers."""
        named = dict(headers)
        metadata = tuple(_decode_metadatum(key, value) for key, value in headers if key not in _RESERVED)
        if (number := named.get("grpc-status")) is not None:
            code = _CODES.get(number, grpc.StatusCode.UNKNOWN)
            if code is grpc.StatusCode.OK and (self._partial or self._size is not None):
                return self.end(grpc.StatusCode.INTERNAL, "the response ended within a message")
            self.end(code, unquote(named.get("grpc-message", "")), metadata)
        elif (http := named.get(":status", "200")) != "200":
            self.end(_HTTP_CODES.get(http, grpc.StatusCode.UNKNOWN), f"the server returned the HTTP status {http}")
        elif is_last or not named.get("content-type", "").startswith("application/grpc"):
            self.end(grpc.StatusCode.UNKNOWN, "the server's response is not gRPC")
        else:
            self.initial_metadata = metadata
            self.changed()

    def receive_data(self, data: memoryview) -> bool:
        """Copy a part of the response's body, and return whether it has completed a message."""
        completed = False
        while not self.status:
            missing = (_PREFIX.size if self._size is None else self._size) - len(self._partial)
            self._partial += data[:missing]
            if len(data) < missing:
                break
            data, part = data[missing:], self._partial.take_bytes()
            if self._size is None:
                self._begin_message(part)
            else:
                self.incoming.append(part)
                self._size, completed = None, True
        if completed:
            self.changed()
        return completed

    def end(self, code: grpc.StatusCode, details: str, trailers: Metadata = ()) -> None:
        """Set the status, unless there is one."""
        if self.status is None:
            self.status = Status(code, details, trailers)
            self._ended()

    def _begin_message(self, prefix: bytes) -> None:
        compressed, size = _PREFIX.unpack(prefix)
        self._size = size
        if compressed:
            self.end(grpc.StatusCode.INTERNAL, "the server compressed a response, which the client did not offer")
        elif size > MAX_MESSAGE_BYTES:
            details = f"the response is larger than max ({size} vs. {MAX_MESSAGE_BYTES} bytes)"
            self.end(grpc.StatusCode.RESOURCE_EXHAUSTED, details)

    def _ended(self) -> None:
        if self.timer:
            self.timer.cancel()
        self._update()
        self.timer = self.carrier = self._request = None
        self.outgoing.clear()
        self.changed()

    def _update(self) -> None:
        if self.carrier:
            self.carrier.update(self)

    def _frame(self, message: bytes) -> memoryview:
        body = gzip.compress(message) if self._compress else message
        return memoryview(_PREFIX.pack(self._compress, len(body)) + body)


def _encode_metadatum(key: str | bytes, value: str | bytes) -> tuple[str, str]:
    key = key.decode() if isinstance(key, bytes) else key
    if not re.fullmatch(r"[0-9a-z_.-]+", key):
        raise ValueError(f"invalid metadata key {key!r}: expected lower-case letters, digits, '_', '.' and '-'")
    raw = value.encode() if isinstance(value, str) else value
    if key.endswith("-bin"):
        return key, base64.b64encode(raw).rstrip(b"=").decode()
    if not re.fullmatch(rb"[ -~]*", raw):
        raise ValueError(f"invalid value of the metadata {key!r}: expected printable ASCII, or a key that ends in -bin")
    return key, raw.decode()


def _decode_metadatum(key: str, value: str) -> Metadatum:
    return Metadatum(key, base64.b64decode(value + "==") if key.endswith("-bin") else value)
