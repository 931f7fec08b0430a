"""Programs that fork, exit or get signals, and so need a process of their own. Usage: programs.py NAME [ARGUMENT]"""

import asyncio
import itertools
import multiprocessing
import os
import signal
import socket
import sys
import threading
import warnings
from contextlib import suppress
from functools import partial

from support import stored

import tidemill
from tidemill.v1.queues_pb2 import DescribeQueueRequest
from tidemill.v1.queues_pb2_grpc import QueuesStub

warnings.filterwarnings("ignore", ".*multi-threaded.*", DeprecationWarning)


def fork(work):
    """Run a function in a child that exits normally, with all of Python's cleanup."""
    if (child := os.fork()) == 0:
        work()
        sys.exit(0)
    return child


def join(*children):
    statuses = [os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) for child in children]
    assert not any(statuses), statuses


def raises_about_the_fork(call):
    try:
        call()
    except RuntimeError as error:
        assert "fork" in str(error), error
    else:
        raise AssertionError("no error")


def round_trip(client, topic):
    value = b"%d" % os.getpid()
    client.publish(topic, value)
    assert value in stored(client, topic)


def anew(topic):
    with tidemill.connect() as client:
        round_trip(client, topic)


def children_of_an_open_and_a_closed_client():
    with tidemill.connect() as parent:
        parent.create_queue("forks")
        stub = QueuesStub(parent.channel)

        def inherit():
            round_trip(parent, "forks")
            assert not stub.DescribeQueue(DescribeQueueRequest(name="forks")).fifo

        def with_grandchildren():
            inherit()
            join(fork(inherit), fork(partial(anew, "forks")))
            inherit()

        inherit()
        join(fork(with_grandchildren), fork(partial(anew, "forks")), fork(lambda: None))
        inherit()
    join(fork(partial(anew, "forks")), fork(lambda: raises_about_the_fork(lambda: parent.publish("forks", b""))))


def children_of_a_busy_client():
    client, done, seen, sent = tidemill.connect(), threading.Event(), [], itertools.count()
    client.create_topic("busy")
    client.create_topic("busy-children")

    def publish():
        while not done.is_set():
            futures = [client.publish_async("busy", b"%d" % next(sent)) for _ in range(20)]
            tidemill.connect().close()
            assert all(future.result() for future in futures)

    def keep(record):
        if record.value is None:
            client.stop()
        else:
            seen.append(int(record.value))

    consumer = threading.Thread(target=client.consume, args=["busy"], kwargs={"group": "busy", "handler": keep})
    publisher = threading.Thread(target=publish)
    consumer.start()
    publisher.start()
    for _ in range(int(sys.argv[2])):
        join(fork(lambda: client.publish("busy-children", b"")), fork(partial(anew, "busy-children")))
    done.set()
    publisher.join()
    client.publish("busy", None)
    consumer.join()
    client.close()
    assert seen and seen == list(range(next(sent))), seen


def a_child_leaves_pending_records_and_sockets_to_its_parent():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = tidemill.connect(f"127.0.0.1:{silent.getsockname()[1]}", ca_file="", token_file="")
        future, (reading, writing) = client.publish_async("pending", b""), os.pipe()
        connection, _ = silent.accept()

        def child():
            raises_about_the_fork(future.result)
            client.close()
            os.read(reading, 1)

        process = fork(child)
        try:
            client.close(timeout=0)
        except tidemill.Error as error:
            assert "records not written: 1," in error.message, error
        # The connection ends although the child still runs.
        with connection:
            while connection.recv(1000):
                pass
        os.write(writing, b".")
        join(process)
        assert future.exception().code == "DEADLINE_EXCEEDED"


def handlers_fork():
    with tidemill.connect() as client:
        client.create_queue("forking")
        client.create_topic("forked")
        client.send("forking", b"")
        exits = []

        def handle(stop, _item):
            join(fork(partial(client.publish, "forked", b"fork")))
            process = multiprocessing.get_context("fork").Process(target=client.publish_async, args=["forked", b"mp"])
            process.start()
            process.join()
            exits.append(process.exitcode)
            stop.set()

        client.consume("forking", group="forking-g", handler=partial(handle, stop := tidemill.Stop()), stop=stop)
        client.work("forking", handler=partial(handle, stop := tidemill.Stop()), stop=stop)
        assert (exits, stored(client, "forked")) == ([0, 0], [b"fork", b"mp"] * 2)


def children_of_an_asyncio_client():
    async def publish(client):
        await client.publish("aio-forks", b"child")

    async def connect():
        async with tidemill.aio.connect() as client:
            await publish(client)

    async def main():
        async with tidemill.aio.connect() as client:
            await client.create_topic("aio-forks")
            for work in (connect, partial(publish, client)):
                process = multiprocessing.get_context("fork").Process(target=lambda w: asyncio.run(w()), args=[work])
                process.start()
                process.join()
                assert process.exitcode == 0
            assert (await client.publish("aio-forks", b"parent")).offset == 2

    asyncio.run(main())


def pools():
    with tidemill.connect() as client:
        client.stop_on_signals()
        client.create_topic("pools")
        for method in ("fork", "forkserver", "spawn"):
            # Leaving the block sends SIGTERM, which the inherited handler must not swallow.
            with multiprocessing.get_context(method).Pool(1) as pool:
                pool.apply(anew, ["pools"])
                pool.apply_async(signal.pause)
        round_trip(client, "pools")


def exit_without_close():
    async def publish():
        client = tidemill.aio.connect()
        for _ in range(100):
            await client.publish_async("careless", b"aio")

    if sys.argv[2] == "aio":
        return asyncio.run(publish())
    client = tidemill.connect()
    for _ in range(100):
        client.publish_async("careless", b"blocking")


def signals():
    def earlier(number, _frame):
        print("earlier", number, flush=True)

    async def main():
        loop, called = asyncio.get_running_loop(), asyncio.Event()
        loop.add_signal_handler(signal.SIGTERM, called.set)
        async with tidemill.aio.connect() as client:
            client.stop_on_signals()
            # asyncio.run has a handler for this one, which would cancel this task.
            signal.raise_signal(signal.SIGINT)
            await client.work("never", handler=print, wait_for_creation=True)
            signal.raise_signal(signal.SIGTERM)
            await called.wait()

    asyncio.run(main())
    signal.signal(signal.SIGINT, earlier)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    clients = [tidemill.connect(), tidemill.connect()]
    for client in clients:
        client.stop_on_signals()
    signal.raise_signal(signal.SIGTERM)
    for client in clients:
        client.consume("never", group="never", handler=print, wait_for_creation=True)
    signal.raise_signal(signal.SIGINT)
    signal.raise_signal(signal.SIGTERM)


def an_earlier_handler_exits_only_outside_a_consumer():
    finished = []

    def handle(record):
        signal.raise_signal(signal.SIGTERM)
        finished.append(record.value)

    async def main():
        async with tidemill.aio.connect() as client:
            client.stop_on_signals()
            await client.consume("signalled", group="signalled-aio", handler=handle)

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
    with tidemill.connect() as client:
        client.create_topic("signalled")
        client.publish("signalled", b"a")
        client.stop_on_signals()
        client.consume("signalled", group="signalled", handler=handle, at_most_once=True)
    asyncio.run(main())
    print(finished, flush=True)
    with tidemill.connect() as client:
        client.stop_on_signals()
        signal.raise_signal(signal.SIGTERM)


def a_signal_limits_handlers_that_send_to_a_full_queue():
    """Without the limit, each send would take a day."""
    options, futures = {"close_timeout": 0.05, "delivery_timeout": 86_400}, []
    with tidemill.connect() as client:
        client.create_queue("full", settings={"queue.max.length": "1", "queue.overflow": "reject-publish"})
        client.send("full", b"")

    def source(name):
        with tidemill.connect() as client:
            client.create_queue(name)
            client.send(name, b"")
        return name

    def blocking(name, run, number):
        with tidemill.connect(**options) as client:
            if number == signal.SIGTERM:
                client.stop_on_signals()

            def handle(_item):
                futures.append(future := client.send_async("full", b""))
                signal.pthread_kill(threading.main_thread().ident, number)
                future.result()

            run(client, source(name), handler=handle)

    async def in_loop(name, run, number):
        async with tidemill.aio.connect(**options) as client:
            main = asyncio.current_task()
            if number:
                client.stop_on_signals()

            async def handle(_item):
                futures.append(future := await client.send_async("full", b""))
                signal.raise_signal(number) if number else main.cancel()
                await asyncio.shield(future)

            await run(client, source(name), handler=handle)

    def fails(function, *arguments):
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        try:
            function(*arguments)
        except tidemill.Error as error:
            assert "did not close within 0.05 seconds" in error.message, error
        else:
            raise AssertionError("no error")
        assert futures[-1].done() and futures.pop().exception().code == "DEADLINE_EXCEEDED" and not futures

    fails(blocking, "term-consume", partial(tidemill.Client.consume, group="term-g"), signal.SIGTERM)
    fails(blocking, "term-work", tidemill.Client.work, signal.SIGTERM)
    fails(blocking, "interrupt-work", tidemill.Client.work, signal.SIGINT)
    fails(asyncio.run, in_loop("term-aio", partial(tidemill.aio.Client.consume, group="term-aio-g"), signal.SIGTERM))
    fails(asyncio.run, in_loop("cancel-aio", tidemill.aio.Client.work, None))


def callbacks_call_stubs_and_fork():
    with tidemill.connect() as client:
        client.create_queue("callbacks")
        stub, seen = QueuesStub(client.channel), []

        def call_back(number, _future):
            seen.append((number, stub.DescribeQueue(DescribeQueueRequest(name="callbacks")).fifo))
            with suppress(RuntimeError):
                client.flush()
                seen.append("a callback has waited for itself")
            if number == 1:
                if (child := os.fork()) == 0:
                    os._exit(client.send("callbacks", b"child").offset < 0)
                join(child)
                seen.append("forked")
            if number == 2:
                sys.exit()

        # This holds the loop, because a callback that is added too late would run in this thread.
        hold = threading.Event()
        client._cores.get().runtime.soon(hold.wait)
        for number in range(5):
            client.send_async("callbacks", b"").add_done_callback(partial(call_back, number))
        hold.set()
        join(fork(partial(client.send, "callbacks", b"child")))
        client.flush()
        assert seen == [(0, False), (1, False), "forked", (2, False), (3, False), (4, False)], seen


if __name__ == "__main__":
    globals()[sys.argv[1]]()
