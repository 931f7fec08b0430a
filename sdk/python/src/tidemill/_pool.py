"""The threads in which a blocking worker's handler runs."""

import asyncio
import os
import queue
import sys
import threading
from collections.abc import Callable
from typing import NoReturn

from ._exit import flush
from ._records import Message
from ._runtime import Runtime
from ._threads import call_blocking


class Pool:
    """Starts threads as messages need them.

    A ThreadPoolExecutor would keep the program from exiting after `close` has given up on a handler. Before Python
    3.12.8, it also makes a process fail at its exit if a handler has forked it.
    """

    def __init__(self, runtime: Runtime, handler: Callable[[Message], object]) -> None:
        self._runtime, self._handler = runtime, handler
        self._jobs: queue.SimpleQueue[tuple[Message, asyncio.Future[BaseException | None]] | None] = queue.SimpleQueue()
        self._threads: list[threading.Thread] = []
        self._busy = 0

    async def run(self, message: Message) -> None:
        """Run the handler. A thread cannot be cancelled, so the message keeps its slot until the handler returns."""
        if self._busy == len(self._threads):
            thread = threading.Thread(target=self._serve, name=f"tidemill-worker_{self._busy}", daemon=True)
            thread.start()
            self._threads.append(thread)
        running: asyncio.Future[BaseException | None] = self._runtime.loop.create_future()
        self._busy += 1
        self._jobs.put((message, running))
        try:
            error = await asyncio.shield(running)
        except asyncio.CancelledError:
            await asyncio.wait([running])
            raise
        finally:
            self._busy -= 1
        if error is not None:
            # SystemExit would end the loop of all clients.
            raise error if isinstance(error, Exception) else RuntimeError(f"the handler raised {error!r}")

    def close(self, *, wait: bool) -> None:
        """End each thread after its running handler."""
        for _ in self._threads:
            self._jobs.put(None)
        for thread in self._threads if wait else ():
            thread.join()

    def _serve(self) -> None:
        while job := self._jobs.get():
            (message, running), failure = job, None
            try:
                call_blocking(self._handler, message)
            except BaseException as error:
                failure = error
            if self._runtime.forked:
                _exit_child(failure)
            self._runtime.soon(running.set_result, failure)


def _exit_child(failure: BaseException | None) -> NoReturn:
    """End a process that the handler has forked. It has only this thread, and the message stays with its parent."""
    code = failure.code if isinstance(failure, SystemExit) else failure
    try:
        if not isinstance(code, int | None):
            print(repr(code), file=sys.stderr)
        flush()
        sys.stdout.flush()
    finally:
        os._exit(code or 0 if isinstance(code, int | None) else 1)
