"""Clusters and clients for the tests. Every client is given the address of a listener that the test started."""

import os
import ssl
import subprocess
import time
import urllib.request
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

from cluster import WAIT_LIMIT_SECONDS, Cluster, free_addresses, is_ready, wait_until
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

BINARY = Path(os.environ["TIDEMILL_TEST_BINARY"])
WAIT = WAIT_LIMIT_SECONDS
COORDINATOR_ERRORS = {
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.NOT_COORDINATOR,
    KafkaError._TIMED_OUT,
    KafkaError._TIMED_OUT_QUEUE,
    KafkaError._TRANSPORT,
    KafkaError._WAIT_COORD,
}


class KafkaCluster(Cluster):
    """A cluster whose first Kafka listener is at `kafka`."""

    login = {}

    def connect(self, kafka):
        self.kafka = kafka
        self.admin = AdminClient(self.config({}))

    def create(self, topic, partitions=1, **config):
        config = {key.replace("_", "."): value for key, value in config.items()}
        self.admin.create_topics([NewTopic(topic, partitions, 1, config=config)])[topic].result()

    def producer(self, **config):
        return Producer(self.config({"enable_idempotence": True, **config}))

    def consumer(self, group, **config):
        defaults = {"auto_offset_reset": "earliest", "enable_auto_commit": False, "heartbeat_interval_ms": 200}
        return closing(Consumer(self.config({"group_id": group, "fetch_wait_max_ms": 100, **defaults, **config})))

    def write(self, topic, values, partition=0, **config):
        producer, errors = self.producer(**config), []
        for value in values:
            producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(WAIT) == 0
        assert not any(errors), errors

    def config(self, config):
        config = {**self.login, **config}
        given = {(k if k.endswith("_cb") else k.replace("_", ".")): v for k, v in config.items() if v is not None}
        return {"bootstrap.servers": self.kafka, **given}


def credentials(user, token, mechanism="SCRAM-SHA-512"):
    """Return the SASL configuration of a client."""
    if mechanism == "OAUTHBEARER":
        return {"sasl_mechanism": mechanism, "oauth_cb": lambda _: (token, time.time() + 3_600)}
    return {"sasl_mechanism": mechanism, "sasl_username": user, "sasl_password": token}


class SecureCluster(KafkaCluster):
    """A cluster of `up --secure`. Its clients are the administrator unless they are given other credentials."""

    def connect(self, kafka):
        self.ca, self.token = self.data_dir / "tls/ca.crt", (self.data_dir / "admin.token").read_text().strip()
        self.trust = {"ssl_ca_location": str(self.ca)}
        self.login = {"security_protocol": "SASL_SSL", **self.trust, **credentials("admin", self.token)}
        super().connect(kafka)

    def cli(self, *args):
        return super().cli(f"--ca-file={self.ca}", f"--token-file={self.data_dir / 'admin.token'}", *args)

    def user(self, name, *flags):
        """Create a user and return its token."""
        return self.cli("user", "create", name, *flags, "-o", "token").strip()


def is_ready_with_tls(http, ca):
    try:
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca))
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), https).open(
            f"https://{http}/readyz", None, 5
        ):
            return True
    except OSError:
        return False


def start_secure(data_dir, *flags):
    return start(data_dir, "--secure", "--brokers=1", *flags)


@contextmanager
def start(data_dir, *flags, bookies=1):
    secure = "--secure" in flags
    grpc, http, kafka = free_addresses(3)
    addresses = [f"--listen={grpc}", f"--http={http}", f"--kafka={kafka}", "--sqs=off"]
    command = [BINARY, "up", f"--data-dir={data_dir}", f"--bookies={bookies}", "--set=broker.internal-partitions=4"]
    with subprocess.Popen([*command, *addresses, *flags]) as process:
        try:
            ready = partial(is_ready_with_tls, ca=data_dir / "tls/ca.crt") if secure else is_ready
            wait_until("the cluster", lambda: process.poll() is not None or ready(http))
            assert process.returncode is None
            cluster = (SecureCluster if secure else KafkaCluster)(BINARY, data_dir, [grpc])
            cluster.connect(kafka)
            cluster.http, cluster.supervisor = http, process
            yield cluster
        finally:
            process.terminate()


def poll_until(consumers, condition):
    """Poll the consumers until `condition` holds for the messages so far, and return those."""
    messages, deadline = [], time.monotonic() + WAIT
    while not condition(messages):
        assert time.monotonic() < deadline, f"timed out after {len(messages)} messages"
        for consumer in consumers:
            for message in consumer.consume(1000, 0.05):
                assert message.error() is None, message.error()
                messages.append(message)
    return messages


def retried(request):
    """Return the result of a request, which may have to wait for a coordinator."""
    deadline = time.monotonic() + WAIT
    while True:
        try:
            return request()
        except KafkaException as error:
            if error.args[0].code() not in COORDINATOR_ERRORS or time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def read(consumer, count):
    return [message.value() for message in poll_until([consumer], lambda messages: len(messages) >= count)]


def error_of(futures):
    """Return the error of the only future of an administrative request."""
    (future,) = futures.values()
    error = future.exception()
    assert isinstance(error, KafkaException), "the request succeeded"
    assert isinstance(error.args[0], KafkaError)
    return error.args[0]
