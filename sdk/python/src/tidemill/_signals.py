"""Stops a client at SIGTERM or SIGINT, without taking the signal from an earlier handler."""

import signal
from collections.abc import Callable
from types import FrameType
from typing import Any

from ._retry import log


def stop_on_signals(
    stop: Callable[[], None], applies: Callable[[], bool], is_handling: Callable[[], bool], second_interrupt: Any
) -> None:
    """Call `stop` at the first signal, if `applies` returns true then. Otherwise the signal has its earlier effect.

    While `is_handling` says that the main thread runs a consumer or worker, an earlier handler cannot exit at that
    signal. `second_interrupt` handles a second SIGINT, unless the application had a handler of its own.
    """
    for number, second in ((signal.SIGTERM, signal.SIG_DFL), (signal.SIGINT, second_interrupt)):
        signal.signal(number, _Handler(stop, applies, is_handling, _earlier(number), second))


def _earlier(number: int) -> Any:
    handler = signal.getsignal(number)
    # asyncio.run replaces Python's default with a handler that cancels the main task.
    if getattr(getattr(handler, "func", None), "__module__", None) == "asyncio.runners":
        return signal.default_int_handler
    return signal.SIG_DFL if handler is None else handler


class _Handler:
    def __init__(
        self,
        stop: Callable[[], None],
        applies: Callable[[], bool],
        is_handling: Callable[[], bool],
        earlier: Any,
        second: Any,
    ) -> None:
        self._stop, self._applies, self._is_handling = stop, applies, is_handling
        self._earlier, self._second = earlier, second

    def __call__(self, number: int, frame: FrameType | None) -> None:
        chain = [self]
        while isinstance(chain[-1]._earlier, _Handler):
            chain.append(chain[-1]._earlier)
        earlier, stops = chain[-1]._earlier, [handler._stop for handler in chain if handler._applies()]
        is_custom = callable(earlier) and earlier is not signal.default_int_handler
        following = self._second if stops and not is_custom else earlier
        # A later handler that calls this one stays installed.
        if installed := signal.getsignal(number) is self:
            signal.signal(number, following)
        for stop in stops:
            stop()
        if is_custom:
            try:
                earlier(number, frame)
            except (SystemExit, KeyboardInterrupt) as interruption:
                # It would cut the running handler short, and so lose a record that is handled at most once.
                if not (installed and stops and any(handler._is_handling() for handler in chain)):
                    raise
                log.warning("stopping in order, although an earlier signal handler raised %r", interruption)
        elif installed and not stops:
            signal.raise_signal(number)
