"""The values that applications pass and receive."""

import enum
import threading
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Any, NamedTuple

from ._errors import Error
from .v1 import common_pb2, consumer_pb2, messages_pb2, queues_pb2

type Bytes = bytes | bytearray | memoryview | str
"""Data to write. The client copies it, so the caller can reuse a buffer. Text is encoded as UTF-8."""
type Headers = Mapping[str, Bytes | None] | Sequence[tuple[str, Bytes | None]]
"""Headers to write. Use a sequence of pairs to repeat a name."""
type Row = tuple[int, bytes | None, bytes | None, tuple[tuple[str, bytes | None], ...], int, int]
"""A record's position, key, value, headers, timestamp and offset. A handler cannot change it before a retry."""


class _WithHeaders:
    __slots__ = ()
    headers: Sequence[tuple[str, bytes | None]]

    def header(self, name: str) -> bytes | None:
        """Return the value of the last header with this name, or None."""
        return next((value for key, value in reversed(self.headers) if key == name), None)

    @property
    def traceparent(self) -> str | None:
        """The W3C trace context that the sender attached, or None."""
        value = self.header("traceparent")
        return None if value is None else value.decode(errors="replace")


class Cancellation(threading.Event):
    """An event that can be pickled. The copy does not follow the original."""

    def __reduce__(self) -> tuple[Any, ...]:
        return Cancellation, (), {"_flag": self.is_set()}


class _Cancellable(_WithHeaders):
    # It is no field, so it costs nothing for a record that lacks it, and `asdict` and comparisons leave it out.
    __slots__ = ("_cancelled",)

    @property
    def cancelled(self) -> threading.Event:
        """With `cancel_on_loss`, set if the partition is lost during this call, so the handler should return."""
        return getattr(self, "_cancelled", None) or Cancellation()


@dataclass(slots=True, init=False)
class Record(_Cancellable):
    """A record of a topic. A missing key or value is None, which differs from an empty one."""

    topic: str
    partition: int
    offset: int
    """Identifies the record in its partition. A redriven record keeps the offset and the time of its original."""
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]] = ()
    timestamp_ms: int = 0
    """Milliseconds since the Unix epoch."""
    position: int = -1
    """Where it was read, for seeking and for storing progress. It is the offset, unless the record was redriven."""

    # A `__post_init__` would cost a further call for each record.
    def __init__(
        self,
        topic: str,
        partition: int,
        offset: int,
        key: bytes | None,
        value: bytes | None,
        headers: Sequence[tuple[str, bytes | None]] = (),
        timestamp_ms: int = 0,
        position: int = -1,
    ) -> None:
        self.topic = topic
        self.partition = partition
        self.offset = offset
        self.key = key
        self.value = value
        self.headers = headers
        self.timestamp_ms = timestamp_ms
        self.position = offset if position < 0 else position


@dataclass(slots=True)
class Message(_WithHeaders):
    """A message of a queue, which is leased to this worker."""

    id: str
    """The same for every delivery."""
    body: bytes
    key: bytes | None = None
    headers: Sequence[tuple[str, bytes | None]] = ()
    deliveries: int = 1
    """The number of deliveries, including this one."""
    sent_ms: int = 0
    """When it was sent, in milliseconds since the Unix epoch."""
    dead_letter: queues_pb2.DeadLetter | None = None
    """Where it comes from and why, if another queue gave it up."""
    cancelled: threading.Event = field(default_factory=threading.Event)
    """Set when the lease is lost. Another worker may have the message then, so the handler should return.

    A pickled message has an event of its own, which does not follow the lease.
    """

    def __copy__(self) -> Message:
        return replace(self)

    def __getstate__(self) -> dict[str, Any]:
        return {each.name: getattr(self, each.name) for each in fields(self)} | {"cancelled": self.cancelled.is_set()}

    def __setstate__(self, state: dict[str, Any]) -> None:
        for name, value in (state | {"cancelled": threading.Event()}).items():
            setattr(self, name, value)
        if state["cancelled"]:
            self.cancelled.set()


@dataclass(slots=True)
class Output:
    """A record that a transformation or an atomic publish writes."""

    topic: str
    value: Bytes | None
    key: Bytes | None = None
    headers: Headers = ()


class Published(NamedTuple):
    """Where a record or message is stored. The offset is -1 if a retry found it written at an unknown offset."""

    partition: int
    offset: int
    id: str = ""
    """The id of a queue's message. Empty for a topic, and if the offset is unknown."""


class Gap(NamedTuple):
    """The offsets from `start` to before `end`, whose records no longer exist."""

    topic: str
    partition: int
    start: int
    end: int
    reason: str
    """One of TRIMMED, COMPACTED and DATA_LOSS."""


class Unreadable(NamedTuple):
    """A partition that the broker cannot read at present. It keeps trying."""

    topic: str
    partition: int
    error: Error


class Action(enum.Enum):
    """What a consumer does after its handler has failed."""

    RETRY = enum.auto()
    """Call the handler again with the same record after a backoff, unless it is due to become a dead letter."""
    SKIP = enum.auto()
    """Continue with the next record."""
    STOP = enum.auto()
    """Commit the earlier records, and raise the handler's exception."""


def copied(data: Bytes | None) -> bytes | None:
    """Return immutable data. Anything that is neither text nor a buffer, such as a number, raises TypeError."""
    if data is None or isinstance(data, bytes):
        return data
    return data.encode() if isinstance(data, str) else memoryview(data).tobytes()


def with_defaults(headers: Headers, trace: Mapping[str, Bytes | None]) -> Headers:
    """Add the missing headers of a trace context, unless the headers have a `traceparent` of their own."""
    pairs = list(headers.items() if isinstance(headers, Mapping) else headers or ())
    names = {name for name, _ in pairs}
    return pairs if "traceparent" in names else pairs + [pair for pair in trace.items() if pair[0] not in names]


def encode_headers(headers: Headers, traceparent: str | None) -> list[common_pb2.Header]:
    """Return the headers for a request, with `traceparent` unless they have their own."""
    pairs = headers.items() if isinstance(headers, Mapping) else headers
    encoded = [common_pb2.Header(key=key, value=copied(value)) for key, value in pairs]
    if traceparent and all(header.key != "traceparent" for header in encoded):
        encoded.append(common_pb2.Header(key="traceparent", value=traceparent.encode()))
    return encoded


def _decode_headers(headers: Iterable[common_pb2.Header]) -> list[tuple[str, bytes | None]]:
    return [(header.key, header.value if header.HasField("value") else None) for header in headers]


def decode_row(raw: common_pb2.Record | messages_pb2.ConsumedRecord) -> Row:
    """Convert a record that the broker has decoded."""
    key = raw.key or (b"" if raw.HasField("key") else None)
    value = raw.value or (b"" if raw.HasField("value") else None)
    offset = raw.offset
    return offset, key, value, tuple(_decode_headers(raw.headers)) if raw.headers else (), raw.timestamp_ms, offset


def to_record(topic: str, partition: int, row: Row) -> Record:
    """Return a Record that shares nothing mutable with any other."""
    position, key, value, headers, timestamp_ms, offset = row
    return Record(topic, partition, offset, key, value, list(headers) if headers else (), timestamp_ms, position)


def decode_gap(topic: str, partition: int, raw: consumer_pb2.Gap) -> Gap:
    """Convert a gap of a response."""
    kinds = consumer_pb2.Gap.Kind
    reason = kinds.Name(raw.kind).removeprefix("KIND_") if raw.kind in kinds.values() else "UNSPECIFIED"
    return Gap(topic, partition, getattr(raw, "from"), raw.to, reason)


def decode_unreadable(raw: messages_pb2.ConsumeFailure) -> Unreadable:
    """Convert a failure of a response."""
    return Unreadable(raw.topic, raw.partition, Error.from_item(raw.error))


def decode_message(raw: queues_pb2.QueueMessage) -> Message:
    """Convert a message of a response."""
    key = raw.key if raw.HasField("key") else None
    origin = raw.dead_letter if raw.HasField("dead_letter") else None
    return Message(raw.id, raw.body, key, _decode_headers(raw.headers), raw.deliveries, raw.sent_ms, origin)
