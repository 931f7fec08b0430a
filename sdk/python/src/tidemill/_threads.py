"""Connects blocking code to the event loop in which the library runs."""

import asyncio
import concurrent.futures
import inspect
import os
import queue
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import suppress
from typing import Any, TypeVar

from ._records import Message, Record
from ._stop import Stop

T = TypeVar("T")

_lock = threading.Lock()
_loops: dict[int, asyncio.AbstractEventLoop] = {}


def shared_loop() -> asyncio.AbstractEventLoop:
    """Return the loop of all blocking clients in this process. gRPC's poller works best with a single loop."""
    with _lock:
        if (pid := os.getpid()) not in _loops:
            _loops[pid] = asyncio.new_event_loop()
            threading.Thread(target=_loops[pid].run_forever, name="tidemill", daemon=True).start()
        return _loops[pid]


def refuse_loop_thread(loop: asyncio.AbstractEventLoop) -> None:
    """Raise an error instead of letting the loop wait for itself."""
    if asyncio._get_running_loop() is loop:
        raise RuntimeError("a future's callback must not call a method of the client that waits")


def submit(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> "concurrent.futures.Future[T]":
    """Start a coroutine that the calling thread will wait for."""
    try:
        refuse_loop_thread(loop)
    except RuntimeError:
        work.close()
        raise
    return asyncio.run_coroutine_threadsafe(work, loop)


def _call(function: Callable[..., T], *arguments: Any) -> T:
    result = function(*arguments)
    if result is not None and inspect.iscoroutine(result):
        result.close()
        raise TypeError("the blocking client cannot run a coroutine function: use tidemill.aio")
    return result


class CallingThread:
    """Runs a consumer's handler and callbacks in the thread that called `consume`."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._reply: asyncio.Future[tuple[Any, Exception | None]] | None = None
        self._abandoned = False

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function in that thread."""
        if self._abandoned:
            raise asyncio.CancelledError
        self._reply = reply = self._loop.create_future()

        def job() -> None:
            try:
                outcome: tuple[Any, Exception | None] = _call(function, *arguments), None
            except Exception as error:
                outcome = None, error
            self._loop.call_soon_threadsafe(lambda: None if reply.done() else reply.set_result(outcome))

        self._jobs.put(job)
        result, error = await reply
        if error is not None:
            raise error
        return result

    async def each(self, handler: Callable[[Record], Any], records: Iterator[Record]) -> None:
        """Call a handler for each record in that thread."""

        def handle_all() -> None:
            for record in records:
                _call(handler, record)

        await self.call(handle_all)

    def serve(self, work: Callable[[Stop], Coroutine[Any, Any, None]]) -> None:
        """Run jobs until the work ends. After KeyboardInterrupt or SystemExit, stop it in order and raise that."""
        interrupted = Stop()
        done = submit(self._loop, work(interrupted))
        done.add_done_callback(lambda _: self._jobs.put(None))
        try:
            while not done.done():
                # Python runs a signal handler only when the main thread wakes up.
                with suppress(queue.Empty):
                    if job := self._jobs.get(timeout=0.5):
                        job()
        except BaseException:
            interrupted.set()
            self._loop.call_soon_threadsafe(self._abandon)
            with suppress(concurrent.futures.CancelledError):
                done.exception()
            raise
        done.result()

    def _abandon(self) -> None:
        self._abandoned = True
        if self._reply:
            self._reply.cancel()


async def run_in_pool(
    pool: concurrent.futures.Executor, handler: Callable[[Message], object], message: Message
) -> None:
    """Run a worker's handler. A thread cannot be cancelled, so the message keeps its slot until the handler returns."""

    def job() -> Exception | None:
        try:
            _call(handler, message)
        except Exception as error:
            return error
        except BaseException as error:
            # SystemExit would end the loop of all clients.
            return RuntimeError(f"the handler raised {error!r}")
        return None

    running = asyncio.get_running_loop().run_in_executor(pool, job)
    try:
        error = await asyncio.shield(running)
    except asyncio.CancelledError:
        await running
        raise
    if error is not None:
        raise error
