"""Delivers the records for one topic, named partition or queue, with one request in flight."""

import asyncio
import concurrent.futures
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple, TypeAlias

import grpc

from ._connection import Connection
from ._errors import Error
from ._records import Published
from ._retry import Backoff, log, retry
from .v1.common_pb2 import Publisher
from .v1.messages_pb2 import InitPublisherRequest, PublishRequest, PublishResponse
from .v1.queues_pb2 import SendRequest, SendResponse

Result: TypeAlias = "asyncio.Future[Published] | concurrent.futures.Future[Published]"
Outcomes: TypeAlias = list[tuple[Result, Published | Error]]
Report: TypeAlias = Callable[[Outcomes], None]
"""Gets `complete` called in the thread to which the results belong."""

REFRESH_AFTER = 60.0
# A last attempt with only a moment left would time out, and leave records in doubt that were clearly refused so far.
MIN_ATTEMPT_TIMEOUT = 5.0


class Target(NamedTuple):
    """Where a lane writes: a topic, one of its partitions, or a queue."""

    name: str
    is_queue: bool = False
    partition: int | None = None


@dataclass(slots=True)
class Entry:
    """A record on its way."""

    item: Any
    """A Record for a topic, and an OutgoingMessage for a queue."""
    size: int
    result: Result
    queued_at: float
    error: Error | None = None
    in_doubt: bool = False
    reported: bool = False


def complete(outcomes: Outcomes) -> None:
    """Resolve the futures that the application has not cancelled."""
    for result, outcome in outcomes:
        if result.done():
            continue
        if isinstance(outcome, Error):
            result.set_exception(outcome)
        else:
            result.set_result(outcome)


def fail(report: Report, target: Target, entries: Sequence[Entry], error: Error) -> None:
    """Report records as failed, with their own last error or else with `error`."""
    if entries := [entry for entry in entries if not entry.reported]:
        log.warning("giving up on %d records for %s: %s", len(entries), target.name, entries[0].error or error)
        for entry in entries:
            entry.reported = True
        report([(entry.result, (entry.error or error)._with_outcome(entry.in_doubt)) for entry in entries])


class Lane:
    """The Publisher of one target, and the rules for retries that write nothing twice."""

    def __init__(self, connection: Connection, target: Target, report: Report) -> None:
        self._connection, self._target, self._report = connection, target, report
        self.last_error: Error | None = None
        """Why the last attempt has failed, if it has."""
        self._publisher: Publisher | None = None
        self._valid_until = 0.0

    async def deliver(self, entries: list[Entry], deadline: float) -> None:
        """Give each record its result."""
        try:
            if time.monotonic() >= deadline:
                raise Error("NOT_WRITTEN", "the delivery timeout passed before the record was sent", retryable=True)
            if time.monotonic() >= self._valid_until:
                await retry(partial(self._init, deadline), deadline=deadline)
        except Error as error:
            return fail(self._report, self._target, entries, error)

        left, last = await self._repeat(entries, deadline)
        if last is None:
            return
        if last.status is grpc.StatusCode.INVALID_ARGUMENT and len(left) > 1 and not any(e.in_doubt for e in left):
            for entry in left:
                entry.error = None
            await self.deliver(left[: len(left) // 2], deadline)
            await self.deliver(left[len(left) // 2 :], deadline)
        else:
            fail(self._report, self._target, left, last)

    async def _init(self, deadline: float) -> None:
        name, is_queue, _ = self._target
        topic, queue = ("", name) if is_queue else (name, "")
        request = InitPublisherRequest(topic=topic, queue=queue, previous=self._publisher)
        try:
            response = await self._connection.call(lambda s: s.messages.InitPublisher(request, timeout=_left(deadline)))
        except Error as error:
            self.last_error = error
            raise
        self._publisher = response.publisher

    async def _repeat(self, entries: list[Entry], deadline: float) -> tuple[list[Entry], Error | None]:
        """Repeat one unchanged request. Return the records that are not known to be written, and an error of theirs."""
        items, publisher, backoff = [entry.item for entry in entries], self._publisher, Backoff()
        left = dict(enumerate(entries))
        while True:
            self._valid_until = 0.0
            try:
                response = await self._send(items, publisher, _left(deadline))
            except Error as error:
                errors = dict.fromkeys(left, error)
            except asyncio.CancelledError:
                for entry in left.values():
                    entry.in_doubt = True
                raise
            else:
                errors = self._record(response, left)
            left = {index: left[index] for index in errors}
            # A record with a permanent error stays open too, because a repeated request could still write it.
            for index, failure in errors.items():
                left[index].error = failure
                left[index].in_doubt |= failure.outcome_unknown
            worst = max(errors.values(), key=lambda e: (e.retryable, e.retry_after), default=None)
            self.last_error = worst
            if worst is None or not worst.retryable or not await backoff.pause(worst, deadline=deadline):
                return list(left.values()), worst

    async def _send(
        self, items: list[Any], publisher: Publisher | None, timeout: float
    ) -> PublishResponse | SendResponse:
        name, is_queue, partition = self._target
        if is_queue:
            send = SendRequest(queue=name, messages=items, publisher=publisher)
            return await self._connection.call(lambda s: s.queues.Send(send, timeout=timeout))
        publish = PublishRequest(topic=name, records=items, publisher=publisher, partition=partition)
        return await self._connection.call(lambda s: s.messages.Publish(publish, timeout=timeout))

    def _record(self, response: PublishResponse | SendResponse, left: dict[int, Entry]) -> dict[int, Error]:
        """Report the written records, and return the errors of the others."""
        if response.HasField("publisher"):
            self._publisher, self._valid_until = response.publisher, time.monotonic() + REFRESH_AFTER
        errors, is_queue = {}, self._target.is_queue
        written: Outcomes = []
        results: Sequence[Any] = response.results
        if len(results) <= max(left):
            raise ValueError("the response has fewer results than the request has records")
        for index, entry in left.items():
            result = results[index]
            if result.HasField("error"):
                errors[index] = Error.from_item(result.error)
            else:
                entry.reported = True
                written.append(
                    (entry.result, Published(result.partition, result.offset, result.id if is_queue else ""))
                )
        self._report(written)
        return errors


def _left(deadline: float) -> float:
    return max(deadline - time.monotonic(), MIN_ATTEMPT_TIMEOUT)
