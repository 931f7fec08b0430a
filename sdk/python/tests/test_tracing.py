"""The OpenTelemetry module, with the real SDK and a real cluster."""

import asyncio
import unittest
from functools import partial

from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from support import TIMEOUT, run, shared_cluster

import tidemill
from tidemill.opentelemetry import trace_batches, trace_jobs, trace_records, trace_transform, trace_writes, traceparent

exporter, tracer = InMemorySpanExporter(), trace.get_tracer("test")


def setUpModule():
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    trace.set_tracer_provider(provider)


class TracingTest(unittest.TestCase):
    def setUp(self):
        exporter.clear()
        cluster = shared_cluster()
        self.options = {"server": cluster.server, "traceparent": traceparent, **cluster.options}
        self.client = tidemill.connect(**self.options)
        self.addCleanup(self.client.close)

    def publish(self, name):
        self.client.create_topic(name)
        self.client.create_queue(f"{name}-jobs")
        with tracer.start_as_current_span("publish"):
            self.client.publish(name, b"a")

    def check_chain(self, name):
        publisher, consumer, worker = exporter.get_finished_spans()
        self.assertEqual((consumer.name, worker.name), (f"process {name}", f"process {name}-jobs"))
        for parent, child in [(publisher, consumer), (consumer, worker)]:
            self.assertEqual(child.context.trace_id, publisher.context.trace_id)
            self.assertEqual((child.parent.span_id, child.kind), (parent.context.span_id, trace.SpanKind.CONSUMER))

    def test_one_trace_runs_from_a_publisher_through_a_consumer_to_a_worker(self):
        self.publish("traced")
        stop = tidemill.Stop()

        def forward(record):
            self.client.send("traced-jobs", record.value)
            stop.set()

        self.client.consume("traced", group="traced-g", handler=trace_records(forward), stop=stop)
        self.client.work("traced-jobs", handler=trace_jobs("traced-jobs", lambda _: self.client.stop()))
        self.check_chain("traced")

    def test_it_does_so_with_asyncio(self):
        async def main():
            async def forward(record):
                await client.send("awaited-jobs", record.value)
                stop.set()

            async def work():
                await asyncio.sleep(0)
                trace.get_current_span().add_event("worked")
                client.stop()

            stop = tidemill.Stop()
            async with tidemill.aio.connect(**self.options) as client:
                await client.consume("awaited", group="awaited-g", handler=trace_records(forward), stop=stop)
                await client.work("awaited-jobs", handler=trace_jobs("awaited-jobs", lambda _: work()))

        self.publish("awaited")
        asyncio.run(asyncio.wait_for(main(), TIMEOUT))
        self.check_chain("awaited")
        self.assertEqual([event.name for event in exporter.get_finished_spans()[-1].events], ["worked"])

    def test_spans_of_writes_and_transformations_carry_the_baggage(self):
        def transform(record):
            seen.append(baggage.get_baggage("tenant"))
            stop.set()
            yield tidemill.Output("spans-out", record.value)

        seen, stop = [], tidemill.Stop()
        with tidemill.connect(**self.options, tracing=trace_writes) as client:
            client.create_topic("spans")
            client.create_topic("spans-out")
            token = context.attach(baggage.set_baggage("tenant", "a"))
            client.publish("spans", "a")
            context.detach(token)
            client.flush()
            client.transform("spans", group="spans-g", handler=trace_transform(transform), stop=stop)
            [output] = client.read("spans-out", until_end=True)
        send, process = exporter.get_finished_spans()
        self.assertEqual((send.name, send.kind, process.name), ("send spans", trace.SpanKind.PRODUCER, "process spans"))
        self.assertEqual((process.parent.span_id, seen), (send.context.span_id, ["a"]))
        self.assertIn(f"{process.context.span_id:016x}", output.traceparent)
        self.assertEqual(output.header("baggage"), b"tenant=a")

    def test_a_span_records_a_failed_write_without_observing_it(self):
        async def main():
            async with tidemill.aio.connect(**self.options, tracing=trace_writes) as client:
                await client.publish_async("untraceable", "a")

        client = tidemill.connect(**self.options, tracing=trace_writes)
        client.publish_async("untraceable", "a")
        self.assertRaisesRegex(tidemill.Error, "1 write has failed", client.close)
        self.assertRaisesRegex(tidemill.Error, "1 write has failed", asyncio.run, main())
        statuses = [span.status.status_code for span in exporter.get_finished_spans()]
        self.assertEqual(statuses, [trace.StatusCode.ERROR] * 2)

    def test_a_list_links_each_valid_trace_once(self):
        self.publish("linked")
        with tracer.start_as_current_span("publish"):
            self.client.publish("linked", b"b")
            self.client.publish("linked", b"c")
        self.client.publish("linked", b"d", headers={"traceparent": b"\xff"})
        self.client.publish("linked", b"e")
        handler = trace_batches(lambda _: self.client.stop())
        with tracer.start_as_current_span("program"):
            self.client.consume_batches("linked", group="linked-g", handler=handler, batch_size=5, batch_wait=60)
        *publishers, span, _ = exporter.get_finished_spans()
        self.assertEqual([link.context.span_id for link in span.links], [own.context.span_id for own in publishers])
        self.assertEqual((span.parent, span.attributes["messaging.batch.message_count"]), (None, 5))

    def test_a_failure_is_recorded_and_raised(self):
        def fail(_record):
            raise tidemill.Reject("no")

        async def fail_later(record):
            fail(record)

        record = tidemill.Record("t", 0, 0, None, None)
        self.assertRaises(tidemill.Reject, trace_records(fail), record)
        self.assertRaises(tidemill.Reject, asyncio.run, trace_records(fail_later)(record))
        self.assertEqual(
            [span.status.status_code for span in exporter.get_finished_spans()], [trace.StatusCode.ERROR] * 2
        )
        self.assertRaises(TypeError, partial(self.client.consume, "t", group="g", handler=trace_records(fail_later)))

    def test_the_library_itself_does_not_import_it(self):
        self.assertEqual(run("-c", "import sys, tidemill; print('opentelemetry' in sys.modules)")[0], "False\n")
