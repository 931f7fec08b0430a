"""Connects blocking code to the event loop in which the library runs."""

import abc
import asyncio
import concurrent.futures
import inspect
import queue
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import suppress
from typing import Any

from ._interruption import Interruption, is_exit
from ._retry import log
from ._runtime import Runtime
from ._stop import Stop

_this_thread = threading.local()


def is_serving() -> bool:
    """Return whether this thread is in a blocking client's `consume`, `transform` or `work`."""
    return getattr(_this_thread, "serving", False)


def call_blocking[T](function: Callable[..., T], *arguments: Any) -> T:
    """Call an application's function, which must not be a coroutine function."""
    return _refuse_coroutine(function(*arguments))


def _refuse_coroutine[T](result: T) -> T:
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("the blocking client cannot run a coroutine function: use tidemill.aio")
    return result


def _wait_for_writes(result: object) -> None:
    """Wait for the futures that a handler has returned, and raise the first error after all have ended."""
    items = result if isinstance(result, list | tuple) else (result,)
    errors = [own.exception() for own in items if isinstance(own, concurrent.futures.Future)]
    for error in errors:
        if error is not None:
            raise error


class ThreadCaller(abc.ABC):
    """Runs the application's code outside the library's loop."""

    can_cancel = False

    def __init__(self, runtime: Runtime, interruption: Interruption) -> None:
        self._runtime, self._interruption = runtime, interruption

    @abc.abstractmethod
    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function in another thread."""

    async def each(self, handler: Callable[[Any], Any], arguments: Iterator[Any]) -> None:
        """Call a handler for each argument, and wait for the writes that it returns. All calls share a thread."""

        def handle_all() -> None:
            runtime = self._runtime
            for argument in arguments:
                result = handler(argument)
                if runtime.forked:
                    return
                if result is not None:
                    _wait_for_writes(_refuse_coroutine(result))

        await self.call(handle_all)


class CallingThread(ThreadCaller):
    """Runs a consumer's handler and callbacks, one at a time, in the thread that called `consume`."""

    def __init__(self, runtime: Runtime, interruption: Interruption) -> None:
        super().__init__(runtime, interruption)
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._reply: asyncio.Future[tuple[Any, BaseException | None]] | None = None
        self._abandoned = False

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function in that thread."""
        if self._abandoned:
            raise asyncio.CancelledError
        self._reply = reply = self._runtime.loop.create_future()

        def job() -> None:
            try:
                outcome: tuple[Any, BaseException | None] = call_blocking(function, *arguments), None
            except BaseException as error:
                if is_exit(error) or (self._runtime.forked and not isinstance(error, Exception)):
                    raise
                outcome = None, self._interruption.convert(error)
            self._runtime.soon(lambda: None if reply.done() else reply.set_result(outcome))

        self._jobs.put(job)
        result, error = await reply
        if error is not None:
            raise error
        return result

    def serve(self, work: Callable[[Stop], Coroutine[Any, Any, None]]) -> None:
        """Run jobs until the work ends. After KeyboardInterrupt or SystemExit, stop it in order and raise that."""
        interrupted = self._interruption.stop
        done = self._runtime.submit(work(interrupted))
        done.add_done_callback(lambda _: self._jobs.put(None))
        was_serving, _this_thread.serving = is_serving(), True
        try:
            while not done.done():
                # A child that returns from the handler must leave the consumer to its parent.
                self._runtime.refuse_waiting()
                # Python runs a signal handler only when the main thread wakes up.
                try:
                    job = self._jobs.get(timeout=0.5)
                except queue.Empty:
                    continue
                if job:
                    job()
        except BaseException as interruption:
            if self._runtime.forked:
                raise
            self._interruption.on_interrupt(interruption)
            interrupted.set()
            self._runtime.soon(self._abandon)
            with suppress(concurrent.futures.CancelledError):
                if isinstance(failure := done.exception(), Exception):
                    log.warning("a further error while the consumer stops", exc_info=failure)
            raise
        finally:
            _this_thread.serving = was_serving
        self._interruption.finish(concurrent.futures.CancelledError() if done.cancelled() else done.exception())

    def _abandon(self) -> None:
        self._abandoned = True
        if self._reply:
            self._reply.cancel()
