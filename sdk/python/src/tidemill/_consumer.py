"""Calls a handler for the records of a group's partitions."""

import re
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from functools import partial
from typing import Any, Protocol, TypeAlias

from ._committer import Committer, commit
from ._connection import Connection
from ._errors import Error
from ._records import Action, Gap, Record, Unreadable, decode_record
from ._retry import Backoff, Reopening, log, retry
from ._stop import Stop
from ._stream import Batch, Stream, open_stream
from .v1 import consumer_pb2
from .v1.group_pb2 import StartAt
from .v1.messages_pb2 import ConsumeRequest

Topics: TypeAlias = str | Sequence[str] | re.Pattern[str]

REVOKE_TIMEOUT_MS = 300_000


class Caller(Protocol):
    """Runs the application's code: in the event loop for asyncio, and in the calling thread otherwise."""

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function once."""

    async def each(self, handler: Callable[[Record], Any], records: Iterator[Record]) -> None:
        """Call a handler for each record, without a change of thread between them."""


def _log_failure(error: Exception, record: Record) -> None:
    log.warning("the handler failed on %s/%d@%d", record.topic, record.partition, record.offset, exc_info=error)


def _log_gap(gap: Gap) -> None:
    log.warning("%s/%d has no records from offset %d to before %d (%s)", *gap)


def _log_unreadable(unreadable: Unreadable) -> None:
    log.warning("cannot read %s/%d: %s", *unreadable)


def _start_at(start: str | datetime) -> StartAt:
    if isinstance(start, datetime):
        return StartAt(timestamp_ms=round(start.timestamp() * 1000))
    if start not in ("earliest", "latest"):
        raise ValueError(f'invalid start {start!r}: it must be "earliest", "latest" or a datetime')
    return StartAt(earliest=True) if start == "earliest" else StartAt(latest=True)


class Consumer:
    """A member of a group, across any number of streams."""

    def __init__(
        self,
        connection: Connection,
        caller: Caller,
        topics: Topics,
        group: str,
        *,
        start: str | datetime = "earliest",
        instance: str = "",
        on_error: Callable[[Exception, Record], object] = _log_failure,
        on_gap: Callable[[Gap], object] = _log_gap,
        on_unreadable: Callable[[Unreadable], object] = _log_unreadable,
        wait_for_creation: bool = False,
        stop: Stop | None = None,
    ) -> None:
        if not group:
            raise ValueError("group must not be empty")
        self.connection, self.caller, self.stop = connection, caller, stop
        self.reopening = Reopening(wait_for_creation)
        self._on_error, self._on_gap, self._on_unreadable = on_error, on_gap, on_unreadable
        self.request = ConsumeRequest(
            group=group,
            start_at=_start_at(start),
            instance=instance,
            revoke_timeout_ms=REVOKE_TIMEOUT_MS,
            report_revocations=True,
            report_failures=True,
            allow_renewal=True,
        )
        if not isinstance(topics, re.Pattern):
            self.request.topics.extend([topics] if isinstance(topics, str) else topics)
        elif topics.flags == re.compile(topics.pattern).flags:
            self.request.pattern = topics.pattern
        else:
            raise ValueError("the broker evaluates the pattern, so write its flags into it, as in (?i)orders")

    async def run(self, handler: Callable[[Record], Any], at_most_once: bool, stop: Stop) -> None:
        """Consume until the stop, or until an error that no retry can cure."""
        follow = self._commit_before if at_most_once else self._commit_after
        if at_most_once:
            self.request.max_records = 1
        while not stop.is_set():
            async with open_stream(self.connection, self.request, stop) as stream:
                if await follow(stream, handler):
                    self.reopening.reset()
            if stream.error and not self.reopening.can_cure(stream.error):
                raise stream.error
            if stream.error:
                await self.reopening.pause(stream.error, stop)

    async def _commit_after(self, stream: Stream, handler: Callable[[Record], Any]) -> bool:
        committer, progressed = Committer(self.connection, stream), False
        try:
            while batch := await stream.next():
                await self.report(batch)
                committer.begin(batch)
                if await self.handle(stream, batch, handler):
                    committer.finish(batch)
                    progressed = True
        finally:
            stream.end()
            await committer.close()
        return progressed

    async def _commit_before(self, stream: Stream, handler: Callable[[Record], Any]) -> bool:
        progressed = False
        while batch := await stream.next():
            await self.report(batch)
            if not batch.response.token:
                continue
            try:
                refusal = await retry(partial(commit, self.connection, batch, batch.size), stop=stream.ended)
            except Error as error:
                refusal = error
            if refusal:
                stream.end(refusal)
                break
            progressed = True
            for record in map(decode_record, batch.response.records):
                try:
                    await self.caller.call(handler, record)
                except Exception as error:
                    await self._decide(error, record)
        return progressed

    async def report(self, batch: Batch) -> None:
        """Pass on what a response has besides records."""
        for topic in batch.response.recreated_topics:
            log.warning("topic %s was deleted and created again, so its offsets start over", topic)
        for missing in batch.response.gaps:
            start, kind = getattr(missing.gap, "from"), missing.gap.kind
            reason = consumer_pb2.Gap.Kind.Name(kind)[5:] if kind in consumer_pb2.Gap.Kind.values() else "UNSPECIFIED"
            await self.caller.call(self._on_gap, Gap(missing.topic, missing.partition, start, missing.gap.to, reason))
        for failure in batch.response.failures:
            unreadable = Unreadable(failure.topic, failure.partition, Error.from_item(failure.error))
            await self.caller.call(self._on_unreadable, unreadable)

    async def handle(self, stream: Stream, batch: Batch, handler: Callable[[Record], Any]) -> bool:
        """Handle a response until it is finished or the stream ends, and return whether it is finished."""
        backoff, failed_at = Backoff(), -1
        while batch.handled < batch.size and not stream.ended.is_set():
            try:
                await self.caller.each(handler, batch.remaining(stream.ended))
            except Exception as error:
                if await self._decide(error, decode_record(batch.response.records[batch.handled])) is Action.SKIP:
                    batch.handled += 1
                    continue
                if failed_at != batch.handled:
                    backoff, failed_at = Backoff(), batch.handled
                await stream.ended.wait(backoff.next())
                if batch.response.revoked or stream.is_revoking():
                    stream.end(Error("FENCED_MEMBER", "a rebalance waits for a record that fails", retryable=True))
        return batch.handled == batch.size

    async def _decide(self, error: Exception, record: Record) -> object:
        action = await self.caller.call(self._on_error, error, record)
        if action is Action.STOP:
            raise error
        return action
