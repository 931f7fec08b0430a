"""Delivers the records for one topic, named partition or queue, in order and with retries that write nothing twice."""

import asyncio
import time
from bisect import bisect_left
from collections import deque
from dataclasses import dataclass
from functools import partial

import grpc

from ._backlog import MAX_REQUEST_RECORDS, Backlog, Batch
from ._connection import Connection
from ._errors import Error
from ._retry import Backoff, log, retry
from ._writes import Response, write_batch, write_messages
from .v1.common_pb2 import Publisher
from .v1.messages_pb2 import InitPublisherRequest

REFRESH_AFTER = 60.0
# A last attempt with only a moment left would time out, and leave records in doubt that were clearly refused so far.
MIN_ATTEMPT_TIMEOUT = 5.0
MAX_SEQUENCE = 32_766


@dataclass(slots=True)
class _Flight:
    """A request that has been sent, and has no final result yet."""

    batch: Batch
    publisher: Publisher
    deadline: float
    attempt: asyncio.Task[Response | Error] | None = None
    """The last attempt, until its result has been evaluated."""
    after_previous: bool = False


class Lane:
    """The Publisher of one target, and its requests in flight. It runs in the library's loop."""

    def __init__(self, connection: Connection, backlog: Backlog, timeout: float) -> None:
        self._connection, self.backlog, self._timeout = connection, backlog, timeout
        self._name, self._is_queue, _ = backlog.target
        self.task: asyncio.Task[None] | None = None
        """The outbox's task, while the lane has records."""
        self.expiry: asyncio.TimerHandle | None = None
        """The outbox's timer, while it has none."""
        self._flights: deque[_Flight] = deque()
        self._max_flights = 1
        self._failed = False
        self.last_error: Error | None = None
        self._publisher: Publisher | None = None
        self._latest = Publisher()  # From the broker. It routes the requests that follow others.
        self._valid_until = 0.0

    async def deliver(self) -> None:
        """Give each record of the oldest batch its result. That batch may be split first."""
        while self._flights or await self._start():
            batch = self._flights[0].batch
            last = await self._repeat(self._flights[0])
            self._flights.popleft()
            if last is None:
                return self.send_more()
            left = batch.left
            is_invalid = last.status is grpc.StatusCode.INVALID_ARGUMENT
            if is_halved := is_invalid and len(left) > 1 and batch.in_doubt.isdisjoint(left):
                self.backlog.split(len(left) // 2)
            else:
                self._fail(batch, last)
            if not batch.in_doubt.issuperset(left):
                await self._recall()
            if not is_halved:
                return

    def send_more(self) -> None:
        """Send the batches that are large enough behind those in flight."""
        while 0 < len(self._flights) < self._max_flights and not self._failed and not self._is_queue:
            previous, now = self._flights[-1], time.monotonic()
            if previous.publisher.sequence >= MAX_SEQUENCE or not (batch := self.backlog.following(previous.batch)):
                return
            # Records that were sent before, or have waited too long, need the checks of `_start`.
            if batch.deadline is not None or batch.accepted_at[0] < now - self._timeout:
                return
            self._publisher = Publisher()
            self._publisher.CopyFrom(previous.publisher)
            self._publisher.sequence += 1
            self._publisher.partitions = self._latest.partitions
            self._publisher.ClearField("keyless_partition")
            if self._latest.HasField("keyless_partition"):
                self._publisher.keyless_partition = self._latest.keyless_partition
            batch.deadline = now + self._timeout
            self._flights.append(flight := _Flight(batch, self._publisher, batch.deadline))
            self._send(flight, after_previous=True)

    def abort(self) -> tuple[int, int]:
        """Fail all records. Return how many were not written, and how many are in doubt."""
        for flight in self._flights:
            if flight.attempt and flight.attempt.done():
                self._evaluate(flight, flight.attempt.result())
            elif flight.attempt:
                flight.attempt.cancel()
                flight.batch.in_doubt.update(flight.batch.left)
        self._flights.clear()
        total = unknown = 0
        for batch in self.backlog.batches:
            total += len(batch.left)
            unknown += len(batch.in_doubt.intersection(batch.left))
            reasons = {error: closed_error(error) for error in set(batch.errors.values())}
            batch.errors = {position: reasons[error] for position, error in batch.errors.items()}
            self._fail(batch, closed_error(self.last_error))
        return total - unknown, unknown

    async def _start(self) -> bool:
        """With nothing in flight, send the oldest batch. Return False if it has failed instead."""
        batch, now = self.backlog.first(), time.monotonic()
        if batch.deadline is None:
            expired = bisect_left(batch.accepted_at, now - self._timeout)
            count = expired or (MAX_REQUEST_RECORDS if self._is_queue else len(batch.items))
            if count < len(batch.items):
                batch = self.backlog.split(count)
            batch.deadline = now if expired else now + self._timeout
        try:
            if now >= batch.deadline:
                raise Error("NOT_WRITTEN", "the delivery timeout passed before the record was sent", retryable=True)
            if now >= self._valid_until:
                await retry(partial(self._init, batch.deadline), deadline=batch.deadline)
        except Exception as error:
            self._fail(batch, as_error(error))
            return False
        assert self._publisher
        self._failed = False
        self._flights.append(flight := _Flight(batch, self._publisher, batch.deadline))
        self._send(flight)
        self.send_more()
        return True

    async def _init(self, deadline: float) -> None:
        topic, queue = ("", self._name) if self._is_queue else (self._name, "")
        request = InitPublisherRequest(topic=topic, queue=queue, previous=self._publisher)
        try:
            response = await self._connection.call(
                lambda s: s.messages.InitPublisher(request, timeout=time_left(deadline))
            )
        except Error as error:
            self.last_error = error
            raise
        self._publisher = self._latest = response.publisher
        self._max_flights = max(1, response.max_in_flight)

    def _send(self, flight: _Flight, *, after_previous: bool = False) -> None:
        self._valid_until, flight.after_previous = 0.0, after_previous
        flight.attempt = asyncio.create_task(self._attempt(flight))

    async def _attempt(self, flight: _Flight) -> Response | Error:
        request = self._connection, self.backlog.target, flight.batch.items, flight.publisher
        try:
            if self._is_queue:
                response = await write_messages(*request, time_left(flight.deadline))
            else:
                response = await write_batch(*request, flight.after_previous, time_left(flight.deadline))
        except Exception as error:
            self._failed = True
            return as_error(error)
        self._failed |= response.publisher is None or Error in map(type, response.outcomes)
        return response

    async def _repeat(self, flight: _Flight) -> Error | None:
        """Repeat the oldest request unchanged. If records are not known to be written, return an error of theirs."""
        backoff = Backoff()
        while True:
            assert flight.attempt
            worst = self._evaluate(flight, await flight.attempt)
            if worst is None or not worst.retryable:
                return worst
            # An attempt with `after_previous` has probably failed only because its predecessor did.
            if not flight.after_previous and not await backoff.pause(worst, deadline=flight.deadline):
                return worst
            self._send(flight)

    def _evaluate(self, flight: _Flight, result: Response | Error) -> Error | None:
        """Report the records that an attempt has written, and return the error that decides about a retry."""
        batch, flight.attempt = flight.batch, None
        if isinstance(result, Error):
            batch.errors = dict.fromkeys(batch.left, result)
        else:
            outcomes, publisher = result
            if publisher:
                self._latest = publisher
                if flight is self._flights[-1]:
                    self._publisher, self._valid_until = publisher, time.monotonic() + REFRESH_AFTER
            suspects = batch.left if Error in map(type, outcomes) else ()
            batch.errors = {at: error for at in suspects if isinstance(error := outcomes[at], Error)}
            written = [at for at in batch.left if at not in batch.errors] if batch.errors else batch.left
            self._connection.tally.add("published", len(written))
            # A record with a permanent error stays open too, because a repeated request could still write it.
            own = outcomes if len(written) == len(outcomes) else [outcomes[at] for at in written]
            batch.settle(written, own, list(batch.errors))
        batch.in_doubt.update(at for at, error in batch.errors.items() if error.outcome_unknown)
        self.last_error = max(batch.errors.values(), key=lambda e: (e.retryable, e.retry_after), default=None)
        return self.last_error

    async def _recall(self) -> None:
        """Take back the requests behind one that was not written, which the broker therefore has not written either.

        Their Publishers must not be used again: after later writes, the broker would report them as written.
        """
        if self._flights:
            await asyncio.wait([flight.attempt for flight in self._flights if flight.attempt])
            self._flights.clear()
            self._valid_until = 0.0

    def _fail(self, batch: Batch, error: Error) -> None:
        """Report the remaining records as failed, with their own last error or else with `error`."""
        if left := batch.left:
            errors = [batch.errors.get(at, error)._with_outcome(at in batch.in_doubt) for at in left]
            warn_of_failure(self._name, len(left), errors[0])
            self._connection.tally.add("publish_failures", len(left))
            batch.settle(left, errors, ())


def warn_of_failure(name: str, count: int, error: Error) -> None:
    """Log records that have failed, because the application may ignore their futures."""
    log.warning("giving up on %d %s for %s: %s", count, "record" if count == 1 else "records", name, error)


def closed_error(cause: Error | None) -> Error:
    """Return the error of a record that the limit for closing has cut short."""
    text = "the client was closed before the record was confirmed"
    return Error("DEADLINE_EXCEEDED", f"{text}; the last error was: {cause}" if cause else text, retryable=True)


def as_error(error: Exception) -> Error:
    """Return an Error for any failure. Callers wait for their results, so even a malformed response must end in one."""
    return error if isinstance(error, Error) else Error("INTERNAL", f"cannot deliver the record: {error!r}")


def time_left(deadline: float) -> float:
    """Return the timeout of an attempt."""
    return max(deadline - time.monotonic(), MIN_ATTEMPT_TIMEOUT)
