"""Runs shell commands with `tidemill` in a directory of schema files."""

import json
import os
import subprocess

from helpers import WAIT


def proto(body, *imports):
    lines = ['syntax = "proto3";', "package shop;", *(f'import "{name}";' for name in imports), body]
    return "\n".join(lines) + "\n"


def record(name, **fields):
    """Return an Avro record in the namespace `shop`."""
    fields = [{"name": field, "type": kind} for field, kind in fields.items()]
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": fields})


class Shell:
    def __init__(self, directory, cluster):
        self.directory = directory
        self.environment = {**os.environ, "BINARY": str(cluster.binary), "TIDEMILL_SERVER": ",".join(cluster.servers)}
        self.stderr = ""

    def __call__(self, command, stdin="", code=0):
        """Run `tidemill COMMAND`, check its exit code, and return its standard output."""
        script = f'set -o pipefail; tidemill() {{ "$BINARY" "$@"; }}; tidemill {command}'
        options = {"cwd": self.directory, "env": self.environment, "timeout": WAIT, "errors": "replace"}
        result = subprocess.run(["bash", "-c", script], input=stdin, capture_output=True, check=False, **options)
        self.stderr = result.stderr
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout

    def json(self, command, code=0):
        return json.loads(self(f"{command} -o json", code=code))

    def error(self, command, code, stdin=""):
        self(command, stdin, code)
        return self.stderr

    def write(self, name, text):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text.encode())

    def shop(self, directory, money="int64 cents = 1;", imported="money.proto"):
        """Write order.proto and the file that it imports."""
        self.write(f"{directory}/{imported}", proto(f"message Money {{ {money} }}"))
        order = "message Order {\n\tstring id = 1;\n\tMoney total = 2;\n}"
        self.write(f"{directory}/order.proto", proto(order, imported, "google/protobuf/timestamp.proto"))
