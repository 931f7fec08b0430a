"""Freezes the quorum and a bookie at the same time, as when they share a machine that hangs."""

import os
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from crowd.client import Crowd
from crowd.servers import Servers

FIRST_SECONDS = 20
FREEZE_SECONDS = 20
PERIOD_SECONDS = 60
# Requests that timed out during a fault may close their connection this much later.
AFTERMATH_SECONDS = 10


def freeze_in_turn(servers: Servers, crowd: Crowd, stop: threading.Event) -> None:
    quorum = [name for name in servers.pids if name.startswith("meta")]
    bookies = [name for name in servers.pids if name.startswith("bookie")]
    turn, delay = 0, FIRST_SECONDS
    while not stop.wait(delay):
        names = [*quorum, bookies[turn % len(bookies)]]
        print(f"Freezing {' and '.join(names)} at {crowd.report.elapsed():.0f} s.")
        crowd.fault.lasts_until = time.monotonic() + FREEZE_SECONDS + AFTERMATH_SECONDS
        try:
            send(servers, names, signal.SIGSTOP)
            stop.wait(FREEZE_SECONDS)
        finally:
            send(servers, names, signal.SIGCONT)
        turn, delay = turn + 1, PERIOD_SECONDS - FREEZE_SECONDS


def send(servers: Servers, names: list[str], number: signal.Signals) -> None:
    for name in names:
        # The watch of the processes reports one that has exited.
        with suppress(ProcessLookupError):
            os.kill(servers.pids[name], number)


@contextmanager
def inject_faults(servers: Servers, crowd: Crowd) -> Iterator[None]:
    stop = threading.Event()
    thread = threading.Thread(target=freeze_in_turn, args=[servers, crowd, stop], daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
