"""Collects records into requests, with bounded memory."""

import asyncio
import concurrent.futures
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from ._connection import Connection
from ._errors import Closed, Error
from ._lane import Entry, Lane, Result, Target, complete, fail
from ._options import milliseconds
from ._records import Bytes, Headers, copied, encode_headers
from ._results import Reporter
from ._runtime import Runtime
from .v1.common_pb2 import Record
from .v1.queues_pb2 import OutgoingMessage

MAX_HELD_BYTES = 32 << 20
# A destination that holds less than its reserve may exceed that limit, so that a full one does not stop the others.
RESERVE_BYTES = 1 << 20
MAX_HELD_WITH_RESERVES_BYTES = 64 << 20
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


Admission: TypeAlias = "concurrent.futures.Future[None]"
"""Resolved when a record no longer waits for room. Cancelling it withdraws the record."""
_Destination: TypeAlias = tuple[str, bool]


class _Waiter(NamedTuple):
    outgoing: Outgoing
    result: Result
    admission: Admission


@dataclass
class _Backlog:
    lane: Lane
    batch: list[Entry] = field(default_factory=list)
    entries: deque[Entry] = field(default_factory=deque)
    added: int = 0
    finished: int = 0
    task: "asyncio.Task[None] | None" = None
    expiry: asyncio.TimerHandle | None = None


class Outbox:
    """The lanes of a client. Any thread can encode and add records; the coroutines run in the library's loop."""

    def __init__(
        self,
        runtime: Runtime,
        connection: Connection,
        reporter: Reporter,
        timeout: float,
        traceparent: Callable[[], str | None] | None,
    ) -> None:
        self._runtime, self._connection, self._reporter = runtime, connection, reporter
        self._timeout, self._traceparent = timeout, traceparent
        self._lock = threading.Lock()
        self._backlogs: dict[Target, _Backlog] = {}
        self._held = 0
        self._held_by: dict[_Destination, int] = {}
        self._waiting: dict[_Destination, deque[_Waiter]] = {}
        self._closed = False
        self._progress = asyncio.Event()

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
    ) -> Outgoing:
        """Encode a record for a topic."""
        if partition is not None and not 0 <= partition < 1 << 31:
            raise ValueError(f"invalid partition {partition}: it must be the index of a partition, from 0")
        key, value = copied(key), copied(value)
        item = Record(key=key, value=value, timestamp_ms=timestamp_ms)
        size = len(key or b"") + len(value or b"") + self._add_headers(item, headers, traceparent)
        return Outgoing(Target(topic, False, partition), item, size + RECORD_OVERHEAD)

    def message(
        self,
        queue: str,
        body: Bytes,
        *,
        key: Bytes | None = None,
        headers: Headers = (),
        traceparent: str | None = None,
        delay: float | None = None,
        ttl: float | None = None,
        priority: int = 0,
        dedup_id: str = "",
    ) -> Outgoing:
        """Encode a message for a queue."""
        delay_ms, ttl_ms = milliseconds("delay", delay), milliseconds("ttl", ttl)
        key, body = copied(key), body if isinstance(body, bytes) else memoryview(body).tobytes()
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

    def add(self, outgoing: Outgoing, result: Result) -> "Admission | None":
        """Accept a record and return None, or let it wait for room behind the earlier ones of its destination."""
        if outgoing.size > MAX_RECORD_BYTES:
            error = Error("MESSAGE_TOO_LARGE", f"the record is larger than {MAX_RECORD_BYTES} bytes")
            fail(complete, outgoing.target, [Entry(None, 0, result, 0)], error)
            return None
        destination = outgoing.target[:2]
        with self._lock:
            if self._closed:
                raise Closed
            if destination not in self._waiting and self._has_room(destination, outgoing.size):
                self._accept(destination, outgoing, result)
                return None
            self._runtime.refuse_waiting()
            admission: Admission = concurrent.futures.Future()
            self._waiting.setdefault(destination, deque()).append(_Waiter(outgoing, result, admission))
        admission.add_done_callback(lambda _: self._runtime.soon(self._admit) if admission.cancelled() else None)
        return admission

    def unconfirmed(self) -> int:
        """Return how many records have no result yet."""
        with self._lock:
            held = sum(len(b.entries) + sum(not e.reported for e in b.batch) for b in self._backlogs.values())
            return held + sum(map(len, self._waiting.values()))

    async def flush(self) -> None:
        """Wait until every record that was added so far has its result."""
        with self._lock:
            admissions = [waiter.admission for waiters in self._waiting.values() for waiter in waiters]
        for admission in admissions:
            while not admission.done():
                await self._progress.wait()
        with self._lock:
            marks = [(backlog, backlog.added) for backlog in self._backlogs.values()]
        for backlog, added in marks:
            while backlog.finished < added:
                await self._progress.wait()
        if self._closed:
            # `abort` does not wait for the futures that it fails.
            await self._reporter.wait()

    async def close(self) -> None:
        """Refuse new records, and wait for the others."""
        with self._lock:
            self._closed = True
        await self.flush()

    async def abort(self) -> tuple[int, int]:
        """Refuse new records, and fail the others. Return how many were not written, and how many are in doubt."""
        with self._lock:
            self._closed = True
            backlogs, waiting = self._backlogs, self._waiting
            self._backlogs, self._waiting = {}, {}
        for backlog in backlogs.values():
            if backlog.task:
                backlog.task.cancel()
            if backlog.expiry:
                backlog.expiry.cancel()
        # A cancelled lane marks the records of its request as in doubt.
        if tasks := [backlog.task for backlog in backlogs.values() if backlog.task]:
            await asyncio.wait(tasks)
        left = {target: [e for e in (*b.batch, *b.entries) if not e.reported] for target, b in backlogs.items()}
        waiters = [w for queue in waiting.values() for w in queue if w.admission.set_running_or_notify_cancel()]
        for outgoing, result, _ in waiters:
            left.setdefault(outgoing.target, []).append(Entry(None, 0, result, 0))
        for target, entries in left.items():
            self._expire(target, entries, backlogs[target].lane.last_error if target in backlogs else None)
        for waiter in waiters:
            waiter.admission.set_result(None)
        for backlog in backlogs.values():
            backlog.finished = backlog.added
        self._note_progress()
        unknown = sum(entry.in_doubt for entries in left.values() for entry in entries)
        return sum(map(len, left.values())) - unknown, unknown

    def _expire(self, target: Target, entries: list[Entry], last: Error | None) -> None:
        def closed(cause: Error | None) -> Error:
            text = "the client was closed before the record was confirmed"
            return Error("DEADLINE_EXCEEDED", f"{text}; the last error was: {cause}" if cause else text, retryable=True)

        for entry in entries:
            entry.error = entry.error and closed(entry.error)
        fail(self._reporter.report, target, entries, closed(last))

    def _has_room(self, destination: _Destination, size: int) -> bool:
        if (total := self._held + size) <= MAX_HELD_BYTES:
            return True
        return total <= MAX_HELD_WITH_RESERVES_BYTES and self._held_by.get(destination, 0) < RESERVE_BYTES

    def _accept(self, destination: _Destination, outgoing: Outgoing, result: Result) -> None:
        """Put a record in its lane. The caller has the lock."""
        target, item, size = outgoing
        if (backlog := self._backlogs.get(target)) is None:
            backlog = self._backlogs[target] = _Backlog(Lane(self._connection, target, self._reporter.report))
        # The loop takes entries without the lock, so this one must be there before the lane starts.
        backlog.entries.append(Entry(item, size, result, time.monotonic()))
        if backlog.added == backlog.finished:
            self._runtime.soon(self._start, target, backlog)
        backlog.added += 1
        self._held += size
        self._held_by[destination] = self._held_by.get(destination, 0) + size

    def _admit(self) -> None:
        """Accept the waiting records that have room now."""
        admitted = []
        with self._lock:
            for destination, waiters in list(self._waiting.items()):
                while waiters and (
                    waiters[0].admission.cancelled() or self._has_room(destination, waiters[0].outgoing.size)
                ):
                    outgoing, result, admission = waiters.popleft()
                    if admission.set_running_or_notify_cancel():
                        self._accept(destination, outgoing, result)
                        admitted.append(admission)
                if not waiters:
                    del self._waiting[destination]
        for admission in admitted:
            admission.set_result(None)
        self._note_progress()

    def _note_progress(self) -> None:
        self._progress.set()
        self._progress.clear()

    def _start(self, target: Target, backlog: _Backlog) -> None:
        if backlog.expiry:
            backlog.expiry.cancel()
        # `abort` may have taken the backlog meanwhile.
        if target in self._backlogs:
            backlog.task = self._runtime.loop.create_task(self._drain(target, backlog))

    async def _drain(self, target: Target, backlog: _Backlog) -> None:
        idle, destination = False, target[:2]
        while not idle:
            now = time.monotonic()
            backlog.batch, size, expired = self._take(backlog.entries, now - self._timeout)
            try:
                await backlog.lane.deliver(backlog.batch, now if expired else now + self._timeout)
            except Exception as error:
                # Callers wait for these results, so even a malformed response must end in one.
                for entry in backlog.batch:
                    entry.error, entry.in_doubt = None, True
                failure = Error("INTERNAL", f"cannot deliver the record: {error!r}")
                fail(self._reporter.report, target, backlog.batch, failure)
            # The records keep their room until then, so slow callbacks cannot let results pile up.
            await self._reporter.wait()
            with self._lock:
                self._held -= size
                if left := self._held_by.pop(destination) - size:
                    self._held_by[destination] = left
                backlog.finished += len(backlog.batch)
                backlog.batch, idle = [], backlog.added == backlog.finished
            self._admit()
        backlog.expiry = self._runtime.loop.call_later(FORGET_AFTER, self._forget, target, backlog)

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
