"""Backoff between attempts."""

import asyncio
import logging
import math
import random
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from ._errors import Error
from ._stop import Stop

T = TypeVar("T")
log = logging.getLogger("tidemill")

FIRST_DELAY = 0.05
MAX_DELAY = 2.0


class Backoff:
    """Delays that double up to a limit, with jitter."""

    def __init__(self) -> None:
        self._limit = FIRST_DELAY

    def next(self) -> float:
        """Return the next delay in seconds."""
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


async def retry(attempt: Callable[[], Awaitable[T]], *, deadline: float = math.inf, stop: Stop | None = None) -> T:
    """Repeat an attempt while a retry can help. After the monotonic deadline or a stop, raise the last error."""
    backoff = Backoff()
    while True:
        try:
            return await attempt()
        except Error as error:
            if not error.retryable or not await backoff.pause(error, deadline=deadline, stop=stop):
                raise
