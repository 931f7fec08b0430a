"""The options and callbacks of a consumer or a transformation."""

import re
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from typing import Any, Protocol

from ._connection import Connection
from ._encoding import Encoder
from ._errors import Reject, describe
from ._handling import Handling
from ._options import member_name
from ._pauses import Pauses
from ._records import Action, Gap, Record, Unreadable
from ._retry import Attempts, Reopening, log
from ._stop import Stop
from .v1.group_pb2 import StartAt
from .v1.messages_pb2 import ConsumeRequest, PartitionOffset, PublishDeadLetterRequest

type Topics = str | Sequence[str] | re.Pattern[str]
type Handler = Callable[[Any], Any]
"""Takes a record, or a list of them."""

REVOKE_TIMEOUT_MS = 300_000


class Caller(Protocol):
    """Runs the application's code: in the event loop for asyncio, and in other threads otherwise."""

    can_cancel: bool
    """Whether cancelling the task of a call interrupts the application's code."""

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function once."""

    async def each(self, handler: Handler, arguments: Iterator[Any]) -> None:
        """Call a handler for each argument, and wait for writes that it returns. The iterator runs in its thread."""


def _warn(error: Exception, text: str, *arguments: object) -> None:
    """Log a handler's failure. A rejection is deliberate, so it needs no traceback."""
    if isinstance(error, Reject):
        log.warning(text + ": %s", *arguments, describe(error))
    else:
        log.warning(text, *arguments, exc_info=error)


def _log_failure(error: Exception, record: Record, _attempt: int) -> None:
    _warn(error, "the handler failed on %s/%d@%d", record.topic, record.partition, record.position)


def log_gap(gap: Gap) -> None:
    """The default of `on_gap`."""
    log.warning("%s/%d has no records from offset %d to before %d (%s)", *gap)


def log_unreadable(unreadable: Unreadable) -> None:
    """The default of `on_unreadable`."""
    log.warning("cannot read %s/%d: %s", *unreadable)


def start_at(start: str | datetime) -> StartAt:
    """Convert the option `start`."""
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
        handling: Handling,
        pauses: Pauses,
        encoder: Encoder | None,
        /,
        *,
        start: str | datetime = "earliest",
        instance: str = "",
        name: str = "",
        on_failure: Callable[[Exception, Record, int], object] | None = None,
        on_gap: Callable[[Gap], object] = log_gap,
        on_unreadable: Callable[[Unreadable], object] = log_unreadable,
        wait_for_creation: bool = False,
        stop: Stop | None = None,
    ) -> None:
        """Only a transformation has an `encoder`, for its outputs."""
        self._on_failure = _log_failure if on_failure is None else on_failure
        self.connection, self.caller, self.stop, self.tally = connection, caller, stop, connection.tally
        self.handling, self.pauses, self.encoder = handling, pauses, encoder
        self.reopening = Reopening(wait_for_creation, connection.tally)
        self.on_gap, self.on_unreadable = on_gap, on_unreadable
        self.request = ConsumeRequest(
            group=group,
            start_at=start_at(start),
            instance=instance,
            member_name=member_name(name or instance),
            revoke_timeout_ms=REVOKE_TIMEOUT_MS,
            report_failures=True,
            allow_renewal=True,
        )
        if not isinstance(topics, re.Pattern):
            self.request.topics.extend([topics] if isinstance(topics, str) else topics)
        elif topics.flags == re.compile(topics.pattern).flags:
            self.request.pattern = topics.pattern
        else:
            raise ValueError("the broker evaluates the pattern, so write its flags into it, as in (?i)orders")
        letters = self.handling.dead_letter_topic
        if letters and (
            topics.fullmatch(letters) if isinstance(topics, re.Pattern) else letters in self.request.topics
        ):
            raise ValueError(f"invalid dead_letter_topic {letters!r}: it must not be one of the consumer's topics")

    async def evaluate(self, error: Exception, record: Record, attempts: Attempts) -> Action | PublishDeadLetterRequest:
        """After a failure for one record, return SKIP, RETRY or its dead letter. Raise the error to stop."""
        place = PartitionOffset(topic=record.topic, partition=record.partition, offset=record.position)
        attempts.note(record.topic, record.partition, record.position)
        self.tally.add("handler_failures")
        action = await self.caller.call(self._on_failure, error, record, attempts.count)
        if action is Action.STOP:
            raise error
        if action is Action.SKIP:
            return Action.SKIP
        topic, is_rejected = self.handling.dead_letter_topic, isinstance(error, Reject)
        if not topic or not (is_rejected or 0 < self.handling.max_attempts <= attempts.count):
            return Action.RETRY
        return PublishDeadLetterRequest(
            group=self.request.group,
            record=place,
            dead_letter_topic=topic,
            attempts=attempts.count,
            rejected=is_rejected,
            error=describe(error),
        )

    def note_failed_list(self, error: Exception, first: Record, count: int) -> None:
        """Count and log the failure of a list of several records."""
        self.tally.add("handler_failures")
        text = "the handler failed on %d records from %s/%d@%d, and gets each of them again in a list of its own"
        _warn(error, text, count, first.topic, first.partition, first.position)
