"""Kafka's own test programs start on Kafka, and continue on Tidemill after a planned promotion."""

import select
import socket
import socketserver
import threading
from contextlib import ExitStack, contextmanager

import test_java_faults as verifiable
import test_streams as smoke
from cluster import wait_until
from mirroring import committed, kafka_source, mirror_of, promote, records
from programs import TOOLS, background, kafka, properties, run

PARTITIONS = 3


def run_verifiable_clients(cluster, folder, until):
    """Run a producer and two groups. Return what was acknowledged, and what each group consumed."""
    folder.mkdir()
    common = ["--bootstrap-server", cluster.kafka, "--topic", "orders"]
    config = properties(folder / "producer.properties", {"enable.idempotence": "true", "retries": 2**31 - 1})
    with ExitStack() as stack:
        consumers = {}
        for protocol in ("classic", "consumer"):
            member = ["--group-id", protocol, "--group-protocol", protocol, "--verbose"]
            command = kafka(f"{TOOLS}.VerifiableConsumer", *common, *member)
            consumers[protocol] = stack.enter_context(background(folder / protocol, command))
        # Without keys, the producer can leave a partition empty, and the groups then commit no offset for it.
        load = ["--throughput", 50, "--repeating-keys", 30]
        command = kafka(f"{TOOLS}.VerifiableProducer", *common, *load, "--command-config", config)
        producer = stack.enter_context(background(folder / "producer", command))
        for consumer in consumers.values():
            consumer.wait_until("records", lambda c=consumer: verifiable.count(c, "record_data") >= 200)
        until(producer, consumers.values())
        assert verifiable.count(producer, "producer_send_error") == 0
        consumed = {group: verifiable.records(consumer, "record_data") for group, consumer in consumers.items()}
        return verifiable.records(producer, "producer_send_success"), consumed


def test_verifiable_consumers_skip_and_repeat_nothing(tmp_path):
    with kafka_source(tmp_path) as source:
        source.create("orders", PARTITIONS)
        with mirror_of(source, tmp_path) as target:

            def leave_a_backlog(producer, consumers):
                wait_until("the copy", lambda: len(records(target, "orders")) >= 100)
                for consumer in consumers:
                    consumer.stop()
                more = verifiable.count(producer, "producer_send_success") + 50
                producer.wait_until("a backlog", lambda: verifiable.count(producer, "producer_send_success") >= more)
                producer.stop()

            def drain(producer, consumers):
                producer.stop()
                ends = [sum(r.partition == p for r in records(target, "orders")) for p in range(PARTITIONS)]
                for group in ("classic", "consumer"):
                    wait_until(f"the end in {group}", lambda g=group: committed(target, g, "orders") == ends)
                for consumer in consumers:
                    consumer.stop()

            sent_before, read_before = run_verifiable_clients(source, tmp_path / "before", leave_a_backlog)
            promote(target, ["orders"])
            sent_after, read_after = run_verifiable_clients(target, tmp_path / "after", drain)
            for partition in range(PARTITIONS):
                sent = sent_before[partition] + sent_after[partition]
                assert [offset for offset, _ in sent] == list(range(len(sent)))
                for group, read in read_before.items():
                    assert read[partition] + read_after[group][partition] == sent, group


def test_a_transactional_copier_copies_each_record_once(tmp_path):
    def copy(cluster):
        arguments = ["--broker-list", cluster.kafka, "--input-topic", "in", "--input-partition", -1]
        arguments += ["--output-topic", "out", "--consumer-group", "copier", "--transactional-id", "copier"]
        arguments += ["--transaction-size", 10, "--group-mode", "--use-group-metadata", "--enable-random-aborts"]
        run(kafka(f"{TOOLS}.TransactionalMessageCopier", *arguments))

    def write(cluster, numbers):
        for partition in range(PARTITIONS):
            cluster.write("in", map(str, numbers), partition)

    with kafka_source(tmp_path) as source:
        for topic in ("in", "out"):
            source.create(topic, PARTITIONS)
        with mirror_of(source, tmp_path) as target:
            write(source, range(100))
            copy(source)
            write(source, range(100, 150))
            promote(target, ["in", "out"])
            write(target, range(150, 200))
            copy(target)
            expected = [(partition, n) for partition in range(PARTITIONS) for n in range(200)]
            wait_until("the last markers", lambda: len(records(target, "out")) >= len(expected))
            assert [(record.partition, int(record.value)) for record in records(target, "out")] == expected


class Forward(socketserver.BaseRequestHandler):
    def handle(self):
        host, port = self.server.destination.split(":")
        with socket.create_connection((host, int(port))) as far:
            while True:
                for end in select.select([self.request, far], [], [])[0]:
                    if not (data := end.recv(65_536)):
                        return
                    (far if end is self.request else self.request).sendall(data)


@contextmanager
def bootstrap_address(destination):
    """Yield an address on loopback, and a server whose `destination` gets the new connections to it."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forward) as server:
        server.daemon_threads, server.destination = True, destination
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}", server
        finally:
            server.shutdown()


def test_streams_restores_its_state_from_the_mirrored_changelogs(tmp_path):
    topics = smoke.TOPICS.split()
    with kafka_source(tmp_path) as source, bootstrap_address(source.kafka) as (address, bootstrap):
        for topic in topics:
            source.create(topic, 2)
        with (
            mirror_of(source, tmp_path) as target,
            background(tmp_path / "driver", smoke.command(address, tmp_path, "run", "driver")) as driver,
        ):
            driver.wait_until("its first record", lambda: bool(records(source, "data")))
            # The driver's producer has found Kafka. The consumer that verifies the results will find Tidemill.
            bootstrap.destination = target.kafka
            with background(tmp_path / "first", smoke.command(source.kafka, tmp_path, "process", "first")) as first:
                first.wait_until("a copied result", lambda: bool(records(target, "tagg")))
                first.stop()
            # It waits until the driver has stopped writing.
            promote(target, topics)
            with background(tmp_path / "second", smoke.command(target.kafka, tmp_path, "process", "second")):
                smoke.check(driver)
