"""Encodes each record once, so that a request is only the concatenation of its records."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import lru_cache

from ._durations import Duration
from ._options import milliseconds
from ._records import Bytes, Headers, Output, Published, copied, encode_headers
from .v1.common_pb2 import Record
from .v1.queues_pb2 import OutgoingMessage, SendRequest

type Target = tuple[str, bool, int | Single | None]
"""Where a lane writes: a name, whether that is a queue, and the partition if the caller has named one.

A Single equals no other, so it has a lane to itself.
"""
type Outgoing = tuple[Target, bytes, int]
"""A target, an encoded RecordList or SendRequest with one item, and the room that it takes."""

# What each record counts beyond its encoding, so that tiny ones cannot pile up without limit.
RECORD_OVERHEAD = 128
# This keeps a request within the broker's limit of 500,000 headers.
HEADER_OVERHEAD = 8
MAX_IDEMPOTENCY_KEY_BYTES = 128
MAX_ATOMIC_RECORDS = 100_000


@dataclass(eq=False, slots=True)
class Single:
    """A publish that needs a request of its own."""

    partition: int | None
    idempotency_key: str = ""
    atomic: bool = False
    count: int = 1
    published: list[Published] = field(default_factory=list)
    """Where its records are stored, once they are written."""


class Encoder:
    """Any thread can use it."""

    def __init__(self, traceparent: Callable[[], str | None] | None) -> None:
        self._traceparent = traceparent

    def record(
        self,
        topic: str,
        value: Bytes | None,
        *,
        key: Bytes | None = None,
        headers: Headers = (),
        traceparent: str | None = None,
        partition: int | None = None,
        timestamp_ms: int = 0,
        idempotency_key: str | None = None,
    ) -> Outgoing:
        """Encode a record for a topic. Appending its key and value directly is much cheaper than building a message."""
        if partition is not None and not 0 <= partition < 1 << 31:
            raise ValueError(f"invalid partition {partition}: it must be the index of a partition, from 0")
        lane = partition if idempotency_key is None else Single(partition, _checked_key(idempotency_key))
        if type(key) is not bytes or type(value) is not bytes:
            key, value = copied(key), copied(value)
        if traceparent is None and self._traceparent:
            traceparent = self._traceparent()
        if key is not None and value is not None and not (headers or traceparent or timestamp_ms):
            before_key, before_value = _prefixes(len(key), len(value))
            item = b"".join((before_key, key, before_value, value))
            return (topic, False, lane), item, len(item) + RECORD_OVERHEAD
        head, tail, overhead = b"", b"", RECORD_OVERHEAD
        if key is not None:
            head = _prefix(1, len(key)) + key
        if value is None:
            value = b""
        else:
            head += _prefix(2, len(value))
        if headers or traceparent or timestamp_ms:
            rest = Record(headers=encode_headers(headers or (), traceparent), timestamp_ms=timestamp_ms)
            tail = rest.SerializeToString()
            overhead += HEADER_OVERHEAD * len(rest.headers)
        item = b"".join((_prefix(1, len(head) + len(value) + len(tail)), head, value, tail))
        return (topic, False, lane), item, len(item) + overhead

    def atomic(self, records: Iterable[Output], partition: int | None) -> Outgoing:
        """Encode the records of an atomic publish as one item."""
        encoded = [
            self.record(own.topic, own.value, key=own.key, headers=own.headers, partition=partition) for own in records
        ]
        if not 0 < len(encoded) <= MAX_ATOMIC_RECORDS:
            raise ValueError(f"an atomic publish needs 1 to {MAX_ATOMIC_RECORDS} records, but has {len(encoded)}")
        topic, *others = dict.fromkeys(target[0] for target, _, _ in encoded)
        if others:
            raise ValueError(f"an atomic publish writes to one topic, but has records for {topic!r} and {others[0]!r}")
        item = b"".join(item for _, item, _ in encoded)
        return (topic, False, Single(partition, atomic=True, count=len(encoded))), item, len(item) + RECORD_OVERHEAD

    def message(
        self,
        queue: str,
        body: Bytes,
        *,
        key: Bytes | None = None,
        headers: Headers = (),
        traceparent: str | None = None,
        delay: Duration | None = None,
        ttl: Duration | None = None,
        priority: int = 0,
        dedup_id: str = "",
    ) -> Outgoing:
        """Encode a message for a queue."""
        delay_ms, ttl_ms = milliseconds("delay", delay), milliseconds("ttl", ttl)
        if body is None:
            raise TypeError("a message needs a body, which must not be None")
        message = OutgoingMessage(
            body=copied(body), key=copied(key), delay_ms=delay_ms, ttl_ms=ttl_ms, priority=priority, dedup_id=dedup_id
        )
        if traceparent is None and self._traceparent:
            traceparent = self._traceparent()
        if headers or traceparent:
            message.headers.extend(encode_headers(headers or (), traceparent))
        item = SendRequest(messages=[message]).SerializeToString()
        return (queue, True, None), item, len(item) + RECORD_OVERHEAD + HEADER_OVERHEAD * len(message.headers)


def _checked_key(key: str) -> str:
    if not isinstance(key, str) or not 0 < len(key.encode()) <= MAX_IDEMPOTENCY_KEY_BYTES:
        raise ValueError(f"invalid idempotency_key {key!r}: it must be text of 1 to {MAX_IDEMPOTENCY_KEY_BYTES} bytes")
    return key


@lru_cache(4096)
def _prefixes(key: int, value: int) -> tuple[bytes, bytes]:
    """Return what precedes the key and the value of a record that has nothing else, given their lengths."""
    before_key, before_value = _prefix(1, key), _prefix(2, value)
    return _prefix(1, len(before_key) + key + len(before_value) + value) + before_key, before_value


@lru_cache(4096)
def _prefix(field: int, length: int) -> bytes:
    """Return the tag and the length that precede the bytes of a Protobuf field."""
    prefix = [field << 3 | 2]
    while length > 127:
        prefix.append(length & 127 | 128)
        length >>= 7
    return bytes([*prefix, length])
