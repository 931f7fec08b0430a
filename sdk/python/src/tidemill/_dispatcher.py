"""Runs a consumer: it gives the partitions of each ConsumeStream their turns."""

import asyncio
import time
from collections.abc import Generator
from functools import partial
from itertools import islice

from ._assignment import CHUNK, Assignment
from ._consume_stream import ConsumeStream
from ._consumer import Consumer, Handler
from ._dead_letters import check_topic, publish_letter
from ._errors import Error, describe, is_unimplemented
from ._fallback import Sequential
from ._records import Action, Record, Row, Unreadable
from ._retry import log, warn_of_last_commit
from ._slots import Job, Slots
from ._stop import Stop
from ._stored import CODECS
from .v1.messages_pb2 import ConsumeStreamStart, PublishDeadLetterRequest

TURN_TIME = 0.1
# From this failure of a record on, its partition's records wait on the broker, so that they cannot fill the window.
BACK_OFF_FROM = 5


async def consume(consumer: Consumer, handler: Handler, stop: Stop) -> None:
    """Consume until the stop, or until an error that no retry can cure. Such an error sets `stop`."""
    await _Dispatcher(consumer, handler, stop).run()


class _Dispatcher:
    """It outlives its streams, because a handler can."""

    def __init__(self, consumer: Consumer, handler: Handler, stop: Stop) -> None:
        self._consumer, self._handler, self._stop = consumer, handler, stop
        self._handling, self._pauses, self._caller = consumer.handling, consumer.pauses, consumer.caller
        self._loop = asyncio.get_running_loop()
        self._slots = Slots(self._handling.concurrency, self._fail)
        self._stream: ConsumeStream | None = None
        self._failure: BaseException | None = None
        self._busy: dict[tuple[str, int], Assignment | None] = {}
        """The partitions that are in a turn, each with a later assignment of it that waits for that turn."""

    async def run(self) -> None:
        try:
            with self._pauses.listeners.calling(lambda: self._loop.call_soon_threadsafe(self._update_all)):
                await self._follow_streams()
            await self._slots.join()
        except asyncio.CancelledError:
            await self._give_up()
            raise
        finally:
            self._slots.cancel()
            if self._stream:
                self._stream.close()
        if self._failure:
            raise self._failure

    def _fail(self, error: BaseException) -> None:
        if self._failure is None:
            self._failure = error
        elif isinstance(error, Exception):
            log.warning("a further error while the consumer stops", exc_info=error)
        self._stop.set()

    async def _give_up(self) -> None:
        """Cancel the handlers, and commit only what was handled before that."""
        if stream := self._stream:
            stream.send_last()
        self._slots.cancel()
        if stream and (error := await stream.finish()):
            warn_of_last_commit(error)
        await self._slots.wait_cancelled()

    async def _follow_streams(self) -> None:
        consumer, stop, reopening = self._consumer, self._stop, self._consumer.reopening
        fallback = Sequential(consumer, self._handler)
        if topic := self._handling.dead_letter_topic:
            await check_topic(consumer.connection, topic, reopening, stop)
        while not stop.is_set():
            error = await self._follow()
            if is_unimplemented(error):
                await self._slots.join()
                error = await fallback.follow(stop)
            if error and not reopening.can_cure(error):
                self._fail(error)
            elif error:
                await reopening.pause(error, stop)

    async def _follow(self) -> Error | None:
        """Consume one stream. Return its error, or None after the stop."""
        start, over = ConsumeStreamStart(consume=self._consumer.request, batch_codecs=CODECS), Stop()
        self._stream = stream = ConsumeStream(self._consumer.connection, start, self._update, self._note_unreadable)
        with stream.ended._calling(stream.close), stream.ended._calling(over.set), self._stop._calling(over.set):
            await over.wait()
            error = stream.error
            if not stream.ended.is_set():
                for assignment in stream.assignments.values():
                    assignment.halted.set()
                await self._slots.join()
                if last := await stream.finish():
                    warn_of_last_commit(last)
        stream.close()
        self._slots.clear()
        self._stream = None
        if stream.worked:
            self._consumer.reopening.reset()
        return error

    def _note_unreadable(self, unreadable: Unreadable) -> None:
        if not self._stop.is_set():
            self._slots.submit(unreadable[:2], partial(self._caller.call, self._consumer.on_unreadable, unreadable))

    def _update_all(self) -> None:
        for assignment in list(self._stream.assignments.values()) if self._stream else ():
            self._update(assignment)

    def _update(self, assignment: Assignment) -> None:
        """Take the step that an assignment's state calls for. Every change of that state ends here."""
        if assignment.running:
            return
        if not assignment.halted.is_set():
            assignment.hold(paused=self._pauses.covers(assignment.topic, assignment.partition))
        elif assignment.revoked and not (assignment.ended or assignment.waiting):
            assert self._stream
            self._stream.release(assignment)
        if assignment.waiting or not assignment.has_work() or not self._may_call(assignment):
            self._slots.withdraw(assignment)
        elif (place := (assignment.topic, assignment.partition)) in self._busy:
            self._busy[place] = assignment
        else:
            self._slots.submit(assignment, partial(self._turn, assignment))

    def _may_call(self, assignment: Assignment) -> bool:
        return not (
            assignment.halted.is_set()
            or self._stop.is_set()
            or self._pauses.covers(assignment.topic, assignment.partition)
        )

    async def _turn(self, assignment: Assignment) -> None:
        place = assignment.topic, assignment.partition
        assignment.running, self._busy[place] = True, None
        try:
            until = time.monotonic() + TURN_TIME
            while await self._handle(assignment, until):
                # The turn keeps the only handler, so no other record comes between the attempts.
                await assignment.halted.wait(assignment.attempts.backoff.next())
        finally:
            assignment.running, successor = False, self._busy.pop(place)
            assignment.settle(at_once=not self._handling.batch_size)
            self._update(assignment)
            if successor:
                self._update(successor)

    async def _handle(self, assignment: Assignment, until: float) -> bool:
        """Make calls until one fails or the turn is over. Return whether the turn continues with a retry."""
        size = self._handling.batch_size
        while self._may_call(assignment) and (gap := assignment.decode(size or CHUNK, across_deliveries=size > 0)):
            await self._caller.call(self._consumer.on_gap, gap)
            assignment.gaps_until = gap.end
        if not (rows := assignment.rows) or not self._may_call(assignment):
            return False
        count = self._list_size(assignment) if size else 1
        if not count:
            return False
        if self._handling.at_most_once:
            await self._commit_and_call(assignment, list(islice(rows, count)))
            return False
        calls = self._one_list(assignment, list(islice(rows, count))) if size else self._records(assignment, until)
        try:
            await self._caller.each(self._handler, calls)
        except Exception as error:
            calls.close()
            if count == 1:
                return await self._recover(assignment, rows[0], error)
            assignment.note_failure(describe(error))
            assignment.singly_until = rows[count - 1][0] + 1
            self._consumer.note_failed_list(error, assignment.record(rows[0]), count)
        return False

    def _list_size(self, assignment: Assignment) -> int:
        """Return the length of the next list, or 0 while it may still grow."""
        assignment.stop_filling()
        if assignment.rows[0][0] < assignment.singly_until:
            return 1
        wait = assignment.first_arrived() + self._handling.batch_wait - time.monotonic()
        if len(assignment.rows) >= self._handling.batch_size or wait <= 0:
            return len(assignment.rows)

        def end_wait() -> None:
            assignment.filling = None
            self._update(assignment)

        assignment.filling = self._loop.call_later(wait, end_wait)
        return 0

    def _records(self, assignment: Assignment, until: float) -> Generator[Record, None, None]:
        """Yield the records of one turn. Each counts as processed when the next one is requested."""
        topic, partition, halted, stop = assignment.topic, assignment.partition, assignment.halted, self._stop
        rows, pauses, now, handled = assignment.rows, self._pauses, time.monotonic, 0
        # This is `_may_call` and `to_record` without their calls, which would cost more than a simple handler.
        try:
            while rows and not (halted._set or stop._set or (pauses.topics and pauses.covers(topic, partition))):
                offset, key, value, headers, timestamp_ms = rows[0]
                yield Record(topic, partition, offset, key, value, list(headers) if headers else (), timestamp_ms)
                rows.popleft()
                assignment.processed = offset + 1
                handled += 1
                if now() >= until:
                    return
        finally:
            self._consumer.tally.add("handled", handled)

    def _one_list(self, assignment: Assignment, rows: list[Row]) -> Generator[list[Record], None, None]:
        records = list(map(assignment.record, rows))
        if self._may_call(assignment):
            yield records
            assignment.advance(rows[-1][0] + 1)
            self._consumer.tally.add("handled", len(rows))

    async def _commit_and_call(self, assignment: Assignment, rows: list[Row]) -> None:
        assert self._stream
        assignment.advance(end := rows[-1][0] + 1)
        self._stream.commit_now(assignment)
        if await assignment.is_committed(end):
            records = list(map(assignment.record, rows))
            await self._consumer.call_once(self._handler, records, lambda e: assignment.note_failure(describe(e)))

    async def _recover(self, assignment: Assignment, row: Row, error: Exception) -> bool:
        """Act on the failure of one record. Return whether its turn continues with a retry."""
        attempts = assignment.attempts
        assignment.note_failure(describe(error), row[0])
        verdict = await self._consumer.evaluate(error, assignment.record(row), attempts)
        if verdict is Action.SKIP:
            assignment.advance(row[0] + 1)
        elif verdict is Action.RETRY and self._handling.retries_first:
            return self._may_call(assignment)
        elif verdict is Action.RETRY:
            # A list that failed with only this record must not grow, or its attempts would not be counted.
            assignment.singly_until = max(assignment.singly_until, row[0] + 1)
            assignment.backing_off = attempts.count >= BACK_OFF_FROM
            self._wait(assignment, partial(assignment.halted.wait, attempts.backoff.next()))
        elif isinstance(verdict, PublishDeadLetterRequest) and not assignment.ended:
            self._wait(assignment, partial(self._publish_letter, assignment, verdict))
        return False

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

        def record() -> Record | None:
            return assignment.record(assignment.rows[0]) if assignment.rows else None

        def note_failure(error: Error) -> None:
            nonlocal failures
            failures += 1
            assignment.note_failure(describe(error), offset)
            assignment.backing_off = failures >= BACK_OFF_FROM
            self._update(assignment)

        if await publish_letter(self._consumer.connection, letter, record, note_failure, assignment.halted):
            assignment.advance(offset + 1)
