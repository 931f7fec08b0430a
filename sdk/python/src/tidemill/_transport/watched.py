"""State that the library's loop changes, and that any thread or event loop can wait for."""

import asyncio
import math
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from .._runtime import Runtime


class Watched:
    """It has no lock, so it is intact after a fork."""

    def __init__(self, runtime: Runtime) -> None:
        self.runtime = runtime
        self.listeners: list[Callable[[], object]] = []

    def changed(self) -> None:
        """Wake all who wait. Call this in the library's loop."""
        for listener in self.listeners.copy():
            listener()

    def wait(self, condition: Callable[[], object], timeout: float | None = None) -> bool:
        """Block until the condition holds or the timeout has passed, and return whether it holds."""
        if condition():
            return True
        self.runtime.refuse_waiting(for_stub=True)
        deadline, event = time.monotonic() + (math.inf if timeout is None else timeout), threading.Event()
        self.listeners.append(event.set)
        try:
            while not condition() and (left := deadline - time.monotonic()) > 0:
                # Python runs a signal handler only when the main thread wakes up.
                event.wait(min(left, 0.5))
                event.clear()
        finally:
            self.listeners.remove(event.set)
        return bool(condition())

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait in the running loop until the condition holds."""
        if condition():
            return
        loop, event = asyncio.get_running_loop(), asyncio.Event()
        if loop is not self.runtime.loop:
            self.runtime.refuse_waiting(for_stub=True)

        def wake() -> None:
            if not condition():
                return
            if loop is self.runtime.loop:
                event.set()
            else:
                # The application may have closed its loop.
                with suppress(RuntimeError):
                    loop.call_soon_threadsafe(event.set)

        self.listeners.append(wake)
        try:
            while not condition():
                await event.wait()
                event.clear()
        finally:
            self.listeners.remove(wake)
