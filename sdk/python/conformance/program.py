"""The program that the conformance driver runs. sdk/conformance/README.md describes its roles and events."""

import ctypes
import itertools
import json
import os
import re
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import nullcontext, suppress
from datetime import UTC, datetime, timedelta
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
    def report(number: int, result: tidemill.Published | BaseException) -> None:
        if isinstance(result, tidemill.Published):
            emit("result", id=number, outcome="written", partition=result.partition, offset=result.offset)
        else:
            assert isinstance(result, tidemill.Error)
            outcome = "unknown" if result.outcome_unknown else "not_written"
            emit("result", id=number, outcome=outcome, **error_fields(result))

    def report_future(number: int, future: Future[tidemill.Published]) -> None:
        error = future.exception()
        report(number, future.result() if error is None else error)

    def write(line: str) -> None:
        record, trace = json.loads(line), arguments.get("traceparent")
        key = None if record.get("key") is None else record["key"].encode()
        value[:] = record["value"].encode().ljust(record.get("size") or 0)
        if arguments.get("atomic"):
            headers = {"traceparent": trace} if trace else {}
            together[record["id"]] = tidemill.Output(arguments["topic"], bytes(value), key, headers)
            return
        if "queue" in arguments:
            future = client.send_async(arguments["queue"], value, key=key, traceparent=trace)
        else:
            options = given(arguments, "partition") | given(record, "idempotency_key")
            future = client.publish_async(arguments["topic"], value, key=key, traceparent=trace, **options)
        value[:] = b"#" * len(value)
        if not arguments.get("unobserved"):
            future.add_done_callback(partial(report_future, record["id"]))

    def write_together() -> None:
        results: list[tidemill.Published | tidemill.Error]
        try:
            results = [*client.publish_atomic(together.values(), partition=arguments.get("partition"))]
        except tidemill.Error as error:
            results = [error] * len(together)
        for number, result in zip(together, results, strict=True):
            report(number, result)

    def flood() -> None:
        body = bytes(1 << 20)
        # The client raises this once it is closed.
        with suppress(RuntimeError):
            while not closing.is_set():
                future = client.send_async(arguments["flood_queue"], body)
                # Closing must not fail only because the full queue has refused some of these.
                future.add_done_callback(lambda _: None)
                if not (closing.is_set() and future.done()):
                    emit("flooded")

    def close() -> None:
        closing.set()
        try:
            client.close(timeout=duration(arguments, "close_timeout_ms"))
        except tidemill.Error as error:
            print(f"closing failed: {error}", file=sys.stderr)
            failed.set()

    value, closing, failed = bytearray(), threading.Event(), threading.Event()
    together: dict[int, tidemill.Output] = {}
    flooder = threading.Thread(target=flood, daemon=True)
    if "flood_queue" in arguments:
        flooder.start()
    for_each_line(write, close if "close_timeout_ms" in arguments else closing.set)
    if together:
        write_together()
    if arguments.get("unobserved"):
        close()
    if "close_timeout_ms" in arguments or arguments.get("unobserved"):
        if flooder.is_alive():
            flooder.join()
        emit("closed", ok=not failed.is_set())


def given(arguments: Arguments, *names: str) -> dict[str, Any]:
    """Return the arguments that set the options of the same names."""
    return {name: arguments[name] for name in names if arguments.get(name) is not None}


def duration(arguments: Arguments, name: str) -> timedelta | None:
    return None if arguments.get(name) is None else timedelta(milliseconds=arguments[name])


def failure(arguments: Arguments) -> Exception:
    kind = tidemill.Reject if arguments.get("reject") else ValueError
    return kind(arguments.get("fail_text", "the handler was told to fail"))


def place(record: tidemill.Record) -> dict[str, Any]:
    return {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "position": record.position,
        "timestamp_ms": record.timestamp_ms,
    }


def report_gap(gap: tidemill.Gap) -> None:
    emit("gap", topic=gap.topic, partition=gap.partition)


def fail_if_told(arguments: Arguments, fails: Callable[[str], bool], described: list[dict[str, Any]]) -> None:
    if any(fields["value"] == arguments.get("crash_value") for fields in described):
        os._exit(42)
    if arguments.get("fail_file") and os.path.exists(arguments["fail_file"]):
        emit("failed", **described[0])
        raise ValueError("the database is down")
    if bad := next((fields for fields in described if fails(fields["value"])), None):
        emit("failed", **bad)
        raise failure(arguments)


def member_options(arguments: Arguments, *, report_callback: bool) -> dict[str, Any]:
    """Return the options that a consumer and a transformation share."""

    def on_failure(error: Exception, record: tidemill.Record, attempt: int) -> tidemill.Action:
        if report_callback:
            emit("callback", offset=record.offset, attempt=attempt, message=str(error))
        return tidemill.Action.SKIP if arguments.get("skip") else tidemill.Action.RETRY

    options = given(arguments, "concurrency", "dead_letter_topic", "max_attempts", "name", "instance")
    options |= given(arguments, "cancel_on_loss", "wait_for_creation")
    if arguments.get("skip") or arguments.get("retry"):
        options["on_failure"] = on_failure
    return options | {"on_gap": report_gap, "give_up_after": duration(arguments, "give_up_after_ms")}


def consume(client: tidemill.Client, arguments: Arguments) -> None:
    fails, group, has_lists = failures(arguments), arguments["group"], "batch_size" in arguments
    running: set[int] = set()
    slow_calls = itertools.count()

    def sleep(records: list[tidemill.Record], values: list[str]) -> bool:
        """Return whether the call was cancelled meanwhile."""
        pause = arguments.get("handler_ms") or 0
        if arguments.get("slow_value") in values and next(slow_calls) == 0:
            pause = arguments["slow_ms"]
            if arguments.get("block"):
                # A function of a PyDLL keeps the interpreter lock.
                ctypes.PyDLL(None).poll(None, 0, pause)
                return False
        return pause > 0 and records[0].cancelled.wait(pause / 1000)

    def handle(records: list[tidemill.Record]) -> list[Future[tidemill.Published]]:
        running.add(threading.get_ident())
        try:
            if arguments.get("report_starts"):
                emit("started", **place(records[0]), running=len(running))
            described = [place(record) | value_fields(record) for record in records]
            values = [fields["value"] for fields in described]
            if sleep(records, values):
                emit("cancelled", **place(records[0]))
                return []
            fail_if_told(arguments, fails, described)
            if has_lists:
                emit("batch", **place(records[0]), count=len(records))
            for fields in described:
                emit("handled", **fields)
            target = arguments.get("forward_to")
            return [client.publish_async(target, record.value, key=record.key) for record in records] if target else []
        finally:
            running.remove(threading.get_ident())

    def choose_start(topic: str, partition: int, offset: int) -> int | None:
        emit("assigned", topic=topic, partition=partition, offset=offset)
        starts: list[int | None] = arguments["starts"]
        return starts[partition] if partition < len(starts) else None

    def obey(line: str) -> None:
        command = json.loads(line)
        call, event = {"pause": (client.pause, "paused"), "resume": (client.resume, "resumed")}[command["command"]]
        call(group, command["topic"], *command.get("partitions") or ())
        emit(event)

    if arguments.get("paused"):
        client.pause(group, arguments["topics"][0], *arguments["paused"])
    if arguments.get("commands"):
        threading.Thread(target=for_each_line, args=[obey], daemon=True).start()
    topics = re.compile(arguments["pattern"]) if arguments.get("pattern") else arguments["topics"]
    options = member_options(arguments, report_callback=False) | given(arguments, "batch_size", "at_most_once")
    options["batch_wait"] = duration(arguments, "batch_wait_ms")
    if arguments.get("starts") is not None:
        options["on_assigned"] = choose_start
    if has_lists:
        client.consume_batches(topics, group=group, handler=handle, **options)
    else:
        client.consume(topics, group=group, handler=lambda record: handle([record]), **options)


def read(client: tidemill.Client, arguments: Arguments) -> None:
    options = given(arguments, "partition", "offset", "until_end")
    if arguments.get("since_ms") is not None:
        options["start"] = datetime.fromtimestamp(arguments["since_ms"] / 1000, UTC)
    elif arguments.get("latest"):
        options["start"] = "latest"
    if arguments.get("until_ms") is not None:
        options["until_time"] = datetime.fromtimestamp(arguments["until_ms"] / 1000, UTC)
    if arguments.get("report_caught_up"):
        options["on_caught_up"] = lambda: emit("caught_up")
    records = client.read(arguments["topic"], on_gap=report_gap, **options)
    for record in itertools.islice(records, arguments.get("limit")):
        headers = [(name, None if raw is None else raw.decode(errors="replace")) for name, raw in record.headers]
        emit("record", **place(record), headers=headers, **value_fields(record))
    emit("end")


def work(client: tidemill.Client, arguments: Arguments) -> None:
    fails = failures(arguments)

    def handle(message: tidemill.Message) -> None:
        fields = {"id": message.id, "deliveries": message.deliveries, **value_fields(message)}
        emit("started", **fields)
        if message.cancelled.wait(arguments.get("handler_ms", 0) / 1000):
            emit("cancelled", **fields)
        elif fails(fields["value"]):
            emit("failed", **fields)
            raise failure(arguments)
        else:
            emit("handled", **fields)

    lease = arguments["lease_ms"] / 1000 if arguments.get("lease_ms") else None
    options = given(arguments, "concurrency", "name", "prefetch", "wait_for_creation")
    client.work(arguments["queue"], handler=handle, lease=lease, **options)


def transform(client: tidemill.Client, arguments: Arguments) -> None:
    fails = failures(arguments)

    def copy(record: tidemill.Record) -> list[tidemill.Output]:
        fields, value = place(record) | value_fields(record), record.value
        if pause := arguments.get("handler_ms"):
            time.sleep(pause / 1000)
        fail_if_told(arguments, fails, [fields])
        if fields["value"] == arguments.get("grow_value"):
            value = (value or b"").ljust(arguments["grow_size"])
        return [tidemill.Output(arguments["to"], value, record.key)]

    options = member_options(arguments, report_callback=True) | given(arguments, "transactional_id")
    client.transform(arguments["from"], group=arguments["group"], handler=copy, **options)


def create(client: tidemill.Client, arguments: Arguments) -> None:
    settings, keep = arguments.get("settings"), arguments.get("keep_existing", False)
    partitions = arguments.get("partitions", 1)
    if "queue" in arguments:
        client.create_queue(arguments["queue"], partitions=partitions, settings=settings, keep_existing=keep)
    else:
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


class Measurement:
    """Times the records of one half of `bench`, after its warm-up."""

    def __init__(self, arguments: Arguments) -> None:
        self._records, self._announces = arguments["records"], "phase" in arguments
        self.rate = self.cpu_us = self._started = self._cpu = 0.0

    def start(self) -> None:
        if self._announces:
            emit("measuring")
        self._started, self._cpu = time.monotonic(), time.process_time()

    def stop(self) -> None:
        self.rate = self._records / (time.monotonic() - self._started)
        self.cpu_us = (time.process_time() - self._cpu) * 1e6 / self._records


def bench(client: tidemill.Client, arguments: Arguments) -> None:
    topic, value, phase = arguments["topic"], b"x" * arguments["size"], arguments.get("phase")
    warmup, seen = arguments.get("warmup", 0), 0
    total = warmup + arguments["records"]
    publishing, consuming = Measurement(arguments), Measurement(arguments)
    failed: list[BaseException] = []

    def check(future: Future[tidemill.Published]) -> None:
        if error := future.exception():
            failed.append(error)

    def write(numbers: range) -> None:
        for number in numbers:
            client.publish_async(topic, value, key=b"%d" % number).add_done_callback(check)
        client.flush()
        if failed:
            raise failed[0]

    def count(_record: tidemill.Record) -> None:
        nonlocal seen
        seen += 1
        if seen == warmup:
            consuming.start()
        elif seen == total:
            consuming.stop()
            client.stop()

    if phase != "consume":
        write(range(warmup))
        publishing.start()
        write(range(warmup, total))
        publishing.stop()
    if phase != "publish":
        if not warmup:
            consuming.start()
        client.consume(topic, group=arguments["group"], handler=count)
        if seen < total:
            return
    cpu = {"cpu_us": publishing.cpu_us + consuming.cpu_us} if phase else {}
    emit("rate", publish=publishing.rate, consume=consuming.rate, **cpu)


def bench_work(client: tidemill.Client, arguments: Arguments) -> None:
    total, lock = arguments["records"], threading.Lock()
    last: dict[bytes | None, int] = {}
    started, handled, out_of_order = 0.0, 0, 0

    def handle(message: tidemill.Message) -> None:
        nonlocal started, handled, out_of_order
        started = started or time.monotonic()
        time.sleep(arguments["handler_ms"] / 1000)
        number = int(re.split(rb"\D", message.body, maxsplit=1)[0])
        with lock:
            out_of_order += number <= last.get(message.key, -1)
            last[message.key] = number
            handled += 1
            if handled == total:
                emit("rate", work=total / (time.monotonic() - started), out_of_order=out_of_order)
                client.stop()

    client.work(arguments["queue"], handler=handle, **given(arguments, "concurrency", "prefetch"))


def main() -> None:
    arguments = json.loads(sys.argv[1])
    roles = {
        role.__name__: role for role in (publish, consume, read, work, transform, create, errors, bench, bench_work)
    }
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
        if arguments.get("report_counters"):
            emit("counters", **client.counters()._asdict())
    except tidemill.Error as error:
        print(f"error: {error}", file=sys.stderr)
        emit("error", **error_fields(error))
        sys.exit(1)


if __name__ == "__main__":
    main()
