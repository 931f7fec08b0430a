"""Uses one language's producer and consumer as someone at a terminal would."""

import signal
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from cluster import WAIT_LIMIT_SECONDS, CheckError, Cluster, free_addresses, wait_until

MAX_MESSAGE_BYTES = (8 << 20) - (64 << 10)
# The limit includes the headers of the batch and of the record.
LARGEST_LINE = b"large:" + b"x" * (MAX_MESSAGE_BYTES - 128) + b"\n"


class Program:
    """A running example whose input stays open."""

    def __init__(self, command: list[str], stack: ExitStack) -> None:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.stdout, self.stderr = folder / "stdout", folder / "stderr"
        with self.stdout.open("wb") as stdout, self.stderr.open("wb") as stderr:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=stdout, stderr=stderr)
        stack.enter_context(self.process)
        stack.callback(self.process.kill)

    def enter(self, line: bytes) -> None:
        """Write a line to its input."""
        assert self.process.stdin is not None
        self.process.stdin.write(line)
        self.process.stdin.flush()

    def interrupt(self) -> None:
        """Press Ctrl-C, and require that it ends without a stack trace."""
        self.process.send_signal(signal.SIGINT)
        self.process.wait(WAIT_LIMIT_SECONDS)
        if "Traceback" in (errors := self.stderr.read_text()) or "Exception in" in errors:
            raise CheckError(f"Ctrl-C printed: {errors}")


def check_terminal_use(cluster: Cluster, publish: list[str], consume: list[str]) -> None:
    """Require that a typed line and the largest record arrive, that retries are reported, and that Ctrl-C is quiet."""
    # A shell ignores SIGINT in its background jobs, and the examples would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    cluster.cli("topic", "create", "typed", "--partitions=1", f"--config=max.message.bytes={MAX_MESSAGE_BYTES}")
    with ExitStack() as stack:
        programs: list[Program] = []

        def start(server: str) -> tuple[Program, Program]:
            pair = Program([*publish, server, "typed"], stack), Program([*consume, server, "typed", "reader"], stack)
            programs.extend(pair)
            return pair

        def wait(what: str, condition: Callable[[], bool]) -> None:
            def holds() -> bool:
                for program in programs:
                    if program.process.poll() is not None:
                        raise CheckError(f"an example exited before {what}: {program.stderr.read_text()[:2000]}")
                return condition()

            wait_until(what, holds)

        producer, consumer = start(cluster.servers[0])
        producer.enter(b"small:1\n")
        wait("the typed line", lambda: b"small:1\n" in consumer.stdout.read_bytes())
        producer.enter(LARGEST_LINE)
        wait("the largest record", lambda: consumer.stdout.read_bytes().endswith(LARGEST_LINE))

        stranded = start(free_addresses(1)[0])
        stranded[0].enter(b"small:2\n")
        wait("a report of the failed connection", lambda: all("retrying: " in p.stderr.read_text() for p in stranded))
        for program in programs:
            program.interrupt()
