"""The integration tests of the Go client and of kombu, and a Celery application and Flower whose broker is killed."""

import json
import os
import re
import sys
import urllib.request

from cluster import free_addresses
from failover import deploy
from support import APPS, CLIENTS, background, run, run_python_suite

# It opens 80,000 channels.
GO_NEVER = "Issue136"
# A test with one of these in its source would dial an address that is not ours.
GO_OTHER_ADDRESS = r"localhost|127\.0\.0\.1|5672|amqps?://|utils\."
# It allows 100 ms for the first write to a new queue.
GO_TIMED = "TestRabbitMQQueueTTLGet"
# These dial a closed port.
KOMBU_NEVER = ["test_failed_", "test_PyAMQPFailover", "test_PyAMQPAutoRetry"]
# These sleep, or allow one second for several requests.
KOMBU_TIMED = ["test_PyAMQPTimeToLive", "test_PyAMQPEventLoop", "test_PyAMQPConsumerRevive"]

CELERY = [sys.executable, "-m", "celery", "--app=celery_app"]


def test_go_client(cluster, request):
    source = (CLIENTS / "go/integration_test.go").read_text()
    bodies = dict(re.findall(r"^func (Test\w+)\(t \*testing\.T\) \{$(.*?)^\}$", source, re.M | re.S))
    names = [name for name, body in bodies.items() if GO_NEVER not in name and not re.search(GO_OTHER_ADDRESS, body)]
    if not request.config.getoption("--full"):
        names.remove(GO_TIMED)
    print("left out:", *sorted(bodies.keys() - set(names)))
    command = [CLIENTS / "go/integration.test", "-test.v", "-test.timeout=8m", f"-test.run=^({'|'.join(names)})$"]
    output = run(command, cwd=CLIENTS / "go", env=os.environ | {"AMQP_URL": f"amqp://guest:guest@{cluster.amqp}/"})
    assert len(re.findall(r"^--- PASS: ", output, re.M)) >= 60


def test_kombu(cluster, request):
    left_out = KOMBU_NEVER + ([] if request.config.getoption("--full") else KOMBU_TIMED)
    assert run_python_suite(cluster, "kombu", "t/integration/test_py_amqp.py", left_out) >= 20


def test_celery_survives_the_death_of_its_broker(tmp_path):
    application = [sys.executable, "celery_app.py"]
    worker = [*CELERY, "worker", "--hostname=jobs@test", "--concurrency=2", "--loglevel=info"]
    with deploy(tmp_path) as deployment, deployment.survive_a_kill(application, worker):
        assert deployment.ask(application) == "49"
        # Remote control uses a fanout exchange and temporary queues, which the worker has declared again.
        assert "pong" in run([*CELERY, "inspect", "ping", "--timeout=60", "-d", "jobs@test"], **deployment.options)


def test_flower(tmp_path):
    (address,) = free_addresses(1)
    host, port = address.split(":")

    def get(path):
        try:
            with urllib.request.urlopen(f"http://{address}/api/{path}", timeout=30) as response:
                return json.load(response)
        except OSError:
            return {}

    def has_seen_a_task():
        # Flower misses the events that are sent before it has connected again.
        assert deployment.ask(application) == "49"
        return any(task["name"] == "square" and task["state"] == "SUCCESS" for task in get("tasks").values())

    application = [sys.executable, "celery_app.py"]
    worker = [*CELERY, "worker", "--hostname=jobs@test", "--concurrency=2", "--task-events"]
    with deploy(tmp_path) as deployment:
        command = [*CELERY, "flower", f"--address={host}", f"--port={port}"]
        command += [f"--broker_api=http://guest:guest@{deployment.management}/api/"]
        environment = deployment.options["env"] | {"FLOWER_UNAUTHENTICATED_API": "true"}
        with background(command, cwd=APPS, env=environment) as flower, deployment.survive_a_kill(application, worker):
            flower.wait_until("the worker", lambda: "jobs@test" in get("workers?refresh=1"))
            flower.wait_until("a task", has_seen_a_task)
            queues = get("queues/length")["active_queues"]
            assert [(queue["name"], queue["consumers"]) for queue in queues] == [("jobs", 1)]
