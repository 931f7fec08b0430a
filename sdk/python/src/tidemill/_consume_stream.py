"""One ConsumeStream: it sorts the responses into assignments, and sends their updates."""

import asyncio
from collections.abc import AsyncIterator, Callable

from ._assignment import Assignment
from ._connection import LAST_COMMIT_TIMEOUT, Connection, Stubs
from ._errors import Error
from ._records import Unreadable, decode_unreadable
from ._retry import is_renewal, log, stream_closed, warn_of_recreation
from ._stop import Stop, wait_for_event
from .v1 import messages_pb2 as pb

REPORT_INTERVAL = 0.08
# Each update can have an error of 1 KiB.
MAX_UPDATES = 1000


class ConsumeStream:
    """Reads while handlers run. The broker's window limits how far."""

    def __init__(
        self,
        connection: Connection,
        start: pb.ConsumeStreamStart,
        on_change: Callable[[Assignment], None],
        on_unreadable: Callable[[Unreadable], None],
    ) -> None:
        """`on_change` gets each assignment that is new, has a new delivery, is revoked or is lost."""
        self.assignments: dict[int, Assignment] = {}
        self.ended = Stop()
        self.error: Error | None = None
        """Why it has ended, unless that was with OK."""
        self.worked = False
        """Whether it has delivered or committed anything."""
        self._start, self._on_change, self._on_unreadable = start, on_change, on_unreadable
        self._accepted = self._commit_now = False
        self._watched: set[Assignment] = set()
        self._due = asyncio.Event()
        self._last: list[pb.ConsumeStreamRequest] | None = None
        self._task = asyncio.create_task(self._run(connection))

    def commit_now(self, assignment: Assignment) -> None:
        """Report an assignment's progress, and ask for an immediate commit."""
        self._commit_now = True
        self._watch(assignment, True)

    def release(self, assignment: Assignment) -> None:
        """Confirm a revocation."""
        assignment.send(pb.PARTITION_ACTION_RELEASE)
        self.assignments.pop(assignment.id).end()

    def send_last(self) -> None:
        """Report the progress up to now, and close the sending side."""
        if self._last is None:
            self._watched.update(self.assignments.values())
            self._last = self._collect()
            self._due.set()
            self._end_assignments()

    async def finish(self) -> Error | None:
        """Leave the group in order. Return an error unless the broker has committed all progress."""
        self.send_last()
        if not self._accepted:
            return None
        if not await self.ended.wait(LAST_COMMIT_TIMEOUT):
            text = f"the broker did not confirm the last commit within {LAST_COMMIT_TIMEOUT:g} seconds"
            return Error("DEADLINE_EXCEEDED", text, retryable=True)
        return None if is_renewal(self.error) else self.error

    def close(self) -> None:
        """Cancel the stream, and drop all records."""
        self._task.cancel()
        self._end_assignments()

    def _end_assignments(self) -> None:
        while self.assignments:
            self.assignments.popitem()[1].end()

    async def _run(self, connection: Connection) -> None:
        error: Error | None = stream_closed()
        try:
            await connection.call(self._read)
            if self._last is not None or self._start.until_end:
                error = None
        except Error as failure:
            error = failure
        except Exception as failure:
            error = Error("INTERNAL", f"cannot read the stream: {failure!r}")
        finally:
            self.error = error
            self.ended.set()

    async def _read(self, stubs: Stubs) -> None:
        call = stubs.messages.ConsumeStream(self._requests())
        try:
            async for response in call:
                self._accepted = True
                if self._last is None:
                    self._receive(response)
        finally:
            call.cancel()

    def _receive(self, response: pb.ConsumeStreamResponse) -> None:
        changed: dict[Assignment, None] = {}
        self.worked |= bool(response.deliveries or response.committed)
        for raw in response.assigned:
            self.assignments[raw.id] = new = Assignment(raw, self._watch)
            changed[new] = None
            if raw.recreated:
                warn_of_recreation(raw.topic)
        # The broker may not know yet that the client has released an assignment.
        for delivery in response.deliveries:
            if assignment := self.assignments.get(delivery.assignment):
                assignment.receive(delivery)
                changed[assignment] = None
        for commit in response.committed:
            if assignment := self.assignments.get(commit.assignment):
                assignment.confirm(commit.offset)
        for assignment in filter(None, map(self.assignments.get, response.revoked)):
            assignment.revoked = True
            assignment.halted.set()
            changed[assignment] = None
        for number in response.lost:
            if assignment := self.assignments.pop(number, None):
                log.warning("lost %s, so what was not committed of it may be delivered again", assignment)
                assignment.end()
                changed[assignment] = None
        for assignment in changed:
            self._on_change(assignment)
        for failure in response.failures:
            self._on_unreadable(decode_unreadable(failure))

    def _watch(self, assignment: Assignment, at_once: bool) -> None:
        if not assignment.ended:
            if at_once or not self._watched:
                self._due.set()
            self._watched.add(assignment)

    async def _requests(self) -> AsyncIterator[pb.ConsumeStreamRequest]:
        yield pb.ConsumeStreamRequest(start=self._start)
        while self._last is None:
            await wait_for_event(self._due, REPORT_INTERVAL if self._watched else None)
            for request in self._collect() if self._last is None else ():
                yield request
        for request in self._last:
            yield request

    def _collect(self) -> list[pb.ConsumeStreamRequest]:
        """Return the updates that are due. Busy assignments stay watched, because their handlers wake nobody."""
        changes = {assignment: assignment.updates() for assignment in self._watched}
        self._watched = {own for own, changed in changes.items() if (changed or own.running) and not own.ended}
        updates = [update for own in changes.values() for update in own]
        starts = range(0, len(updates), MAX_UPDATES)
        requests = [pb.ConsumeStreamRequest(updates=updates[start : start + MAX_UPDATES]) for start in starts]
        if requests:
            requests[-1].commit_now, self._commit_now = self._commit_now, False
        return requests
