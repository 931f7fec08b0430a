"""Collects records into requests, with bounded memory."""

import asyncio
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from ._connection import Connection
from ._errors import Error
from ._lane import Entry, Lane, Result, Target, fail
from ._options import milliseconds
from ._records import Headers, encode_headers
from .v1.common_pb2 import Record
from .v1.queues_pb2 import OutgoingMessage

MAX_HELD_BYTES = 32 << 20
MAX_REQUEST_BYTES = 4 << 20
MAX_REQUEST_RECORDS = 10_000
# No broker accepts a larger request.
MAX_RECORD_BYTES = 16 << 20
# What each record counts beyond its contents, so that tiny ones cannot pile up without limit.
RECORD_OVERHEAD = 256
# By then, a request that the lane gave up is no longer on its way.
FORGET_AFTER = 600.0


class Outgoing(NamedTuple):
    """An encoded record with its target and size."""

    target: Target
    item: Record | OutgoingMessage
    size: int


@dataclass
class _Backlog:
    lane: Lane
    entries: deque[Entry] = field(default_factory=deque)
    added: int = 0
    finished: int = 0
    task: "asyncio.Task[None] | None" = None
    expiry: asyncio.TimerHandle | None = None


class Outbox:
    """The lanes of a client. Any thread can encode and add records; the coroutines run in the event loop."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        connection: Connection,
        timeout: float,
        traceparent: Callable[[], str | None] | None,
    ) -> None:
        self._loop, self._connection, self._timeout, self._traceparent = loop, connection, timeout, traceparent
        self._lock = threading.Lock()
        self._backlogs: dict[Target, _Backlog] = {}
        self._held = self._waiting = 0
        self._closed = False
        self._turn, self._progress = asyncio.Lock(), asyncio.Event()

    def record(
        self,
        topic: str,
        value: bytes | None,
        *,
        key: bytes | None = None,
        headers: Headers = (),
        traceparent: str | None = None,
        partition: int | None = None,
        timestamp_ms: int = 0,
    ) -> Outgoing:
        """Encode a record for a topic."""
        if partition is not None and not 0 <= partition < 1 << 31:
            raise ValueError(f"invalid partition {partition}: it must be the index of a partition, from 0")
        item = Record(key=key, value=value, timestamp_ms=timestamp_ms)
        size = len(key or b"") + len(value or b"") + self._add_headers(item, headers, traceparent)
        return Outgoing(Target(topic, False, partition), item, size + RECORD_OVERHEAD)

    def message(
        self,
        queue: str,
        body: bytes,
        *,
        key: bytes | None = None,
        headers: Headers = (),
        traceparent: str | None = None,
        delay: float | None = None,
        ttl: float | None = None,
        priority: int = 0,
        dedup_id: str = "",
    ) -> Outgoing:
        """Encode a message for a queue."""
        delay_ms, ttl_ms = milliseconds("delay", delay), milliseconds("ttl", ttl)
        item = OutgoingMessage(
            body=body, key=key, delay_ms=delay_ms, ttl_ms=ttl_ms, priority=priority, dedup_id=dedup_id
        )
        size = len(key or b"") + len(body) + len(dedup_id) + self._add_headers(item, headers, traceparent)
        return Outgoing(Target(queue, True), item, size + RECORD_OVERHEAD)

    def _add_headers(self, item: Record | OutgoingMessage, headers: Headers, traceparent: str | None) -> int:
        if traceparent is None and self._traceparent:
            traceparent = self._traceparent()
        if not headers and not traceparent:
            return 0
        item.headers.extend(encode_headers(headers, traceparent))
        return sum(header.ByteSize() + 4 for header in item.headers)

    def try_add(self, outgoing: Outgoing, result: Result, *, first: bool = False) -> bool:
        """Accept a record, unless memory is short or, without `first`, other records are waiting for it."""
        target, item, size = outgoing
        entry = Entry(item, size, result, time.monotonic())
        if size > MAX_RECORD_BYTES:
            fail(target, [entry], Error("MESSAGE_TOO_LARGE", f"the record is larger than {MAX_RECORD_BYTES} bytes"))
            return True
        with self._lock:
            if self._closed and not first:
                raise RuntimeError("the client is closed")
            if self._held + size > MAX_HELD_BYTES or (self._waiting and not first):
                return False
            if (backlog := self._backlogs.get(target)) is None:
                backlog = self._backlogs[target] = _Backlog(Lane(self._connection, target))
            # The loop takes entries without the lock, so this one must be there before the lane starts.
            backlog.entries.append(entry)
            if backlog.added == backlog.finished:
                self._loop.call_soon_threadsafe(self._start, target, backlog)
            backlog.added += 1
            self._held += size
        return True

    async def add(self, outgoing: Outgoing, result: Result) -> None:
        """Accept a record as soon as there is room. Callers take turns, which keeps their records in order."""
        if self.try_add(outgoing, result):
            return
        self._waiting += 1
        try:
            async with self._turn:
                while not self.try_add(outgoing, result, first=True):
                    await self._progress.wait()
        finally:
            self._waiting -= 1

    async def flush(self) -> None:
        """Wait until every record that was added so far has its result."""
        async with self._turn:
            with self._lock:
                marks = [(backlog, backlog.added) for backlog in self._backlogs.values()]
        for backlog, added in marks:
            while backlog.finished < added:
                await self._progress.wait()

    async def close(self) -> None:
        """Refuse new records, and wait for the others."""
        with self._lock:
            self._closed = True
        await self.flush()
        for backlog in self._backlogs.values():
            if backlog.expiry:
                backlog.expiry.cancel()

    def _start(self, target: Target, backlog: _Backlog) -> None:
        if backlog.expiry:
            backlog.expiry.cancel()
        backlog.task = self._loop.create_task(self._drain(target, backlog))

    async def _drain(self, target: Target, backlog: _Backlog) -> None:
        idle = False
        while not idle:
            now = time.monotonic()
            batch, size, expired = self._take(backlog.entries, now - self._timeout)
            try:
                await backlog.lane.deliver(batch, now if expired else now + self._timeout)
            except Exception as error:
                # Callers wait for these results, so even a malformed response must end in one.
                for entry in batch:
                    entry.error, entry.in_doubt = None, True
                fail(target, batch, Error("INTERNAL", f"cannot deliver the record: {error!r}"))
            with self._lock:
                self._held -= size
                backlog.finished += len(batch)
                idle = backlog.added == backlog.finished
            self._progress.set()
            self._progress.clear()
        backlog.expiry = self._loop.call_later(FORGET_AFTER, self._forget, target, backlog)

    @staticmethod
    def _take(entries: deque[Entry], cutoff: float) -> tuple[list[Entry], int, bool]:
        """Remove the next request's records. Either all of them were queued before the cutoff, or none."""
        batch = [entries.popleft()]
        size, expired = batch[0].size, batch[0].queued_at < cutoff
        while entries and len(batch) < MAX_REQUEST_RECORDS:
            entry = entries[0]
            if size + entry.size > MAX_REQUEST_BYTES or (entry.queued_at < cutoff) != expired:
                break
            batch.append(entries.popleft())
            size += entry.size
        return batch, size, expired

    def _forget(self, target: Target, backlog: _Backlog) -> None:
        with self._lock:
            if backlog.added == backlog.finished:
                del self._backlogs[target]
