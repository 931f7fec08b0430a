"""The program that the conformance driver runs. sdk/conformance/README.md describes its roles and events."""

import itertools
import json
import re
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import nullcontext, suppress
from functools import partial
from typing import Any

import grpc

import tidemill
from tidemill.v1.messages_pb2 import CommitRequest
from tidemill.v1.messages_pb2_grpc import MessagesStub

Arguments = dict[str, Any]
output_lock = threading.Lock()
terminated = tidemill.Stop()


def emit(event: str, **fields: object) -> None:
    with output_lock:
        sys.stdout.write(json.dumps({"event": event, **fields}) + "\n")
        sys.stdout.flush()


def error_fields(error: tidemill.Error) -> dict[str, Any]:
    return {"code": error.code, "subcode": error.subcode, "retryable": error.retryable}


def value_fields(item: tidemill.Record | tidemill.Message) -> dict[str, Any]:
    value = (item.value or b"") if isinstance(item, tidemill.Record) else item.body
    key = None if item.key is None else item.key.decode()
    return {"key": key, "value": value.partition(b" ")[0].decode(), "size": len(value), "traceparent": item.traceparent}


def failures(arguments: Arguments) -> Callable[[str], bool]:
    """Return a function that tells whether the handler should fail on a value."""
    count, limit = itertools.count(), arguments.get("fail_times")
    return lambda value: value == arguments.get("fail_value") and (limit is None or next(count) < limit)


def for_each_line(action: Callable[[str], None], unblock: Callable[[], None] = lambda: None) -> None:
    """Process standard input until it ends or SIGTERM arrives. A line that has begun is finished, after `unblock`."""
    busy = threading.Lock()
    raised: list[Exception] = []

    def read() -> None:
        try:
            with open(sys.stdin.fileno(), encoding="utf-8", closefd=False) as lines:
                for line in lines:
                    with busy:
                        if terminated.is_set():
                            return
                        action(line.rstrip("\n"))
        except Exception as error:
            raised.append(error)

    reader = threading.Thread(target=read, daemon=True)
    reader.start()
    while reader.is_alive() and not terminated.is_set():
        reader.join(0.1)
    unblock()
    with busy:
        if raised:
            raise raised[0]


def publish(client: tidemill.Client, arguments: Arguments) -> None:
    def report(number: int, future: Future[tidemill.Published]) -> None:
        try:
            published = future.result()
            emit("result", id=number, outcome="written", partition=published.partition, offset=published.offset)
        except tidemill.Error as error:
            outcome = "unknown" if error.outcome_unknown else "not_written"
            emit("result", id=number, outcome=outcome, **error_fields(error))

    def write(line: str) -> None:
        record, trace = json.loads(line), arguments.get("traceparent")
        key = None if record.get("key") is None else record["key"].encode()
        value[:] = record["value"].encode().ljust(record.get("size") or 0)
        if "queue" in arguments:
            future = client.send_async(arguments["queue"], value, key=key, traceparent=trace)
        else:
            partition = arguments.get("partition")
            future = client.publish_async(arguments["topic"], value, key=key, traceparent=trace, partition=partition)
        value[:] = b"#" * len(value)
        future.add_done_callback(partial(report, record["id"]))

    def flood() -> None:
        body = bytes(1 << 20)
        # The client raises this once it is closed.
        with suppress(RuntimeError):
            while not closing.is_set():
                future = client.send_async(arguments["flood_queue"], body)
                if not (closing.is_set() and future.done()):
                    emit("flooded")

    def close() -> None:
        closing.set()
        try:
            client.close(timeout=arguments["close_timeout_ms"] / 1000)
        except tidemill.Error as error:
            print(f"closing failed: {error}", file=sys.stderr)
            failed.set()

    value, closing, failed = bytearray(), threading.Event(), threading.Event()
    flooder = threading.Thread(target=flood, daemon=True)
    if "flood_queue" in arguments:
        flooder.start()
    for_each_line(write, close if "close_timeout_ms" in arguments else closing.set)
    if "close_timeout_ms" in arguments:
        if flooder.is_alive():
            flooder.join()
        emit("closed", ok=not failed.is_set())


def consume(client: tidemill.Client, arguments: Arguments) -> None:
    fails = failures(arguments)

    def handle(record: tidemill.Record) -> None:
        if pause := arguments.get("handler_ms"):
            time.sleep(pause / 1000)
        fields = {"topic": record.topic, "partition": record.partition, "offset": record.offset, **value_fields(record)}
        if fails(fields["value"]):
            emit("failed", **fields)
            raise ValueError("the handler was told to fail")
        emit("handled", **fields)

    client.consume(
        re.compile(arguments["pattern"]) if arguments.get("pattern") else arguments["topics"],
        group=arguments["group"],
        handler=handle,
        on_error=lambda _error, _record: tidemill.Action.SKIP if arguments.get("skip") else tidemill.Action.RETRY,
        on_gap=lambda gap: emit("gap", topic=gap.topic, partition=gap.partition),
        wait_for_creation=arguments.get("wait_for_creation", False),
    )


def work(client: tidemill.Client, arguments: Arguments) -> None:
    fails = failures(arguments)

    def handle(message: tidemill.Message) -> None:
        fields = {"id": message.id, "deliveries": message.deliveries, **value_fields(message)}
        emit("started", **fields)
        if message.cancelled.wait(arguments.get("handler_ms", 0) / 1000):
            emit("cancelled", **fields)
        elif fails(fields["value"]):
            emit("failed", **fields)
            raise (tidemill.Reject if arguments.get("reject") else ValueError)("the handler was told to fail")
        else:
            emit("handled", **fields)

    lease = arguments["lease_ms"] / 1000 if arguments.get("lease_ms") else None
    concurrency, wait = arguments.get("concurrency", 1), arguments.get("wait_for_creation", False)
    client.work(arguments["queue"], handler=handle, concurrency=concurrency, lease=lease, wait_for_creation=wait)


def transform(client: tidemill.Client, arguments: Arguments) -> None:
    client.transform(
        arguments["from"],
        group=arguments["group"],
        transactional_id=arguments["transactional_id"],
        handler=lambda record: [tidemill.Output(arguments["to"], record.value, record.key)],
        wait_for_creation=arguments.get("wait_for_creation", False),
    )


def create(client: tidemill.Client, arguments: Arguments) -> None:
    settings, keep = arguments.get("settings"), arguments.get("keep_existing", False)
    if "queue" in arguments:
        client.create_queue(arguments["queue"], settings=settings, keep_existing=keep)
    else:
        partitions = arguments.get("partitions", 1)
        client.create_topic(arguments["topic"], partitions=partitions, config=settings, keep_existing=keep)
    emit("created")


def errors(client: tidemill.Client, _arguments: Arguments) -> None:
    def commit(name: str) -> None:
        try:
            MessagesStub(client.channel).Commit(CommitRequest(token=name.encode()), timeout=60)
        except grpc.RpcError as failure:
            emit("status", name=name, grpc=failure.code().value[0], **error_fields(tidemill.Error.from_rpc(failure)))
        else:
            raise RuntimeError(f"the commit of {name!r} succeeded")

    for_each_line(commit)


def bench(client: tidemill.Client, arguments: Arguments) -> None:
    topic, total, value = arguments["topic"], arguments["records"], b"x" * arguments["size"]
    failed: list[BaseException] = []

    def check(future: Future[tidemill.Published]) -> None:
        if error := future.exception():
            failed.append(error)

    started = time.monotonic()
    for number in range(total):
        client.publish_async(topic, value, key=b"%d" % number).add_done_callback(check)
    client.flush()
    published, seen = time.monotonic(), itertools.count(1)
    if failed:
        raise failed[0]

    def count(_record: tidemill.Record) -> None:
        if next(seen) == total:
            emit("rate", publish=total / (published - started), consume=total / (time.monotonic() - published))
            client.stop()

    client.consume(topic, group=arguments["group"], handler=count)


def main() -> None:
    arguments = json.loads(sys.argv[1])
    roles = {role.__name__: role for role in (publish, consume, work, transform, create, errors, bench)}
    options = tidemill.ConnectOptions()
    if "delivery_timeout_ms" in arguments:
        options["delivery_timeout"] = arguments["delivery_timeout_ms"] / 1000
    try:
        client = tidemill.connect(**options)
        with nullcontext() if arguments.get("exit_without_close") else client:

            def terminate(_number: int, _frame: object) -> None:
                terminated.set()
                client.stop()

            signal.signal(signal.SIGTERM, terminate)
            emit("ready")
            roles[arguments["role"]](client, arguments)
    except tidemill.Error as error:
        print(f"error: {error}", file=sys.stderr)
        emit("error", **error_fields(error))
        sys.exit(1)


if __name__ == "__main__":
    main()
