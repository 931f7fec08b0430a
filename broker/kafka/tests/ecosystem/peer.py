"""One side of the differential test: a connection to Kafka or to Tidemill, and a record of its responses."""

import struct
from typing import NamedTuple

from cluster import wait_until
from test_protocol import crc32c

# Errors that say "not yet": no leader, a coordinator that is loading, and unfinished markers.
TEMPORARY = {5, 6, 14, 15, 16, 51, 88}
CLOSED = "closed"
UNKNOWN_ID = bytes(range(1, 17))
# For each API, its scenario and the fields of responses that are compared besides the errors.
SCENARIOS = {}


def scenario(api, *results):
    def register(function):
        SCENARIOS[api] = function, results
        return function

    return register


def batch(timestamp=1000, producer=(-1, -1), sequence=-1, attributes=0, max_timestamp=None, padding=0):
    """Return a batch with one record, followed by `padding` bytes."""
    times = (timestamp, timestamp if max_timestamp is None else max_timestamp)
    body = struct.pack(">hiqqqhii", attributes, 0, *times, *producer, sequence, 1) + b"\x0e\0\0\0\x01\x02v\0"
    body += bytes(padding)
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body


def fields(value):
    """Yield the name and the value of every field, at any depth."""
    if isinstance(value, list):
        for element in value:
            yield from fields(element)
    elif isinstance(value, dict):
        for name, inner in value.items():
            yield name, inner
            yield from fields(inner)


def find(response, name):
    return [value for key, value in fields(response) if key == name]


def errors(response):
    return sorted({value for name, value in fields(response) if name.endswith("ErrorCode") and value})


def replaced(value, changes):
    """Return a request with other values for the fields that have these names, at any depth."""
    if isinstance(value, list):
        return [replaced(element, changes) for element in value]
    if isinstance(value, dict):
        return {name: changes[name] if name in changes else replaced(inner, changes) for name, inner in value.items()}
    return value


def first_batch(records):
    """Return the offset and the content of the first batch. How many more a response has is up to the broker."""
    return records[:8] + records[16 : 12 + int.from_bytes(records[8:12])] if records else b""


class Outcome(NamedTuple):
    errors: list
    results: dict


class Peer:
    """Runs the scenario of one version of an API. Its `name` is new, and the same on both sides."""

    def __init__(self, broker, schemas, api, version):
        self.broker, self.schemas, self.api, self.version = broker, schemas, api, version
        self.name, self.missing = f"{api}-{version}".lower(), f"{api}-{version}-missing".lower()
        self.outcomes, self.connection = {}, None

    def connect(self, login=True):
        self.close()
        self.connection = self.broker.connect()
        if login:
            self.call("SaslHandshake", 1, {"Mechanism": "PLAIN"})
            self.call("SaslAuthenticate", 1, {"AuthBytes": f"\0admin\0{self.broker.password}".encode()})

    def close(self):
        if self.connection:
            self.connection.input.close()
            self.connection.socket.close()
        self.connection = None

    def send(self, api, version, request):
        """Send a request once, and return its response."""
        if not self.connection:
            self.connect()
        key, body = self.schemas.request(api, version, request)
        try:
            frame = self.connection.call(key, version, body)
        except (ConnectionError, struct.error):
            self.close()
            return {"ErrorCode": CLOSED}
        return self.schemas.response(api, version, frame)

    def until(self, api, version, request, condition):
        """Repeat a request until its response meets a condition, and return that response."""
        responses = []

        def holds():
            responses[:] = [self.send(api, version, request)]
            return condition(responses[0])

        wait_until(f"{api} {version} on {self.broker.name}", holds)
        return responses[0]

    def final(self, api, version, request):
        return self.until(api, version, request, lambda response: not TEMPORARY.intersection(errors(response)))

    def call(self, api, version, request):
        """Send a request that prepares a case, and must succeed."""
        response = self.final(api, version, request)
        assert not errors(response), f"{api} {version} on {self.broker.name}: {response}"
        return response

    def record(self, case, response, results=None):
        """Note a response for the comparison. After an error, the other fields have no meaning."""
        assert case not in self.outcomes, case
        names = () if errors(response) else results or SCENARIOS[self.api][1]
        found = {name: [first_batch(v) if name == "Records" else v for v in find(response, name)] for name in names}
        self.outcomes[case] = Outcome(errors(response), {name: sorted(v, key=repr) for name, v in found.items()})
        return response

    def check(self, case, request, **changes):
        """Send a request of the API under test, with some fields replaced, and note its response."""
        assert changes.keys() <= dict(fields(request)).keys(), changes
        return self.record(case, self.final(self.api, self.version, replaced(request, changes)))

    def vary(self, request, **variations):
        """Check the request with one field at a time set to each of its values, and then as it is."""
        for name, values in variations.items():
            labelled = values.items() if isinstance(values, dict) else ((f"{v!r:.40}", v) for v in values)
            for label, value in labelled:
                self.check(f"{name}={label}", request, **{name: value})
        return self.check("valid", request)

    def since(self, version, *values):
        """Return the values if the version under test has their field."""
        return values if self.version >= version else ()

    def create_topic(self, timestamps=(), **config):
        """Create the topic `name` with one partition and a batch for each timestamp, and return its id."""
        configs = [{"Name": key.replace("_", "."), "Value": value} for key, value in config.items()]
        topic = {"Name": self.name, "NumPartitions": 1, "ReplicationFactor": -1, "Configs": configs}
        (topic_id,) = find(self.call("CreateTopics", 7, {"Topics": [topic]}), "TopicId")
        self.until("ListOffsets", 4, self.list_offsets(), lambda response: not errors(response))
        for timestamp in timestamps:
            self.call("Produce", 9, self.produce(batch(timestamp)))
        return topic_id

    def produce(self, records):
        topic = {"Name": self.name, "PartitionData": [{"Index": 0, "Records": records}]}
        return {"TransactionalId": None, "Acks": -1, "TimeoutMs": 30_000, "TopicData": [topic]}

    def list_offsets(self):
        topic = {"Name": self.name, "Partitions": [{"PartitionIndex": 0, "Timestamp": -1}]}
        return {"ReplicaId": -1, "IsolationLevel": 0, "Topics": [topic]}

    def find_coordinator(self, key_type):
        """Wait for the coordinator of groups (0) or transactions (1). Kafka creates its topic only now."""
        self.call("FindCoordinator", 3, {"Key": self.name, "KeyType": key_type})
