"""The request to stop."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from ._durations import Duration, seconds


class Listeners:
    """Functions that are called in whichever thread announces a change. It takes no lock."""

    def __init__(self) -> None:
        self._functions: list[Callable[[], object]] = []

    def notify(self) -> None:
        """Call each function."""
        for function in self._functions.copy():
            function()

    @contextmanager
    def calling(self, function: Callable[[], object]) -> Iterator[None]:
        """Include a function until the block ends."""
        self._functions.append(function)
        try:
            yield
        finally:
            self._functions.remove(function)


class Stop:
    """Pass this as `stop` to end one consumer or worker while the client stays in use.

    It takes no lock, so any thread, task or signal handler can set it.
    """

    def __init__(self) -> None:
        self._set = False
        self._listeners = Listeners()

    def set(self) -> None:
        """Let the running handlers finish, and start no others."""
        self._set = True
        self._listeners.notify()

    def is_set(self) -> bool:
        """Return whether `set` has been called."""
        return self._set

    async def wait(self, timeout: Duration | None = None) -> bool:
        """Wait until it is set, for at most `timeout` seconds, and return whether it is."""
        event, loop = asyncio.Event(), asyncio.get_running_loop()
        with self._calling(lambda: loop.call_soon_threadsafe(event.set)):
            await wait_for_event(event, seconds(timeout))
        return self._set

    @contextmanager
    def _calling(self, listener: Callable[[], object]) -> Iterator[None]:
        with self._listeners.calling(listener):
            if self._set:
                listener()
            yield


async def wait_for_event(event: asyncio.Event, timeout: float | None = None) -> None:
    """Wait until the event is set or the timeout has passed, and clear it. Only one task may wait for it."""
    timer = None if timeout is None else asyncio.get_running_loop().call_later(timeout, event.set)
    try:
        await event.wait()
        event.clear()
    finally:
        if timer:
            timer.cancel()


async def cancel(task: asyncio.Task[None]) -> None:
    """Cancel a task and wait for its end. If it has failed, raise its exception."""
    task.cancel()
    await asyncio.wait([task])
    with suppress(asyncio.CancelledError):
        task.result()
