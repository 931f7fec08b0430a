"""Runs the handlers and callbacks of an asyncio client."""

import asyncio
import concurrent.futures
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from functools import partial
from typing import Any

from ._core import Core
from ._interruption import Interruption
from ._stop import Stop


async def call_any(function: Callable[..., Any], *arguments: Any) -> Any:
    """Call a function or a coroutine function."""
    result = function(*arguments)
    return await result if inspect.isawaitable(result) else result


def _is_pending(result: object) -> bool:
    return inspect.isawaitable(result) or isinstance(result, concurrent.futures.Future)


async def _wait_for_writes(result: Any) -> None:
    """Await what a handler has returned, and raise the first error after all of it has ended."""
    while _is_pending(result):
        result = await (asyncio.wrap_future(result) if isinstance(result, concurrent.futures.Future) else result)
    if isinstance(result, list | tuple) and (pending := list(filter(_is_pending, result))):
        for error in await asyncio.gather(*map(_wait_for_writes, pending), return_exceptions=True):
            if error is not None:
                raise error


class LoopCaller:
    """Runs the application's code for one consumer or worker."""

    can_cancel = True

    def __init__(self, core: Core) -> None:
        self._core, self._interruption = core, Interruption(core.note_interruption)

    async def serve(self, work: Callable[[Stop], Coroutine[Any, Any, None]], stop: Stop | None) -> None:
        """Run the consumer or worker. After a signal to exit or a fatal error, stop it in order and raise that."""
        failure: BaseException | None = None
        try:
            await self._core.run(work, stop, self._interruption.stop)
        except BaseException as error:
            failure = error
        self._interruption.finish(failure)

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function once."""
        return await self._in_own_task(partial(call_any, function, *arguments))

    async def each(self, handler: Callable[[Any], Any], arguments: Iterator[Any]) -> None:
        """Call a handler for each argument in one task, and wait for the writes that it returns."""

        async def handle_all() -> None:
            for argument in arguments:
                if inspect.isawaitable(result := handler(argument)):
                    result = await result
                if result is not None:
                    await _wait_for_writes(result)

        await self._in_own_task(handle_all)

    async def call_in_this_task(self, handler: Callable[[Any], Any], argument: Any) -> None:
        """Call a handler once, for a caller that has started a task for it and knows whether it has cancelled that."""
        try:
            return await _wait_for_writes(handler(argument))
        except BaseException as error:
            if isinstance(error, asyncio.CancelledError) or self._core.runtime.forked:
                raise
            failure = self._interruption.convert(error)
        raise failure

    async def _in_own_task(self, function: Callable[[], Awaitable[Any]]) -> Any:
        """Only the library cancels the calling task. Any other cancellation comes from the function's own work."""
        caller = asyncio.current_task()
        assert caller
        outcome: tuple[Any, BaseException | None] | None = None

        async def run() -> None:
            nonlocal outcome
            try:
                outcome = await function(), None
            except BaseException as error:
                if self._core.runtime.forked:
                    raise
                outcome = None, self._interruption.convert(error)

        try:
            # Sharing the context lets a context variable outlive the call, as it does without a task.
            await asyncio.Task(run(), context=caller.get_context())
        except asyncio.CancelledError:
            # A function that cancels its own task and then returns still has an outcome.
            if outcome is None:
                raise
        if caller.cancelling():
            raise asyncio.CancelledError
        assert outcome
        result, failure = outcome
        if failure is not None:
            raise failure
        return result
