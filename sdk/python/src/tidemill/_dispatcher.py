"""Runs a consumer: it gives the partitions of its member their turns."""

import asyncio
import time
from collections.abc import Generator
from functools import partial
from itertools import islice
from typing import Any

from ._assignment import CHUNK, Assignment
from ._connection import LAST_COMMIT_TIMEOUT
from ._consumer import Consumer, Handler
from ._dead_letters import publish_letter
from ._errors import Error, describe
from ._interruption import Interrupted
from ._member import Member
from ._options import MAX_OFFSET, check_range
from ._records import Action, Cancellation, Record, Row, Unreadable
from ._retry import log
from ._session import Session
from ._slots import Job, Slots
from ._stop import Stop
from ._transform import transforming
from .v1.messages_pb2 import GivenUpInput, PublishDeadLetterRequest

TURN_TIME = 0.1
# From this failure of a record on, its partition's records wait on the broker, so that they cannot fill the window.
BACK_OFF_FROM = 5


async def consume(consumer: Consumer, handler: Handler, stop: Stop) -> None:
    """Consume until the stop, or until an error that no retry can cure. Such an error sets `stop`."""
    await _Dispatcher(consumer, handler, stop).run()


class _Dispatcher:
    def __init__(self, consumer: Consumer, handler: Handler, stop: Stop) -> None:
        self._consumer, self._handler, self._stop = consumer, handler, stop
        self._handling, self._pauses, self._caller = consumer.handling, consumer.pauses, consumer.caller
        self._loop = asyncio.get_running_loop()
        self._slots = Slots(self._handling.concurrency, self._fail)
        self._member = Member()
        self._session = Session(
            consumer, self._member, self._slots, stop, self._update, self._note_unreadable, self._fail
        )
        self._committing = 0
        """How many turns wait for their commit, with `at_most_once`."""
        self._failure: BaseException | None = None
        self._busy: dict[tuple[str, int], Assignment | None] = {}
        """The partitions that are in a turn, each with a later assignment of it that waits for that turn."""

    async def run(self) -> None:
        try:
            with self._pauses.listeners.calling(lambda: self._loop.call_soon_threadsafe(self._update_all)):
                await self._stop.wait()
                await self._finish_calls()
                is_fatal = isinstance(self._failure, Interrupted) and self._failure.is_fatal
                await (self._session.crash() if is_fatal else self._session.leave())
        except asyncio.CancelledError:
            await self._give_up()
            raise
        finally:
            self._slots.cancel()
            self._session.close()
        if self._failure is not None:
            raise self._failure

    def _fail(self, error: BaseException) -> None:
        if self._failure is None:
            self._failure = error
        elif isinstance(error, Exception):
            log.warning("a further error while the consumer stops", exc_info=error)
        self._stop.set()

    async def _finish_calls(self) -> None:
        def give_up_commits() -> None:
            if self._committing:
                log.warning("stopping without the calls whose commit the broker has not confirmed")
                self._session.report_timeout()
                self._session.close()

        for assignment in self._member.assignments.values():
            assignment.halted.set()
        limit = self._loop.call_later(LAST_COMMIT_TIMEOUT, give_up_commits)
        try:
            await self._slots.join()
        finally:
            limit.cancel()

    async def _give_up(self) -> None:
        """Cancel the handlers, and commit only what was handled before that."""
        self._stop.set()
        self._session.abandon()
        self._slots.cancel()
        await self._session.leave()
        await self._slots.wait_cancelled()

    def _note_unreadable(self, unreadable: Unreadable) -> None:
        if not self._stop.is_set():
            self._slots.submit(unreadable[:2], partial(self._caller.call, self._consumer.on_unreadable, unreadable))

    def _update_all(self) -> None:
        for assignment in list(self._member.assignments.values()):
            self._update(assignment)

    def _update(self, assignment: Assignment) -> None:
        """Take the step that an assignment's state calls for. Every change of that state ends here."""
        if assignment.running:
            return
        if not assignment.halted.is_set():
            assignment.hold(paused=self._pauses.covers(assignment.topic, assignment.partition))
        elif assignment.revoked and not (assignment.over.is_set() or assignment.waiting):
            assignment.release()
        if assignment.waiting or not assignment.has_work() or not self._may_call(assignment):
            self._slots.withdraw(assignment)
        elif (place := (assignment.topic, assignment.partition)) in self._busy:
            self._busy[place] = assignment
        else:
            self._slots.submit(assignment, partial(self._turn, assignment))

    def _may_call(self, assignment: Assignment) -> bool:
        return self._member.is_sure() and not (
            assignment.halted.is_set()
            or self._stop.is_set()
            or self._pauses.covers(assignment.topic, assignment.partition)
            or (assignment.outputs is not None and assignment.outputs.is_full())
        )

    async def _turn(self, assignment: Assignment) -> None:
        place = assignment.topic, assignment.partition
        assignment.running, self._busy[place] = True, None
        try:
            await self._handle(assignment, time.monotonic() + TURN_TIME)
        finally:
            assignment.running, successor = False, self._busy.pop(place)
            assignment.settle(at_once=not self._handling.batch_size)
            self._update(assignment)
            if successor:
                self._update(successor)

    async def _handle(self, assignment: Assignment, until: float) -> None:
        """Make calls until one fails or the turn is over."""
        size = self._handling.batch_size
        if assignment.needs_start and self._may_call(assignment):
            await self._choose_start(assignment)
        while self._may_call(assignment) and (gap := assignment.decode(size or CHUNK, across_deliveries=size > 0)):
            await self._caller.call(self._consumer.on_gap, gap)
            assignment.gaps_until = gap.end
        if not (rows := assignment.rows) or not self._may_call(assignment):
            return
        count = self._list_size(assignment) if size else 1
        if not count:
            return
        if self._handling.at_most_once:
            await self._commit_and_call(assignment, list(islice(rows, count)))
            return
        calls = self._one_list(assignment, list(islice(rows, count))) if size else self._records(assignment, until)
        encoder = self._consumer.encoder
        handler = transforming(self._handler, encoder, assignment) if encoder else self._handler
        try:
            if self._handling.cancel_on_loss:
                await self._call_until_lost(assignment, handler, calls)
            else:
                await self._caller.each(handler, calls)
        except Exception as error:
            calls.close()
            if count == 1:
                await self._recover(assignment, rows[0], error)
                return
            assignment.note_failure(describe(error))
            assignment.singly_until = rows[count - 1][0] + 1
            self._consumer.note_failed_list(error, assignment.record(rows[0]), count)

    async def _choose_start(self, assignment: Assignment) -> None:
        assert self._handling.on_assigned
        place = assignment.topic, assignment.partition, assignment.processed
        if (position := await self._caller.call(self._handling.on_assigned, *place)) is not None:
            check_range("result of on_assigned", position, 0, MAX_OFFSET)
            assignment.seek(int(position))
        assignment.needs_start = False

    async def _call_until_lost(self, assignment: Assignment, handler: Handler, calls: Generator[Any]) -> None:
        """Cancel the running call if the assignment is lost, and ignore its failure then."""
        cancelled = Cancellation()

        def handle(argument: Any) -> Any:
            for record in argument if self._handling.batch_size else (argument,):
                record._cancelled = cancelled
            return handler(argument)

        def cancel() -> None:
            cancelled.set()
            if self._caller.can_cancel:
                running.cancel()

        running = asyncio.create_task(self._caller.each(handle, calls))
        try:
            with assignment.over._calling(cancel):
                await running
        except Exception, asyncio.CancelledError:
            if not cancelled.is_set():
                raise

    def _list_size(self, assignment: Assignment) -> int:
        """Return the length of the next list, or 0 while it may still grow."""
        assignment.stop_filling()
        if assignment.rows[0][0] < assignment.singly_until:
            return 1
        wait = assignment.first_arrived() + self._handling.batch_wait - time.monotonic()
        if len(assignment.rows) >= self._handling.batch_size or wait <= 0 or assignment.isolated:
            return len(assignment.rows)

        def end_wait() -> None:
            assignment.filling = None
            self._update(assignment)

        assignment.filling = self._loop.call_later(wait, end_wait)
        return 0

    def _records(self, assignment: Assignment, until: float) -> Generator[Record]:
        """Yield the records of one turn. Each counts as processed when the next one is requested."""
        topic, partition, halted, stop = assignment.topic, assignment.partition, assignment.halted, self._stop
        rows, pauses, member, now, handled = assignment.rows, self._pauses, self._member, time.monotonic, 0
        at, outputs = now(), assignment.outputs
        # This is `_may_call` and `to_record` without their calls, which would cost more than a simple handler.
        try:
            while rows and not (halted._set or stop._set or (pauses.topics and pauses.covers(topic, partition))):
                if at >= member.sure_until:
                    return
                position, key, value, headers, time_ms, offset = rows[0]
                yield Record(topic, partition, offset, key, value, list(headers) if headers else (), time_ms, position)
                rows.popleft()
                assignment.processed = position + 1
                handled += 1
                if (at := now()) >= until or (outputs is not None and outputs.is_full()):
                    return
        finally:
            self._consumer.tally.add("handled", handled)

    def _one_list(self, assignment: Assignment, rows: list[Row]) -> Generator[list[Record]]:
        records = list(map(assignment.record, rows))
        if self._may_call(assignment):
            yield records
            if assignment.attempts.are_for(assignment.topic, assignment.partition, rows[0][0]):
                # The cause was temporary, so the remaining records form a list again.
                assignment.singly_until = 0
            assignment.advance(rows[-1][0] + 1)
            self._consumer.tally.add("handled", len(rows))

    async def _commit_and_call(self, assignment: Assignment, rows: list[Row]) -> None:
        assignment.advance(rows[-1][0] + 1)
        self._session.commit_now(assignment)
        self._committing += 1
        is_committed = await assignment.is_committed(self._member.is_sure)
        self._committing -= 1
        if not is_committed:
            return
        records = list(map(assignment.record, rows))
        try:
            await self._caller.each(self._handler, iter([list(records) if self._handling.batch_size else records[0]]))
        except Exception as error:
            assignment.note_failure(describe(error))
            await self._consumer.evaluate(error, records[0], assignment.attempts)
        else:
            self._consumer.tally.add("handled", len(rows))

    async def _recover(self, assignment: Assignment, row: Row, error: Exception) -> None:
        """Act on the failure of one record."""
        assignment.note_failure(describe(error), position := row[0])
        if assignment.outputs:
            assignment.outputs.withdraw(position)
        if (refused := assignment.refused) is not None and refused.offset == position:
            assignment.refused = None
            # The traceback would show only the library.
            error.__traceback__ = None
            assignment.attempts.restore(assignment.topic, assignment.partition, position, max(refused.attempt - 1, 0))
        try:
            step = await self._consumer.evaluate(error, assignment.record(row), assignment.attempts)
        except Exception:
            assignment.note_failed_call(position)
            raise
        # A list that failed with only this record must not grow, or its attempts would not be counted.
        assignment.singly_until = max(assignment.singly_until, position + 1)
        if step is Action.SKIP:
            assignment.advance(position + 1)
        elif isinstance(step, Action) or assignment.over.is_set():
            assignment.note_failed_call(position)
            self._wait(assignment, partial(self._back_off, assignment))
        elif assignment.outputs:
            text = "giving %s@%d up to the dead-letter topic %s after attempt %d: %s"
            log.warning(text, assignment, position, step.dead_letter_topic, step.attempts, step.error)
            assignment.give_up(
                GivenUpInput(offset=position, attempts=step.attempts, rejected=step.rejected, error=step.error)
            )
        else:
            self._wait(assignment, partial(self._publish_letter, assignment, step))

    async def _back_off(self, assignment: Assignment) -> None:
        assignment.backing_off = assignment.attempts.count >= BACK_OFF_FROM
        self._update(assignment)
        await assignment.halted.wait(assignment.attempts.backoff.next())

    def _wait(self, assignment: Assignment, job: Job) -> None:
        """Let the partition wait for a job that occupies no handler."""

        async def run() -> None:
            try:
                await job()
            finally:
                assignment.waiting = assignment.backing_off = False
                assignment.settle()
                self._update(assignment)

        assignment.waiting = True
        self._slots.run_aside(run)

    async def _publish_letter(self, assignment: Assignment, letter: PublishDeadLetterRequest) -> None:
        failures, offset = letter.attempts, letter.record.offset

        def note_failure(error: Error) -> None:
            nonlocal failures
            failures += 1
            assignment.note_failure(describe(error), offset)
            assignment.backing_off = failures >= BACK_OFF_FROM
            self._update(assignment)

        def is_given_up() -> bool:
            return offset < assignment.given_up_until

        if await publish_letter(self._consumer.connection, letter, note_failure, assignment.halted, is_given_up):
            assignment.advance(offset + 1)
