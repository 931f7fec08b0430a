"""One ConsumeStream: it sorts the responses into assignments, and sends their updates."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator

from ._assignment import Assignment
from ._connection import Connection, Stubs
from ._errors import UPGRADE_ADVICE, Error
from ._member import CONFIRMATION_TIME, Member
from ._outputs import MAX_REQUEST_BYTES
from ._records import Unreadable, decode_unreadable
from ._retry import log, stream_closed, warn_of_recreation
from ._stop import Stop, wait_for_event
from ._stored import StoredBatch
from .v1 import messages_pb2 as pb

REPORT_INTERVAL = 0.08
MAX_UPDATES = 1000


class ConsumeStream:
    """Reads while handlers run. The broker's window limits how far."""

    def __init__(
        self,
        connection: Connection,
        member: Member,
        start: pb.ConsumeStreamStart,
        on_change: Callable[[Assignment], None],
        on_unreadable: Callable[[Unreadable], None],
        *,
        seeks: bool = False,
    ) -> None:
        """`on_change` gets each assignment that is new, resumed, revoked or lost, has a delivery, or may continue."""
        self.ended = Stop()
        self.error: Error | None = None
        """Why it has ended, unless that was with OK."""
        self.worked = False
        """Whether it has delivered or committed anything."""
        self.accepted = self.confirmed = False
        self._member, self._start, self._on_change, self._on_unreadable = member, start, on_change, on_unreadable
        self.caught_up = Stop()
        self._backlog: dict[Assignment, int] = {}
        """Where each assignment's deliveries had ended when the stream caught up."""
        self._tally, self._seeks = connection.tally, seeks
        self._commit_now = self._leaving = False
        self._watched: set[Assignment] = set()
        self._due = asyncio.Event()
        self._last: list[pb.ConsumeStreamRequest] | None = None
        self._task = asyncio.create_task(self._run(connection))

    def commit_now(self, assignment: Assignment) -> None:
        """Report an assignment's progress, and ask for an immediate commit."""
        self._commit_now = True
        self._watch(assignment, True)

    def send_last(self) -> None:
        """Report the progress and close the sending side, now or as soon as the broker has accepted the stream."""
        self._leaving = True
        if self.accepted and self._last is None and not self.ended.is_set():
            self._watched.update(self._member.assignments.values())
            self._last = self._collect()
            self._due.set()

    def is_backlog_processed(self) -> bool:
        """Return whether the stream has caught up, and all that it had delivered by then is processed."""
        backlog = self._backlog.items()
        return self.caught_up.is_set() and all(own.processed >= end or own.over.is_set() for own, end in backlog)

    def close(self) -> None:
        """Cancel the stream."""
        self._task.cancel()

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
        call = stubs.consume_stream(self._requests())
        try:
            async for response in call:
                self._receive(*response)
        finally:
            call.cancel()

    def _accept(self, first: pb.ConsumeStreamResponse) -> None:
        for is_used, mode in [
            (self._start.transform, "transform records"),
            (self._seeks, "start a partition at a chosen position"),
            (self._start.HasField("until_ms"), "read until a time"),
            (self._start.report_caught_up, "report that a read has caught up"),
        ]:
            if is_used and not first.supports_modes:
                raise Error("UNSUPPORTED", f"the broker cannot {mode}: {UPGRADE_ADVICE}")
        if self._start.HasField("resumption") and not first.resumable:
            raise Error("UNSUPPORTED", f"the broker cannot resume consumers: {UPGRADE_ADVICE}")
        if self._start.dead_letter_topic and not first.gives_up:
            raise Error("UNSUPPORTED", f"the broker cannot give records up by time: {UPGRADE_ADVICE}")
        self.accepted = True
        for assignment in self._member.assignments.values():
            assignment.resume(self._watch)
            self._watched.add(assignment)
            self._commit_now |= assignment.has_uncommitted()
        self._due.set()
        if self._leaving:
            self.send_last()

    def _receive(self, response: pb.ConsumeStreamResponse, batches: list[list[StoredBatch]]) -> None:
        member, assignments = self._member, self._member.assignments
        changed: dict[Assignment, None] = {}
        if not self.accepted:
            self._accept(response)
            changed = dict.fromkeys(assignments.values())
        self.worked |= bool(response.deliveries or response.committed)
        for raw in response.assigned:
            assignments[raw.id] = new = Assignment(
                raw, self._watch, transforms=self._start.transform, seeks=self._seeks
            )
            changed[new] = None
            if raw.recreated:
                warn_of_recreation(raw.topic)
        # The broker may not know yet that the client has released an assignment.
        for index, delivery in enumerate(response.deliveries):
            if assignment := assignments.get(delivery.assignment):
                if delivery.dead_letter and assignment.note_dead_letter(delivery.offset):
                    log.warning("the broker has made a dead letter of %s@%d", assignment, delivery.offset)
                    if not self._start.transform:
                        self._tally.add("dead_letters")
                assignment.receive(delivery, batches[index] if index < len(batches) else [])
                changed[assignment] = None
        if response.caught_up:
            self._backlog = {assignment: assignment.end_backlog() for assignment in assignments.values()}
            self.caught_up.set()
        self._tally.add("published", response.committed_outputs)
        self._tally.add("dead_letters", response.committed_dead_letters)
        for commit in response.committed:
            if assignment := assignments.get(commit.assignment):
                assignment.confirm(commit.offset)
        for assignment in filter(None, map(assignments.get, response.revoked)):
            assignment.revoked = True
            assignment.halted.set()
            changed[assignment] = None
        reasons = {loss.assignment: loss.reason for loss in response.loss_reasons}
        for number in response.lost:
            if assignment := assignments.pop(number, None):
                if number in reasons:
                    log.warning("%s restarts at its last commit: %s", assignment, reasons[number])
                elif assignment.has_uncommitted() or not (assignment.over.is_set() or self._leaving):
                    log.warning("lost %s, so what was not committed of it may be delivered again", assignment)
                assignment.end()
                self._watched.discard(assignment)
                changed[assignment] = None
        member.token = response.resume_token or member.token
        if response.confirmed:
            for assignment in () if member.is_sure() else assignments.values():
                assignment.confirm()
                changed[assignment] = None
            self.confirmed, member.sure_until = True, time.monotonic() + CONFIRMATION_TIME
        for number in response.released:
            assignments.pop(number, None)
        for assignment in changed:
            self._on_change(assignment)
        for failure in response.failures:
            self._on_unreadable(decode_unreadable(failure))

    def _watch(self, assignment: Assignment, at_once: bool) -> None:
        if not assignment.over.is_set():
            if at_once or not self._watched:
                self._due.set()
            self._watched.add(assignment)

    async def _requests(self) -> AsyncIterator[pb.ConsumeStreamRequest]:
        yield pb.ConsumeStreamRequest(start=self._start)
        while self._last is None and not self.ended.is_set():
            await wait_for_event(self._due, REPORT_INTERVAL if self._watched else None)
            # Outputs that an ended stream took would be missing from the next one.
            for request in self._collect() if self._last is None and not self.ended.is_set() else ():
                yield request
        for request in self._last or ():
            yield request

    def _collect(self) -> list[pb.ConsumeStreamRequest]:
        """Return the updates that are due. Busy assignments stay watched, because their handlers wake nobody."""
        changes = {assignment: assignment.updates() for assignment in self._watched}
        self._watched = {own for own, news in changes.items() if (news or own.running) and not own.over.is_set()}
        requests = list(_pack(update for own in changes.values() for update in own))
        if requests:
            requests[-1].commit_now, self._commit_now = self._commit_now, False
        for assignment, news in changes.items():
            if news and assignment.outputs:
                # Its calls may have waited until its outputs were taken.
                self._on_change(assignment)
        return requests


def _pack(updates: Iterable[pb.PartitionUpdate]) -> Iterator[pb.ConsumeStreamRequest]:
    """Put updates into requests, in order. Only a request with a single update exceeds MAX_REQUEST_BYTES."""
    request, total = pb.ConsumeStreamRequest(), 0
    for update in updates:
        size = update.ByteSize()
        if request.updates and (total + size > MAX_REQUEST_BYTES or len(request.updates) == MAX_UPDATES):
            yield request
            request, total = pb.ConsumeStreamRequest(), 0
        request.updates.append(update)
        total += size
    if request.updates:
        yield request
