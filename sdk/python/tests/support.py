"""What the test modules share: one cluster with TLS and a token file, and ways to run programs against it."""

import atexit
import logging
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager, suppress
from functools import cache

import tidemill
import tidemill.testing

# Only turns a hang into a failure.
TIMEOUT = 180


@cache
def shared_cluster():
    logging.getLogger("tidemill").setLevel(logging.ERROR)
    stack = ExitStack()
    atexit.register(stack.close)
    return stack.enter_context(tidemill.testing.cluster("--secure"))


def environment(**more):
    cluster = shared_cluster()
    own = {f"TIDEMILL_{name.upper()}": str(value) for name, value in cluster.options.items()}
    return {**os.environ, **own, "TIDEMILL_SERVER": cluster.server, **more}


@contextmanager
def started(*arguments, env=None, **options):
    """Start Python with these arguments, and kill it and its children at the end."""
    command = [sys.executable, *map(str, arguments)]
    with subprocess.Popen(command, env=env or environment(), text=True, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def run(*arguments, env=None, status=0):
    """Run Python with these arguments, check its exit status, and return its standard output and error."""
    with started(*arguments, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        output, errors = process.communicate(timeout=TIMEOUT)
    assert process.returncode == status, f"exit status {process.returncode}:\n{output}{errors}"
    return output, errors


def until(condition):
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.05)
    return result


def stored(client, topic, partitions=1):
    """Return all values of a topic, by reading up to a marker in each partition."""
    marker, values, stop = os.urandom(8).hex().encode(), [], tidemill.Stop()
    for partition in range(partitions):
        client.publish(topic, marker, partition=partition)

    def keep(record):
        values.append(record.value)
        if record.value == marker and values.count(marker) == partitions:
            stop.set()

    client.consume(topic, group=marker.decode(), handler=keep, stop=stop)
    return [value for value in values if value != marker]
