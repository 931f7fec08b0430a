"""Clusters with a schema registry, and a plain HTTP client for it."""

import http.client
import json
from contextlib import closing, contextmanager

from cluster import free_addresses, wait_until
from helpers import WAIT, start


def avro(*optional, required=(), name="Order"):
    """Return the request for a record with these integer fields."""
    fields = [{"name": field, "type": "int", "default": 0} for field in optional]
    fields += [{"name": field, "type": "int"} for field in required]
    return {"schema": json.dumps({"type": "record", "name": name, "fields": fields})}


def using(subject, version=1, name="Order"):
    """Return the request for a record that contains the record `name` of a subject."""
    schema = {"type": "record", "name": f"Of{name}", "fields": [{"name": "inner", "type": name}]}
    return {"schema": json.dumps(schema), "references": [{"name": name, "subject": subject, "version": version}]}


class Registry:
    """Sends requests such as "GET /subjects" to one broker."""

    def __init__(self, address, tls=None, **headers):
        self.address, self.tls, self.headers = address, tls, headers

    def send(self, line, body=None):
        kind, options = (
            (http.client.HTTPSConnection, {"context": self.tls}) if self.tls else (http.client.HTTPConnection, {})
        )
        with closing(kind(self.address, timeout=WAIT, **options)) as connection:
            connection.request(*line.split(), json.dumps(body) if isinstance(body, dict) else body, self.headers)
            response = connection.getresponse()
            return response.status, json.load(response)

    def __call__(self, line, body=None):
        status, result = self.send(line, body)
        assert status == 200, result
        return result

    def code(self, line, body=None):
        """Return the error code, or 200."""
        status, result = self.send(line, body)
        assert status == 200 or (result["message"] and str(result["error_code"]).startswith(str(status)))
        return status if status == 200 else result["error_code"]

    def register(self, subject, body):
        return self(f"POST /subjects/{subject}/versions", body)

    def is_ready(self):
        try:
            return self.code("GET /config") != 503
        except (OSError, http.client.HTTPException):
            return False


@contextmanager
def start_registries(data_dir, *flags, brokers=1):
    """Start a cluster with a client in `registries` for each broker."""
    first, *others = addresses = free_addresses(brokers)
    listeners = [f"--set=broker-{n}.schema-registry-listen={address}" for n, address in enumerate(others, 1)]
    with start(
        data_dir, "--amqp=off", f"--brokers={brokers}", f"--schema-registry={first}", *listeners, *flags
    ) as cluster:
        cluster.registries = [Registry(address) for address in addresses]
        wait_until("the registries", lambda: all(registry.is_ready() for registry in cluster.registries))
        yield cluster
