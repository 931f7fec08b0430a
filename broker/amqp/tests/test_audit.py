"""The audit lines of temporary queues, which some clients declare for every request."""

import json
from collections import Counter

import amqp
from cluster import free_addresses, start_cluster
from support import BINARY, BROKER_SETTINGS

REQUESTS = 200


def test_every_change_of_a_temporary_queue_has_one_line_or_is_counted(tmp_path):
    file, (address,) = tmp_path / "audit.json", free_addresses(1)
    flags = ["--bookies=1", "--kafka=off", "--sqs=off", f"--amqp={address}", f"--audit-log-file={file}"]
    flags += [f"--set=broker.{setting}" for setting in BROKER_SETTINGS]
    with start_cluster(BINARY, tmp_path / "data", 1, *flags), amqp.Connection(address) as connection:
        channel = connection.channel()
        channel.exchange_declare("replies", "direct", durable=True, auto_delete=False)
        for request in range(REQUESTS):
            queue = channel.queue_declare(f"reply-{request}" if request % 10 == 0 else "", exclusive=True).queue
            channel.queue_bind(queue, "replies", str(request))
            channel.queue_purge(queue)
            channel.queue_delete(queue)
        channel.queue_declare("kept", durable=True, auto_delete=False)
        channel.queue_bind("kept", "replies", "kept")

    lines = [json.loads(line) for line in file.read_text().splitlines()]
    thinned = [line for line in lines if "suppressed" in line]
    messages = Counter(line["message"] for line in thinned)
    assert set(messages) <= {"changed", "lines suppressed"}
    assert messages["changed"] + sum(line["suppressed"] for line in thinned) == 4 * REQUESTS
    bindings = [line["message"] for line in lines if line.get("action") == "bind" and line not in thinned]
    assert bindings == ["change requested", "changed"]
