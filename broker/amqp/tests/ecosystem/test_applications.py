"""py-amqp's own tests, and applications on Dramatiq, Spring and NestJS whose broker is killed."""

import shutil
import sys

from failover import deploy
from support import APPS, CLIENTS, run_python_suite


def test_py_amqp(cluster):
    assert run_python_suite(cluster, "amqp", "t/integration/test_rmq.py", ["tls"]) >= 10


def test_dramatiq(tmp_path):
    worker = [sys.executable, "-m", "dramatiq", "dramatiq_app", "--processes=1", "--threads=2"]
    with deploy(tmp_path) as deployment, deployment.survive_a_kill([sys.executable, "dramatiq_app.py"], worker):
        assert deployment.cluster.cli_json("queue", "describe", "jobs.DQ")["accepted"] >= 1


def test_spring(tmp_path):
    application = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{CLIENTS}/java/*", "SpringApp.java"]
    with deploy(tmp_path) as deployment, deployment.survive_a_kill(application):
        assert deployment.ask(application) == "49"


def test_nestjs(tmp_path):
    # Node finds the packages of an ES module only beside it.
    application = ["node", shutil.copy(APPS / "nest-app.mjs", CLIENTS / "node")]
    with deploy(tmp_path) as deployment, deployment.survive_a_kill(application):
        assert deployment.ask(application) == "49"
