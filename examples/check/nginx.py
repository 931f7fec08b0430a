"""Reads server-sent events through a real nginx with its default proxy settings."""

import http.client
import json
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from cluster import WAIT_LIMIT_SECONDS, CheckError, Cluster, free_addresses, start_cluster, wait_until

EXAMPLE = Path(__file__).resolve().parents[1] / "http" / "print.mjs"
PARTITIONS = 900
Event = dict[str, str]


def accepts_connections(address: str) -> bool:
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


@contextmanager
def start_nginx(directory: Path, address: str, upstream: str) -> Iterator[None]:
    """Run nginx for the duration of the block. Apart from `proxy_pass`, the settings only name files and addresses."""
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = " ".join(f"{kind}_temp_path {directory}/{kind};" for kind in kinds)
    config = directory / "nginx.conf"
    config.write_text(
        f"daemon off; master_process off; pid {directory}/nginx.pid; error_log stderr; events {{}}\n"
        f"http {{ access_log off; {folders}\n"
        f"  server {{ listen {address}; location / {{ proxy_pass http://{upstream}; }} }} }}\n"
    )
    with subprocess.Popen(["nginx", "-e", "stderr", "-p", directory, "-c", config]) as nginx:
        try:
            wait_until("nginx", lambda: nginx.poll() is not None or accepts_connections(address))
            if nginx.returncode is not None:
                raise CheckError(f"nginx exited with code {nginx.returncode}")
            yield
        finally:
            nginx.terminate()


def publish(address: str, topic: str, partition: int, value: str) -> None:
    with closing(http.client.HTTPConnection(address, timeout=WAIT_LIMIT_SECONDS)) as connection:
        connection.request("POST", f"/v1/topics/{topic}/records?partition={partition}", value)
        response = connection.getresponse()
        if response.status != 200:
            raise CheckError(f"publishing failed with {response.status}: {response.read()!r}")


def parse(response: http.client.HTTPResponse) -> Iterator[Event]:
    event: Event = {}
    for line in response:
        name, _, value = line.decode().rstrip("\n").partition(": ")
        if value:
            event[name] = value
        elif event:
            # Warnings depend on the load of the machine.
            if event.get("event") != "warning":
                yield event
            event = {}


@contextmanager
def stream(address: str, target: str, last_id: str = "") -> Iterator[Iterator[Event]]:
    with closing(http.client.HTTPConnection(address, timeout=WAIT_LIMIT_SECONDS)) as connection:
        connection.request("GET", f"/v1/topics/{target}", headers={"Last-Event-ID": last_id} if last_id else {})
        response = connection.getresponse()
        if response.status != 200:
            raise CheckError(f"the stream failed with {response.status}: {response.read()!r}")
        yield parse(response)


def expect(event: Event, value: str) -> str:
    """Return the id of a record's event, which must have this value."""
    if json.loads(event["data"]).get("value") != value:
        raise CheckError(f"expected the record {value!r}, got {event['data']}")
    return event["id"]


def check_events_are_not_buffered(cluster: Cluster, proxy: str) -> None:
    """Each record is published only after the one before it has arrived."""
    cluster.cli("topic", "create", "live", "--partitions", "1")
    with stream(proxy, "live/records") as events:
        next(events)
        for number in range(6):
            publish(proxy, "live", 0, str(number))
            expect(next(events), str(number))


def check_many_partitions(cluster: Cluster, proxy: str) -> None:
    cluster.cli("topic", "create", "wide", "--partitions", str(PARTITIONS))
    with stream(proxy, "wide/records?from=latest") as events:
        next(events)
        publish(proxy, "wide", PARTITIONS - 1, "before")
        last_id = expect(next(events), "before")
    publish(proxy, "wide", PARTITIONS - 1, "after")
    with stream(proxy, "wide/records", last_id) as events:
        next(events)
        expect(next(events), "after")

    # No test can write this many records. The first event repeats the position that a stream starts at,
    # so the broker itself turns such a position from the decimal form, which nginx refuses, into its own id.
    decimal = last_id.partition(":")[0] + ":" + ",".join(str(10**12 + index) for index in range(PARTITIONS))
    with stream(cluster.servers[0], "wide/records", decimal) as events:
        long_id = next(events)["id"]
    for target, header in [("wide/records", long_id), (f"wide/records?last_event_id={long_id}", "")]:
        with stream(proxy, target, header) as events:
            if next(events)["id"] != long_id:
                raise CheckError("a stream did not resume at the position of a long id")


def check_example_resumes(cluster: Cluster, directory: Path, proxy: str) -> None:
    """The example must neither skip nor repeat a record while nginx restarts."""
    server, printed = cluster.servers[0], directory / "printed"
    cluster.cli("topic", "create", "tailed", "--partitions", "2")
    command = ["node", str(EXAMPLE), f"http://{proxy}/v1/topics/tailed/records"]
    with printed.open("w") as output, subprocess.Popen(command, stdout=output, stderr=subprocess.DEVNULL) as node:
        try:
            publish(server, "tailed", 0, "one")
            with start_nginx(directory, proxy, server):
                wait_until("the first record", lambda: "one" in printed.read_text())
            publish(server, "tailed", 0, "two")
            with start_nginx(directory, proxy, server):
                wait_until("the second record", lambda: "two" in printed.read_text())
        finally:
            node.terminate()
    if printed.read_text().split() != ["one", "two"]:
        raise CheckError(f"the example printed {printed.read_text()!r}")


def main() -> None:
    binary, off = Path(sys.argv[1]), [f"--{front}=off" for front in ("kafka", "sqs", "amqp", "schema-registry")]
    with tempfile.TemporaryDirectory() as name, start_cluster(binary, Path(name) / "data", 1, *off) as cluster:
        directory, (proxy,) = Path(name), free_addresses(1)
        check_example_resumes(cluster, directory, proxy)
        with start_nginx(directory, proxy, cluster.servers[0]):
            check_events_are_not_buffered(cluster, proxy)
            check_many_partitions(cluster, proxy)
    print("events arrive at once and resume through nginx")


if __name__ == "__main__":
    main()
