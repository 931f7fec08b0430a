"""Backoff between attempts."""

import asyncio
import logging
import math
import random
import time
from collections.abc import Awaitable, Callable

from ._counters import Tally
from ._errors import Error
from ._stop import Stop

log = logging.getLogger("tidemill")

FIRST_DELAY = 0.05
MAX_DELAY = 2.0
# A member must resume within its session of a few seconds.
HURRIED_DELAY = 0.5
HURRY_TIME = 10.0
WAITING_LOG_INTERVAL = 10.0


class Backoff:
    """Delays that double up to a limit, with jitter."""

    def __init__(self, *, hurry: bool = False) -> None:
        """With `hurry`, the delays stay short for a while."""
        self._limit, self._hurry_time, self._started = FIRST_DELAY, HURRY_TIME if hurry else 0.0, math.inf

    def next(self) -> float:
        """Return the next delay in seconds."""
        self._started = min(self._started, now := time.monotonic())
        if now - self._started < self._hurry_time:
            self._limit = min(self._limit, HURRIED_DELAY)
        delay = random.uniform(max(self._limit / 2, FIRST_DELAY), self._limit)
        self._limit = min(self._limit * 2, MAX_DELAY)
        return delay

    async def pause(self, error: Error, *, deadline: float = math.inf, stop: Stop | None = None) -> bool:
        """Wait before another attempt, and return whether to make it."""
        delay, left = max(self.next(), error.retry_after), deadline - time.monotonic()
        if left <= 0 or (stop and stop.is_set()):
            return False
        log.warning("retrying: %s", error)
        if stop:
            return not await stop.wait(min(delay, left)) and delay < left
        await asyncio.sleep(min(delay, left))
        return delay < left


class Attempts:
    """The failures of the record that has failed last."""

    def __init__(self) -> None:
        self.count, self.backoff = 0, Backoff()
        self._place: tuple[str, int, int] | None = None

    def note(self, topic: str, partition: int, offset: int) -> None:
        """Count a failure, from 1 if it belongs to another record."""
        if (place := (topic, partition, offset)) != self._place:
            self._place, self.count, self.backoff = place, 0, Backoff()
        self.count += 1

    def restore(self, topic: str, partition: int, offset: int, count: int) -> None:
        """Continue after the failures that a record has had in earlier assignments."""
        self._place, self.count, self.backoff = (topic, partition, offset), count, Backoff()
        for _ in range(min(count, math.ceil(math.log2(MAX_DELAY / FIRST_DELAY)))):
            self.backoff.next()

    def are_for(self, topic: str, partition: int, offset: int) -> bool:
        """Return whether they belong to this record."""
        return (topic, partition, offset) == self._place


class Reopening:
    """Decides whether and when a consumer or worker opens its next stream."""

    def __init__(self, wait_for_creation: bool, tally: Tally) -> None:
        self._tally = tally
        self._wait_for_creation, self._backoff, self._logged_at = wait_for_creation, Backoff(), -math.inf

    def reset(self, *, hurry: bool = False) -> None:
        """Start with a short delay again, because a stream has worked."""
        self._backoff = Backoff(hurry=hurry)

    def can_cure(self, error: Error) -> bool:
        """Return whether another stream can succeed."""
        return error.retryable or is_renewal(error) or self._awaits_creation(error)

    async def pause(self, error: Error, stop: Stop, *, at_once: bool = False) -> None:
        """Wait before the next stream unless it is due `at_once`, and count it."""
        if not at_once:
            await self.wait(error, stop)
        elif not is_renewal(error):
            log.warning("resuming: %s", error)
        if not stop.is_set() and not is_renewal(error):
            self._tally.add("reconnects")

    async def wait(self, error: Error, stop: Stop) -> None:
        """Wait as long as an error calls for."""
        if self._awaits_creation(error):
            if time.monotonic() - self._logged_at >= WAITING_LOG_INTERVAL:
                self._logged_at = time.monotonic()
                log.warning("waiting until it is created: %s", error)
            await stop.wait(self._backoff.next())
        elif not is_renewal(error):
            await self._backoff.pause(error, stop=stop)

    def _awaits_creation(self, error: Error) -> bool:
        return self._wait_for_creation and error.code in ("UNKNOWN_TOPIC", "UNKNOWN_QUEUE")


def is_renewal(error: Error | None) -> bool:
    """Return whether the broker has ended a stream in order, so that the client moves to a new connection."""
    return error is not None and error.subcode == "CONNECTION_RENEWED"


def stream_closed() -> Error:
    """Return the error for a stream that has ended with OK although it should have continued."""
    return Error("NOT_READY", "the broker closed the stream", retryable=True)


def warn_of_recreation(topic: str) -> None:
    """Log that a stream has started a topic again."""
    log.warning("topic %s was deleted and created again, so its offsets start over", topic)


def warn_of_last_commit(error: Error) -> None:
    """Log that a consumer has left its group without a confirmed commit."""
    log.warning("the last commit failed, so some records will be delivered again: %s", error)


async def retry[T](attempt: Callable[[], Awaitable[T]], *, deadline: float = math.inf, stop: Stop | None = None) -> T:
    """Repeat an attempt while a retry can help. After the monotonic deadline or a stop, raise the last error."""
    backoff = Backoff()
    while True:
        try:
            return await attempt()
        except Error as error:
            if not error.retryable or not await backoff.pause(error, deadline=deadline, stop=stop):
                raise
