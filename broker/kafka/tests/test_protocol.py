"""Details that clients rely on and bad input, with requests that are encoded here."""

import re
import select
import socket
import struct
import urllib.request

import pytest
from cluster import wait_until
from confluent_kafka import Producer
from helpers import WAIT

PRODUCE, FETCH, LIST_OFFSETS, METADATA, API_VERSIONS = 0, 1, 2, 3, 18
SASL_HANDSHAKE, LEADER_EPOCH, DESCRIBE_ACLS, DESCRIBE_LOG_DIRS = 17, 23, 29, 35


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def one_partition(topic):
    return struct.pack(">i", 1) + string(topic) + struct.pack(">ii", 1, 0)


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def batch(producer=-1, sequence=-1, max_timestamp=1000):
    """Return a batch with one record of value "v"."""
    fields = struct.pack(">hiqqqhii", 0, 0, 1000, max_timestamp, producer, min(producer, 0), sequence, 1)
    body = fields + b"\x0e\0\0\0\x01\x02v\0"
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body


class Connection:
    def __init__(self, address):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=WAIT)
        self.input = self.socket.makefile("rb")

    def send(self, api, version, body, correlation=1):
        frame = struct.pack(">hhih", api, version, correlation, -1) + body
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)

    def receive(self):
        length, correlation = struct.unpack(">ii", self.input.read(8))
        return correlation, self.input.read(length - 4)

    def call(self, api, version, body):
        self.send(api, version, body)
        return self.receive()[1]

    def is_closed(self):
        try:
            return self.input.read(1) == b""
        except ConnectionResetError:
            return True


class Partition(Connection):
    """A connection to the leader of partition 0 of a topic."""

    def __init__(self, cluster, topic, offset=0):
        self.topic, self.prefix = topic, len(one_partition(topic))

        def connects():
            metadata = cluster.admin.list_topics(topic, timeout=WAIT)
            partition = metadata.topics[topic].partitions.get(0)
            leader = partition and metadata.brokers.get(partition.leader)
            if not leader:
                return False
            Connection.__init__(self, f"{leader.host}:{leader.port}")
            is_open = self.fetch(offset)[0] == 0
            if not is_open:
                # A rebalance can move the partition at any time.
                self.input.close()
                self.socket.close()
            return is_open

        wait_until("the partition to open", connects)

    def send_produce(self, records, acks=-1, correlation=1, timeout_ms=60_000):
        body = struct.pack(">hhi", -1, acks, timeout_ms) + one_partition(self.topic) + struct.pack(">i", len(records))
        self.send(PRODUCE, 3, body + records, correlation)

    def produce(self, records, acks=-1, timeout_ms=60_000):
        """Return the error code and the base offset."""
        self.send_produce(records, acks, timeout_ms=timeout_ms)
        return struct.unpack_from(">hq", self.receive()[1], self.prefix)

    def fetch_body(self, offset, max_bytes=1 << 20, wait_ms=0):
        limits = struct.pack(">iiiib", -1, wait_ms, 1, max_bytes, 0)
        return limits + one_partition(self.topic) + struct.pack(">qi", offset, max_bytes)

    def fetch(self, offset, max_bytes=1 << 20):
        """Return the error code, the high watermark, the length of the records, and the records."""
        response = self.call(FETCH, 4, self.fetch_body(offset, max_bytes))[4 + self.prefix :]
        error, end, _, _, length = struct.unpack_from(">hqqii", response)
        return error, end, length, response[26:]


@pytest.fixture
def partition(cluster, name):
    cluster.create(name)
    partition = Partition(cluster, name)
    yield partition
    partition.socket.close()


def test_a_too_new_api_versions_request_gets_the_versions_in_layout_0(cluster):
    connection = Connection(cluster.kafka)
    response = connection.call(API_VERSIONS, 99, b"\0\x01\x01\0")
    error, count = struct.unpack_from(">hi", response)
    versions = {key: (low, high) for key, low, high in struct.iter_unpack(">hhh", response[6:])}
    assert (error, len(versions), versions[API_VERSIONS], versions[PRODUCE][0]) == (35, count, (0, 4), 0)
    assert connection.call(API_VERSIONS, 0, b"")[:2] == b"\0\0"


def test_responses_keep_the_order_of_requests_and_acks_0_gets_none(partition):
    partition.send(FETCH, 4, partition.fetch_body(0, wait_ms=200), correlation=0)
    for n in range(1, 41):
        partition.send_produce(batch(), acks=0 if n % 2 else 1, correlation=n)
    partition.send(API_VERSIONS, 0, b"", correlation=42)
    responses = [partition.receive() for _ in range(22)]
    assert [correlation for correlation, _ in responses] == list(range(0, 44, 2))
    offsets = [struct.unpack_from(">hq", body, partition.prefix) for _, body in responses[1:-1]]
    assert offsets == [(0, n) for n in range(1, 40, 2)]


def test_a_failed_write_has_offset_minus_1_or_closes_the_connection(partition):
    corrupt = batch()[:-2] + b"w\0"
    assert partition.produce(corrupt) == (2, -1)
    assert partition.produce(batch()[:30]) == (87, -1)
    assert partition.produce(batch(), acks=2) == (21, -1)
    assert partition.fetch(0) == (0, 0, 0, b""), "records are empty and not null"
    partition.send_produce(corrupt, acks=0)
    assert partition.is_closed()


def test_a_retry_is_not_written_twice(partition):
    results = [partition.produce(batch(7_000_000, sequence)) for sequence in (0, 1, 0, 1, 5)]
    assert results == [(0, 0), (0, 1), (0, 0), (0, 1), (45, -1)]


def test_a_fetch_returns_whole_batches_with_their_offsets(partition):
    assert [partition.produce(batch(max_timestamp=t)) for t in (-1, 0)] == [(0, 0), (0, 1)]
    for offset in (0, 1):
        error, end, _, records = partition.fetch(offset, max_bytes=1)
        assert (error, end, records[:8], records[16:]) == (0, 2, struct.pack(">q", offset), batch()[16:])
    assert [partition.fetch(offset)[0] for offset in (-1, 2, 3)] == [1, 0, 1]


def list_offset(partition, timestamp):
    """Return the error code, the offset and its leader epoch."""
    body = struct.pack(">ib", -1, 0) + one_partition(partition.topic) + struct.pack(">iq", -1, timestamp)
    error, _, offset, epoch = struct.unpack_from(">hqqi", partition.call(LIST_OFFSETS, 4, body), 4 + partition.prefix)
    return error, offset, epoch


def test_the_earliest_offset_has_no_epoch_that_a_failover_could_change(partition):
    partition.produce(batch())
    assert list_offset(partition, -2) == (0, 0, -1)


def test_the_epoch_of_an_offset_never_looks_truncated(partition):
    partition.produce(batch())
    error, offset, epoch = list_offset(partition, -1)
    assert (error, offset) == (0, 1)
    assert struct.unpack_from(">i", partition.fetch(0)[3], 12) == (epoch,)
    for asked in (epoch - 1, epoch, epoch + 1):
        response = partition.call(LEADER_EPOCH, 2, one_partition(partition.topic) + struct.pack(">ii", -1, asked))
        assert struct.unpack(">hiiq", response[-18:]) == (0, 0, min(asked, epoch), 1)


def test_metadata_creates_a_topic_only_if_the_request_allows_it(cluster, name):
    connection = Connection(cluster.kafka)

    def exists(allow):
        response = connection.call(METADATA, 4, struct.pack(">i", 1) + string(name) + bytes([allow]))
        return b"\0\0" + string(name) in response

    assert not exists(False)
    assert name not in cluster.cli("topic", "list")
    wait_until("the topic", lambda: exists(True))


def test_acls_are_reported_as_disabled(cluster):
    response = Connection(cluster.kafka).call(DESCRIBE_ACLS, 1, struct.pack(">bhbhhbb", 1, -1, 1, -1, -1, 1, 1))
    assert struct.unpack_from(">h", response, 4) == (54,)


def framed(api, version, body):
    return struct.pack(">ihhih", 10 + len(body), api, version, 1, -1) + body


@pytest.mark.parametrize(
    "data",
    [
        b"GET / HTTP/1.1\r\n\r\n",
        struct.pack(">i", -1),
        struct.pack(">i", 3),
        struct.pack(">ihh", 50 << 20, METADATA, 4),
        framed(9999, 0, b""),
        framed(METADATA, 99, b""),
        framed(METADATA, 4, struct.pack(">i", 2**31 - 1)),
        framed(PRODUCE, 3, b"\xff\xff\0"),
    ],
)
def test_a_malformed_request_closes_only_its_connection(cluster, data):
    bad, good = Connection(cluster.kafka), Connection(cluster.kafka)
    bad.socket.sendall(data)
    assert bad.is_closed()
    assert good.call(API_VERSIONS, 0, b"")[:2] == b"\0\0"


def test_a_token_after_a_sasl_handshake_is_not_read_as_a_request(cluster):
    # After version 0 of the handshake, a token has no header. This one would also be a valid ApiVersions request.
    handshake = struct.pack(">hhih", SASL_HANDSHAKE, 0, 1, -1) + string("PLAIN")
    token = struct.pack(">hhih", API_VERSIONS, 0, 2, -1)
    connection = Connection(cluster.kafka)
    connection.socket.sendall(b"".join(struct.pack(">i", len(frame)) + frame for frame in (handshake, token)))
    assert connection.receive() == (1, struct.pack(">hi", 33, 0))
    assert connection.is_closed()


def test_a_client_that_expects_sasl_reports_that_it_is_not_offered(cluster):
    errors = []
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "user"}
    producer = Producer({"bootstrap.servers": cluster.kafka, "sasl.password": "x", "error_cb": errors.append, **login})

    def refused():
        producer.poll(0.05)
        return any("SASL Handshake not supported" in error.str() for error in errors)

    wait_until("the client's error", refused)
    producer.close()


def test_announcing_a_large_request_takes_no_memory_from_other_clients(partition):
    stalled = [socket.create_connection(partition.socket.getpeername(), timeout=WAIT) for _ in range(4)]
    for connection in stalled:
        connection.sendall(struct.pack(">ihh", 100 << 20, PRODUCE, 3))
    # The second request is large enough to be charged.
    assert [partition.produce(batch() * count) for count in (1, 2000)] == [(0, 0), (0, 1)]
    assert select.select(stalled, [], [], 0)[0] == [], "the writes waited until a connection was closed"
    for connection in stalled:
        connection.close()


def test_rejected_requests_are_counted(cluster):
    def rejected():
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{cluster.http}/metrics", timeout=WAIT) as page:
            return sum(map(int, re.findall(r"tidemill_kafka_rejected_requests_total\S+ (\d+)", page.read().decode())))

    before, connection = rejected(), Connection(cluster.kafka)
    connection.send(9999, 0, b"")
    wait_until("the counter", lambda: rejected() > before)


def test_log_directories_report_sizes(partition):
    partition.produce(batch())
    response = partition.call(DESCRIBE_LOG_DIRS, 1, one_partition(partition.topic))
    assert response[:-17].endswith(one_partition(partition.topic))
    assert struct.unpack(">qq?", response[-17:])[0] >= len(batch())
