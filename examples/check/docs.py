"""Checks the fenced blocks of Markdown pages, and runs those that are marked to be run.

The pages run in the given order, in one shell and on one cluster, as a reader would follow them. The shell starts in
an empty directory with links to `examples` and `proto`. The default ports are replaced by free ones, so the check can
run next to another cluster.
"""

import argparse
import os
import re
import select
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from blocks import Block, check_static, missing_line, parse
from cluster import WAIT_LIMIT_SECONDS, CheckError, free_addresses, is_ready, wait_until

ROOT = Path(__file__).resolve().parents[2]
BINARY = re.compile(
    r"cargo run --release( -p tidemill)? --(?= )|cargo xtask(?= up)|(\./)?target/(release|debug)/tidemill"
)


class Shell:
    """A bash process that keeps its variables and working directory from one block to the next."""

    def __init__(self, binary: Path, directory: Path) -> None:
        self.directory = directory
        self.grpc, self.http, self.sqs, self.kafka, self.amqp, self.management, *rest = free_addresses(10)
        self.registry, self.second_grpc, self.second_http, self.second_kafka = rest
        self.output = directory / "no-output"
        self.in_background = False
        self.blocks_run = 0
        # The command that started the cluster on the default ports.
        self.cluster_command: str | None = None
        for name in ("bin", "work"):
            (directory / name).mkdir()
        for name in ("examples", "proto"):
            (directory / "work" / name).symlink_to(ROOT / name)
        wrapper = directory / "bin" / "tidemill"
        wrapper.write_text(
            "#!/bin/sh\n"
            # A command that chooses its own Kafka address names all of its ports.
            f'case "$*" in "up "*--kafka[\\ =]*) exec {shlex.quote(str(binary))} "$@";; esac\n'
            # A second cluster on a page names its own ports.
            f'case "$*" in up*{self.second_http}*)\n'
            f'exec {shlex.quote(str(binary))} "$@" --sqs=off --kafka=off --amqp=off --schema-registry=off;; esac\n'
            f'[ "$1" != up ] || set -- "$@" --listen={self.grpc} --http={self.http} --sqs={self.sqs}\n'
            f'[ "$1" != up ] || set -- "$@" --kafka={self.kafka} --amqp={self.amqp}\n'
            f'[ "$1" != up ] || set -- "$@" --amqp-management={self.management} --schema-registry={self.registry}\n'
            f'exec {shlex.quote(str(binary))} "$@"\n'
        )
        wrapper.chmod(0o755)
        if kcat := shutil.which("kcat"):
            # By default kcat waits only 5 seconds for metadata, which is too short on a loaded machine.
            wrapper.with_name("kcat").write_text(f'#!/bin/sh\nexec {shlex.quote(kcat)} -m 60 "$@"\n')
            wrapper.with_name("kcat").chmod(0o755)
        env = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMILL_")}
        env["TIDEMILL_SERVER"] = f"http://{self.grpc}"
        env["PATH"] = os.pathsep.join([str(wrapper.parent), str(Path(sys.executable).parent), env["PATH"]])
        self.bash = subprocess.Popen(
            ["bash", "-eu", "-o", "pipefail"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=directory / "work",
            env=env,
            text=True,
            start_new_session=True,
        )
        self._execute("trap 'for job in $(jobs -pr); do kill $job || true; done; wait' EXIT; page_jobs=")

    def run(self, block: Block) -> None:
        """Run a block to its end, or start it in the background. `tidemill up` is awaited until it is ready."""
        text = re.sub(r"(127\.0\.0\.1|localhost):7450", self.grpc, BINARY.sub("tidemill", block.text))
        text = re.sub(r"(127\.0\.0\.1|localhost):7451", self.http, text)
        text = re.sub(r"(127\.0\.0\.1|localhost):9324", self.sqs, text)
        text = re.sub(r"(127\.0\.0\.1|localhost):9092", self.kafka, text)
        text = re.sub(r"(127\.0\.0\.1|localhost):5672", self.amqp, text)
        text = re.sub(r"(127\.0\.0\.1|localhost):15672", self.management, text)
        text = re.sub(r"(127\.0\.0\.1|localhost):8081", self.registry, text)
        text = text.replace("127.0.0.1:7460", self.second_grpc).replace("127.0.0.1:7461", self.second_http)
        text = text.replace("127.0.0.1:9093", self.second_kafka)
        self.blocks_run += 1
        self.output = self.directory / f"{self.blocks_run}.out"
        self.output.touch()
        self.in_background = block.marker == "run: background"
        redirect = f"</dev/null >{shlex.quote(str(self.output))} 2>&1"
        if not self.in_background:
            self._execute(f"{{\n{text}}} {redirect}")
            return
        command = Block(block.line, block.language, block.marker, text).commands()[0]
        if command.startswith("tidemill up") and self.second_http in command:
            # An earlier second cluster of this page has the same ports.
            self.end_page()
        if not command.startswith("tidemill up") or self.second_http in command:
            self._execute(f'{command} {redirect} &\npage_jobs+=" $!"')
        elif command != self.cluster_command:
            # The reader keeps a running cluster, unless the page starts it with other flags.
            if self.cluster_command is not None:
                self._execute("kill $cluster_job; wait $cluster_job")
            self._execute(f"{command} {redirect} &\ncluster_job=$!")
            self.cluster_command = command
        else:
            self._execute("kill -0 $cluster_job")
            return
        if command.startswith("tidemill up"):
            http = self.second_http if self.second_http in command else self.http
            data_dir = found[1] if (found := re.search(r"--data-dir (\S+)", command)) else "tidemill-data"
            ca_file = self.directory / "work" / data_dir / "tls/ca.crt" if "--secure" in command else None
            self._wait_for_background("the cluster to start", lambda: is_ready(http, ca_file))

    def expect(self, block: Block) -> None:
        """Require the block's lines in the output of the last block that was run."""
        if self.in_background:
            self._wait_for_background("the output", lambda: missing_line(block.text, self.printed()) is None)
        elif (line := missing_line(block.text, self.printed())) is not None:
            raise CheckError(f"expected the line {line!r}, but the output was:\n{self.printed()}")

    def end_page(self) -> None:
        """Stop the page's background commands, except the cluster."""
        # A job that bash has only just forked can miss a signal, so it gets another one every five seconds.
        stop = "n=0; while kill -0 $job; do ((n++ % 50)) || kill $job || true; sleep 0.1; done"
        self._execute(f"for job in $page_jobs; do {stop}; done 2>/dev/null; page_jobs=")

    def printed(self) -> str:
        """Return the output of the last block so far."""
        return self.output.read_text(errors="replace") if self.output.exists() else ""

    def close(self) -> None:
        """Stop the shell and everything that it started."""
        try:
            self.bash.communicate(timeout=60)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(self.bash.pid, signal.SIGKILL)

    def _wait_for_background(self, what: str, condition: Callable[[], bool]) -> None:
        def holds() -> bool:
            if condition():
                return True
            self._execute("kill -0 $! 2>/dev/null")
            return False

        try:
            wait_until(what, holds)
        except CheckError as error:
            raise CheckError(f"{what} is missing: {error}\n{self.printed()}") from None

    def _execute(self, script: str) -> None:
        assert self.bash.stdin is not None and self.bash.stdout is not None
        self.bash.stdin.write(f"{script}\necho done\n")
        self.bash.stdin.flush()
        if not select.select([self.bash.stdout], [], [], WAIT_LIMIT_SECONDS)[0]:
            os.killpg(self.bash.pid, signal.SIGTERM)
            raise CheckError(f"the block did not finish in {WAIT_LIMIT_SECONDS} s:\n{self.printed()[-4000:]}")
        if self.bash.stdout.readline() != "done\n":
            raise CheckError(f"a command failed:\n{self.printed()[-4000:]}")


@contextmanager
def at(page: Path, block: Block) -> Iterator[None]:
    """Add the position of the block to errors."""
    try:
        yield
    except CheckError as error:
        raise CheckError(f"{page}:{block.line}: {error}") from None


def check_pages(pages: list[Path], binary: Path) -> Iterator[str]:
    """Check the pages, then run them in order, and yield a summary of each."""
    parsed = [(page, parse(page.read_text(encoding="utf-8"))) for page in pages]
    for page, blocks in parsed:
        for block in blocks:
            with at(page, block):
                check_static(block, ROOT)
    with (
        tempfile.TemporaryDirectory(prefix="tidemill-docs-") as directory,
        closing(Shell(binary, Path(directory))) as shell,
    ):
        for page, blocks in parsed:
            executed = [block for block in blocks if block.marker in ("run", "run: background", "output")]
            for block in executed:
                with at(page, block):
                    if block.marker == "output":
                        shell.expect(block)
                    else:
                        shell.run(block)
            shell.end_page()
            yield f"{page}: {len(blocks)} blocks, {len(executed)} of them run or compared with real output"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tidemill", type=Path, required=True, help="the tidemill binary")
    parser.add_argument("pages", type=Path, nargs="+", help="Markdown files")
    args = parser.parse_args()
    try:
        for summary in check_pages(args.pages, args.tidemill.resolve()):
            print(summary, flush=True)
    except CheckError as error:
        raise SystemExit(f"error: {error}") from None


if __name__ == "__main__":
    main()
