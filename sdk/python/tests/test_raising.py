"""Whatever handlers and callbacks raise, in both clients, against a fake broker."""

import asyncio
import concurrent.futures
import contextvars
from collections.abc import Awaitable, Callable
from typing import Any

from fake import PLAIN, Call, FakeTest, accept, delivery
from support import TIMEOUT

import tidemill

type Running = concurrent.futures.Future[BaseException | None]


class Timeout(BaseException):
    """Like gevent's, it is no Exception."""


class PanicException(BaseException):
    pass


class Empty(Exception):
    def __len__(self) -> int:
        return 0


class Unprintable(BaseException):
    def __str__(self) -> str:
        raise Timeout

    __repr__ = __str__


def failures() -> list[BaseException]:
    own = [asyncio.CancelledError(), concurrent.futures.CancelledError(), Timeout(), GeneratorExit(), StopIteration()]
    return [*own, Empty(), Unprintable(), BaseExceptionGroup("tasks", [asyncio.CancelledError(), ValueError()])]


def exits() -> list[BaseException]:
    return [SystemExit(3), KeyboardInterrupt(), BaseExceptionGroup("tasks", [ValueError(), SystemExit(3)])]


def raising(errors: list[BaseException]) -> Callable[..., list[tidemill.Output]]:
    """Return a handler that raises each of the errors, and then succeeds."""
    left = list(errors)

    def handle(*_: object) -> list[tidemill.Output]:
        if left:
            raise left.pop(0)
        return []

    return handle


class BlockingTest(FakeTest):
    consumers: tuple[dict[str, Any], ...] = ({}, {"concurrency": 2}, {"cancel_on_loss": True}, {"method": "transform"})

    def run_client(self, method: str, **options: Any) -> BaseException | None:
        """Return what the caller sees."""
        try:
            getattr(self.client, method)("t", **options)
        except BaseException as error:
            return error
        return None

    def start(self, method: str, **options: Any) -> Running:
        self.stop = tidemill.Stop()
        self.addCleanup(self.stop.set)
        return self.threads.submit(self.run_client, method, stop=self.stop, **options)

    def consume(self, count: int, method: str = "consume", **options: Any) -> tuple[Running, Call]:
        running, stream = self.start(method, group="g", **options), self.broker.next("ConsumeStream")
        accept(stream, 1, deliveries=[delivery(1, 0, *[b"v"] * count)])
        return running, stream

    def work(self, count: int, handler: Callable[..., object]) -> Running:
        running = self.start("work", handler=handler, prefetch=count - 1)
        self.broker.next("DescribeQueue").reply()
        self.broker.next("ReceiveStream").send(messages=[{"receipt": str(n)} for n in range(count)], lease_ms=3_600_000)
        return running

    def end(self, running: Running, stream: Call) -> tuple[dict[int, int], BaseException | None]:
        """Return the last progress of a consumer that stops, and what its caller sees."""
        progress = stream.drain()
        stream.end()
        return progress, running.result(TIMEOUT)

    def skipping(self) -> tuple[list[Exception], Callable[..., tidemill.Action]]:
        seen: list[Exception] = []
        return seen, lambda error, *_: seen.append(error) or tidemill.Action.SKIP

    def assert_reported(self, seen: list[Exception], errors: list[BaseException]) -> None:
        self.assertEqual(len(seen), len(errors))
        for got, raised in zip(seen, errors, strict=True):
            self.assertIsInstance(got, Exception)
            while got is not raised:
                self.assertIsNotNone(got := got.__cause__)

    def test_each_failure_of_a_consumer_belongs_to_its_record(self) -> None:
        for options in self.consumers:
            errors, (seen, skip) = failures(), self.skipping()
            running, stream = self.consume(len(errors) + 1, handler=raising(errors), on_failure=skip, **options)
            stream.update(1, processed=len(errors) + 1)
            self.stop.set()
            self.assertIsNone(self.end(running, stream)[1])
            self.assert_reported(seen, errors)

    def test_each_failure_of_a_worker_releases_its_message(self) -> None:
        running, texts = self.work(len(errors := failures()) + 1, raising(errors)), {}
        for _ in errors:
            request = (release := self.broker.next("Release")).request
            texts[int(request.receipts[0])] = request.error
            release.reply()
        acknowledgement = self.broker.next("Acknowledge")
        self.stop.set()
        acknowledgement.reply()
        self.assertIsNone(running.result(TIMEOUT))
        for number, error in enumerate(errors):
            self.assertIn(type(error).__name__, texts[number])

    def test_the_caller_sees_each_failure_that_stops_a_consumer(self) -> None:
        for error in failures():
            by_action = {"handler": raising([error]), "on_failure": lambda *_: tidemill.Action.STOP}
            by_callback = {"handler": raising([ValueError()]), "on_failure": raising([error])}
            for options in (by_action, by_callback):
                self.assert_reported([self.end(*self.consume(1, **options))[1]], [error])

    def test_the_caller_sees_a_cancellation_in_any_callback(self) -> None:
        gap = {"kind": "KIND_TRIMMED", "from": 0, "to": 5}
        for name, response in [
            ("on_gap", {"deliveries": [delivery(1, 5, b"v", gap=gap)]}),
            ("on_unreadable", {"failures": [{"topic": "t"}]}),
        ]:
            error = asyncio.CancelledError()
            running, stream = self.consume(0, handler=raising([]), **{name: raising([error])})
            stream.send(**response)
            self.assert_reported([self.end(running, stream)[1]], [error])

    def test_a_signal_to_exit_stops_a_consumer_or_transformation(self) -> None:
        for error in exits():
            seen, skip = self.skipping()
            for options in self.consumers:
                progress, raised = self.end(*self.consume(2, handler=raising([error]), on_failure=skip, **options))
                self.assertIs(raised, error)
                self.assertEqual(progress, {})
            self.assertEqual(seen, [])

    def test_a_signal_to_exit_or_a_panic_stops_a_worker_and_returns_its_messages(self) -> None:
        for error in (*exits(), PanicException()):
            running, not_started = self.work(2, raising([error])), {}
            for _ in range(2):
                request = (release := self.broker.next("Release")).request
                not_started[request.receipts[0]] = request.not_started
                release.reply()
            self.assertIs(running.result(TIMEOUT), error)
            self.assertEqual(not_started, {"0": False, "1": True})

    def test_a_panic_cancels_the_stream_of_a_consumer(self) -> None:
        for options in self.consumers:
            running, stream = self.consume(1, handler=raising([error := PanicException()]), **options)
            self.assertIs(running.result(TIMEOUT), error)
            self.assertTrue(stream.ended.get(timeout=TIMEOUT))


class AsyncioTest(BlockingTest):
    def run_client(self, method: str, handler: Callable[..., object], **options: Any) -> BaseException | None:
        async def handle(argument: object) -> object:
            result = handler(argument)
            return await result if isinstance(result, Awaitable) else result

        async def main() -> BaseException | None:
            async with tidemill.aio.connect(self.server, **PLAIN) as client:
                try:
                    await getattr(client, method)("t", handler=handle, **options)
                except BaseException as error:
                    return error
            return None

        return asyncio.run(main())

    def test_a_handler_that_cancels_its_own_task_fails_only_if_that_interrupts_it(self) -> None:
        async def handle(item: tidemill.Record) -> list[tidemill.Output]:
            asyncio.current_task().cancel()
            if item.offset == 0:
                await asyncio.Event().wait()
            return []

        seen, skip = self.skipping()
        for method in ("consume", "transform"):
            running, stream = self.consume(2, method, handler=handle, on_failure=skip)
            stream.update(1, processed=2)
            self.stop.set()
            self.assertIsNone(self.end(running, stream)[1])
        self.assertEqual([type(error.__cause__) for error in seen], [asyncio.CancelledError] * 2)

    def test_a_cancellation_of_the_consumer_is_no_failure_whatever_the_handler_makes_of_it(self) -> None:
        async def main() -> int:
            started = asyncio.Event()

            async def handle(_record: tidemill.Record) -> None:
                started.set()
                try:
                    await asyncio.Event().wait()
                finally:
                    raise ConnectionError

            async with tidemill.aio.connect(self.server, close_timeout=0, **PLAIN) as client:
                consumer = asyncio.create_task(client.consume("t", group="g", handler=handle))
                stream = await asyncio.to_thread(self.broker.next, "ConsumeStream")
                accept(stream, 1, deliveries=[delivery(1, 0, b"v")])
                await started.wait()
                consumer.cancel()
                await asyncio.wait([consumer])
                self.assertTrue(consumer.cancelled())
                return client.counters().handler_failures

        self.assertEqual(asyncio.run(asyncio.wait_for(main(), TIMEOUT)), 0)

    def test_a_handler_and_its_callback_share_their_context_variables(self) -> None:
        variable, seen = contextvars.ContextVar("variable", default="unset"), []

        def handle(_record: tidemill.Record) -> None:
            variable.set("set")
            raise ValueError

        def on_failure(*_: object) -> tidemill.Action:
            seen.append(variable.get())
            return tidemill.Action.STOP

        self.end(*self.consume(1, handler=handle, on_failure=on_failure))
        self.assertEqual(seen, ["set"])
