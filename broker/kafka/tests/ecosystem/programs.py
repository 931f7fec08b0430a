"""Third-party programs: fetched by package name on first use, and run with their output in files."""

import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster import free_addresses, wait_until
from helpers import WAIT

CACHE = Path(os.environ["TIDEMILL_TEST_CACHE"])
EXAMPLES = Path(__file__).parents[4] / "examples"
POMS = Path(__file__).parent / "java"
CLUSTER_ID = "AAAAAAAAQACAAAAAAAAAAA"
TOOLS = "org.apache.kafka.tools"
# These programs are short-lived, so the optimizing compiler would only cost CPU.
JVM_FLAGS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]


def dependencies(pom: Path) -> Path:
    """Return the folder with the dependencies of a POM."""
    jars = CACHE / f"{pom.parent.name}-{pom.stem}"
    stamp = jars / "installed"
    if not stamp.exists() or stamp.read_text() != pom.read_text():
        if jars.exists():
            shutil.rmtree(jars)
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
        maven = ["mvn", "--quiet", "--batch-mode", "-f", str(pom), goal, f"-DoutputDirectory={jars}"]
        subprocess.run(maven, env={"MAVEN_OPTS": " ".join(JVM_FLAGS), **os.environ}, check=True)
        stamp.write_text(pom.read_text())
    return jars


def java(pom: Path, main: str, *args: object) -> list[str]:
    """Return the command that runs a class with the dependencies of a POM."""
    logging = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return ["java", *JVM_FLAGS, logging, "-cp", f"{dependencies(pom)}/*", main, *map(str, args)]


def kafka(main: str, *args: object, version: str = "4.4") -> list[str]:
    """Return the command that runs a class of a Kafka release."""
    return java(POMS / f"kafka-{version}.xml", main, *args)


def kafka_jar(version: str) -> Path:
    """Return the client library of a Kafka release."""
    (jar,) = dependencies(POMS / f"kafka-{version}.xml").glob("kafka-clients-*[0-9].jar")
    return jar


def run(command: list[str], text: str = "") -> str:
    """Run a command that must succeed, and return its standard output."""
    result = subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, timeout=WAIT, check=False)
    assert result.returncode == 0, result.stdout
    return result.stdout


def properties(path: Path, values: dict[str, object], base: Path | None = None) -> Path:
    """Write a properties file. `values` override those of `base`."""
    path.write_text((base.read_text() if base else "") + "".join(f"{key}={value}\n" for key, value in values.items()))
    return path


def committed_records(address: str, topic: str, layout: str) -> list[str]:
    """Return a topic's committed records in one of kcat's formats."""
    options = ["-X", "isolation.level=read_committed", "-X", "check.crcs=true", "-f", layout + "\n"]
    return run(["kcat", "-F", "/dev/null", "-m", "60", "-b", address, "-Ceq", "-t", topic, *options]).splitlines()


class Program:
    """A program that runs in the background."""

    def __init__(self, process: subprocess.Popen, out: Path) -> None:
        self.process, self.out = process, out

    def output(self) -> str:
        """Return the complete lines of its standard output so far."""
        return self.out.read_text().rpartition("\n")[0]

    def events(self) -> list[dict]:
        """Return the lines that are JSON objects."""
        return [json.loads(line) for line in self.output().splitlines() if line.startswith("{")]

    def wait_until(self, what: str, condition: Callable[[], bool]) -> None:
        """Wait for a condition, and fail at once if the program exits without it."""

        def holds() -> bool:
            code = self.process.poll()
            if condition():
                return True
            assert code is None, f"{self.out.stem} exited with code {code} while the test waited for {what}"
            return False

        wait_until(what, holds)

    def stop(self) -> None:
        """Let the program shut down cleanly."""
        self.process.terminate()
        self.process.wait(WAIT)


@contextmanager
def background(log: Path, command: list[str], **options: object) -> Iterator[Program]:
    """Run a program until the end of the block. If the block fails, print the end of its output."""
    out, err = log.with_suffix(".out"), log.with_suffix(".err")
    with (
        out.open("w") as stdout,
        err.open("w") as stderr,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, **options) as process,
    ):
        try:
            yield Program(process, out)
        except Exception:
            for path in (out, err):
                print(f"--- {path}", *path.read_text().splitlines()[-40:], sep="\n", file=sys.stderr)
            raise
        finally:
            process.kill()


def listens(address: str) -> bool:
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


@contextmanager
def kafka_broker(folder: Path, version: str, overrides: dict[str, object], *listeners: str) -> Iterator[str]:
    """Run a Kafka of one node until the end of the block, and return the address of its plain-text listener.

    Classes in `folder/plugins` are on its class path.
    """
    clients, controller = free_addresses(2)
    advertised = [f"PLAINTEXT://{clients}", *listeners]
    with background(folder / "kafka", format_kafka(folder, version, controller, advertised, overrides)) as server:
        server.wait_until("Kafka", lambda: all(listens(listener.partition("://")[2]) for listener in advertised))
        yield clients


def format_kafka(
    folder: Path, version: str, controller: str, advertised: list[str], overrides: dict[str, object]
) -> list[str]:
    """Prepare the folder of a Kafka node, and return the command that runs it."""
    config = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "controller.quorum.voters": f"1@{controller}",
        "listeners": ",".join([*advertised, f"CONTROLLER://{controller}"]),
        "advertised.listeners": ",".join(advertised),
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "controller.listener.names": "CONTROLLER",
        "log.dirs": folder / "kafka",
        "log.cleaner.dedupe.buffer.size": 2 << 20,
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.num.partitions": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
        **overrides,
    }
    file = properties(folder / "server.properties", config)
    run(kafka("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file, version=version))
    command = kafka("kafka.Kafka", file, version=version)
    command[command.index("-cp") + 1] += f":{folder / 'plugins'}"
    return command
