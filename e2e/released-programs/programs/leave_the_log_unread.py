"""Starts a cluster for a test suite, and prints each test's topic. Arguments: BINARY GRPC_ADDRESS HTTP_ADDRESS TESTS

It keeps the cluster's log in a pipe that it never reads.
"""

import http.client
import json
import subprocess
import sys
import tempfile
import time

binary, grpc_address, http_address, tests = sys.argv[1:]


def succeeds(address: str, path: str, body: object = None) -> bool:
    """Send one request."""
    connection = http.client.HTTPConnection(address, timeout=120)
    try:
        method, text = ("GET", None) if body is None else ("POST", json.dumps(body))
        connection.request(method, path, text, {"Content-Type": "application/json"})
        return connection.getresponse().status == 200
    except ConnectionRefusedError:
        return False
    finally:
        connection.close()


command = [binary, "up", "--bookies=1", f"--listen={grpc_address}", f"--http={http_address}"]
command += [f"--{listener}=off" for listener in ("kafka", "sqs", "amqp", "schema-registry")]
with (
    tempfile.TemporaryDirectory() as data,
    subprocess.Popen([*command, f"--data-dir={data}"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as cluster,
):
    try:
        while cluster.poll() is None and not succeeds(http_address, "/readyz"):
            time.sleep(0.1)
        for topic in (f"test-{number}" for number in range(int(tests))):
            if succeeds(grpc_address, "/tidemill.v1.Admin/CreateTopic", {"name": topic, "partitions": 1}):
                print(topic)
    finally:
        cluster.kill()
