"""Accepts records into their lanes, with bounded memory."""

import asyncio
import concurrent.futures
import threading
import time
import weakref
from collections import deque
from typing import Any

from ._backlog import MAX_REQUEST_BYTES, MAX_REQUEST_ROOM, PIPELINE_BYTES, Backlog, Batch, Share
from ._connection import Connection
from ._encoding import Outgoing, Single, Target
from ._errors import Closed, Error
from ._lane import Lane, closed_error, warn_of_failure
from ._results import Reporter
from ._runtime import Runtime
from ._single import SingleLane

MAX_HELD_BYTES = 32 << 20
# A destination that holds less than its reserve may exceed that limit, so that a full one does not stop the others.
RESERVE_BYTES = 1 << 20
MAX_HELD_WITH_RESERVES_BYTES = 64 << 20
# No broker accepts a larger request.
MAX_RECORD_BYTES = 16 << 20
# By then, a request that the lane gave up is no longer on its way.
FORGET_AFTER = 600.0

type _Destination = tuple[str, bool]


class Admission(concurrent.futures.Future[Any]):
    """Resolved with a record's future when the record no longer waits for room. Cancelling it withdraws the record."""

    def __init__(self, outgoing: Outgoing) -> None:
        super().__init__()
        self.outgoing = outgoing


class Outbox:
    """The lanes of a client. Any thread can add records; the coroutines run in the library's loop."""

    def __init__(self, runtime: Runtime, connection: Connection, reporter: Reporter, timeout: float) -> None:
        self._runtime, self._connection, self._reporter, self._timeout = runtime, connection, reporter, timeout
        self._lock = threading.Lock()
        self._lanes: dict[Target, Lane] = {}
        self._held = 0
        self._shares: weakref.WeakValueDictionary[_Destination, Share] = weakref.WeakValueDictionary()
        self._waiting: dict[_Destination, deque[Admission]] = {}
        self._closed = False
        self._progress = asyncio.Event()

    def add(self, outgoing: Outgoing) -> Any:
        """Accept a record and return its future, or return an Admission behind the earlier ones of its destination."""
        target, item, size = outgoing
        if size > MAX_RECORD_BYTES:
            error = Error("MESSAGE_TOO_LARGE", f"the write is larger than {MAX_RECORD_BYTES} bytes")
            warn_of_failure(target[0], 1, error)
            return self._refuse(error)
        with self._lock:
            if self._closed:
                raise Closed
            is_plenty = not self._waiting and self._held + size <= MAX_HELD_BYTES
            if is_plenty or (target[:2] not in self._waiting and self._has_room(target[:2], size)):
                return self._accept(target, item, size)
            self._runtime.refuse_waiting()
            admission = Admission(outgoing)
            self._waiting.setdefault(target[:2], deque()).append(admission)
        admission.add_done_callback(lambda own: self._runtime.soon(self._admit) if own.cancelled() else None)
        return admission

    def unconfirmed(self) -> int:
        """Return how many records have no result yet."""
        with self._lock:
            held = sum(len(batch.left) for lane in self._lanes.values() for batch in lane.backlog.batches)
            return held + sum(map(len, self._waiting.values()))

    async def flush(self) -> None:
        """Wait until every record that was added so far has its result."""
        with self._lock:
            admissions = [admission for waiters in self._waiting.values() for admission in waiters]
        for admission in admissions:
            while not admission.done():
                await self._progress.wait()
        with self._lock:
            marks = [(lane.backlog, lane.backlog.added) for lane in self._lanes.values()]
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
            lanes, waiting = self._lanes, self._waiting
            self._lanes, self._waiting = {}, {}
        counts = [lane.abort() for lane in lanes.values()]
        for lane in lanes.values():
            lane.backlog.finished = lane.backlog.added
            if lane.task:
                lane.task.cancel()
            if lane.expiry:
                lane.expiry.cancel()
        for (name, _), waiters in waiting.items():
            if admissions := [admission for admission in waiters if admission.set_running_or_notify_cancel()]:
                counts.append((len(admissions), 0))
                warn_of_failure(name, len(admissions), closed_error(None))
            for admission in admissions:
                lane_error = lanes[target].last_error if (target := admission.outgoing[0]) in lanes else None
                admission.set_result(self._refuse(closed_error(lane_error)))
        self._note_progress()
        return sum(not_written for not_written, _ in counts), sum(unknown for _, unknown in counts)

    def _refuse(self, error: Error) -> Any:
        """Return the future of a record that was not accepted."""
        results = self._reporter.results()
        future = results.add()
        results.settle([0], [error._with_outcome(False)])
        return future

    def _has_room(self, destination: _Destination, size: int) -> bool:
        if (total := self._held + size) <= MAX_HELD_BYTES:
            return True
        share = self._shares.get(destination)
        return total <= MAX_HELD_WITH_RESERVES_BYTES and (share is None or share.held < RESERVE_BYTES)

    def _accept(self, target: Target, item: bytes, size: int) -> Any:
        """Put a record in its lane, and return its future. The caller has the lock."""
        if (lane := self._lanes.get(target)) is None:
            share = self._shares.setdefault(target[:2], Share())
            parts = self._connection, Backlog(target, share, self._lock), self._timeout
            lane = SingleLane(*parts, target[2]) if isinstance(target[2], Single) else Lane(*parts)
            self._lanes[target] = lane
        backlog = lane.backlog
        is_idle, batch = not backlog.batches, backlog.open
        if batch is None or batch.encoded + len(item) > MAX_REQUEST_BYTES or batch.size + size > MAX_REQUEST_ROOM:
            backlog.open = batch = Batch(self._reporter.results())
            backlog.batches.append(batch)
        future, encoded = batch.results.add(), batch.encoded
        batch.items.append(item)
        batch.accepted_at.append(time.monotonic())
        batch.encoded += len(item)
        batch.size += size
        backlog.added += size
        self._held += size
        backlog.share.held += size
        if is_idle:
            self._runtime.soon(self._start, lane)
        elif encoded < PIPELINE_BYTES <= batch.encoded:
            self._runtime.soon(lane.send_more)
        return future

    def _admit(self) -> None:
        """Accept the waiting records that have room now."""
        admitted = []
        with self._lock:
            for destination, waiters in list(self._waiting.items()):
                while waiters and (waiters[0].cancelled() or self._has_room(destination, waiters[0].outgoing[2])):
                    if (admission := waiters.popleft()).set_running_or_notify_cancel():
                        admitted.append((admission, self._accept(*admission.outgoing)))
                if not waiters:
                    del self._waiting[destination]
        for admission, future in admitted:
            admission.set_result(future)
        self._note_progress()

    def _note_progress(self) -> None:
        self._progress.set()
        self._progress.clear()

    def _start(self, lane: Lane) -> None:
        if lane.expiry:
            lane.expiry.cancel()
        # `abort` may have taken the lane meanwhile.
        if lane.backlog.target in self._lanes:
            lane.task = self._runtime.loop.create_task(self._drain(lane))

    async def _drain(self, lane: Lane) -> None:
        idle, backlog = False, lane.backlog
        while not idle:
            await lane.deliver()
            # The records keep their room until then, so slow callbacks cannot let results pile up.
            await self._reporter.wait()
            with self._lock:
                size = backlog.batches.popleft().size
                self._held -= size
                backlog.share.held -= size
                backlog.finished += size
                idle = not backlog.batches
            self._admit()
        if isinstance(lane, SingleLane):
            self._forget(backlog)
        else:
            lane.expiry = self._runtime.loop.call_later(FORGET_AFTER, self._forget, backlog)

    def _forget(self, backlog: Backlog) -> None:
        with self._lock:
            if not backlog.batches:
                del self._lanes[backlog.target]
