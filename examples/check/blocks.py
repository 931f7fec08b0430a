"""Finds the fenced blocks of a Markdown page and checks those that are not executed.

examples/README.md describes the markers.
"""

import re
import shlex
from dataclasses import dataclass
from pathlib import Path
from textwrap import dedent

from cluster import CheckError

# Blocks in these languages are not code and need no marker.
PROSE = {"text", "mermaid", "promql"}
# The markers of blocks that need Kubernetes or several machines, each with the language that it allows.
UNCHECKED = {"fragment": "yaml", "not run: deployment": "sh"}
# The markers `cure: NAME` that runbooks.py runs, in this order.
CURES = ("slow-bookie", "lost-bookie", "bucket")
# The commands that a block may contain without being run.
NOT_RUN = re.compile(
    r"(git clone|cd|export PATH=\S+|cargo (build|install|test|xtask)|(python3? -m )?pip install|python3 -m venv"
    r"|(source|\.) \S+/activate|npm ci|examples/run\.sh)( |$)"
)


@dataclass(frozen=True)
class Block:
    """A fenced block with the HTML comment before it."""

    line: int
    language: str
    marker: str | None
    text: str

    def commands(self) -> list[str]:
        """Return the shell commands, one per item, without comments."""
        lines = [re.sub(r"(^|\s)#.*", "", line) for line in self.text.replace("\\\n", " ").splitlines()]
        return [command.strip() for line in lines for command in re.split(r"&&|;|\|", line) if command.strip()]


def parse(page: str) -> list[Block]:
    """Return the fenced blocks of a page in order."""
    blocks = []
    previous = ""
    lines = enumerate(page.splitlines(), start=1)
    for number, line in lines:
        if fence := re.fullmatch(r"\s*(`{3,}|~{3,})\s*([^`\s]*)[^`]*", line):
            body = []
            for _, inner in lines:
                if inner.strip() == fence[1]:
                    break
                body.append(inner + "\n")
            else:
                raise CheckError(f"the block on line {number} is not closed")
            marker = re.fullmatch(r"\s*<!--\s*(.*?)\s*-->\s*", previous)
            blocks.append(Block(number, fence[2], marker[1] if marker else None, dedent("".join(body))))
        if line.strip():
            previous = line
    return blocks


def check_static(block: Block, root: Path) -> None:
    """Check everything about a block that needs no cluster."""
    marker = block.marker
    if marker is None:
        if block.language not in PROSE:
            raise CheckError("the block has no marker; examples/README.md lists the markers")
    elif marker.startswith("include: "):
        _check_include(block, root / marker.removeprefix("include: "))
    elif marker in ("not run: build", "not run: install", "not run: test"):
        for command in block.commands():
            if command.startswith("helm "):
                _check_kubernetes([command], root)
            elif not NOT_RUN.match(command):
                raise CheckError(f"`{command}` does not build, install or test, so it has to be run")
    elif marker == "kubernetes":
        _check_kubernetes(block.commands(), root)
    elif marker in ("run", "run: background"):
        if re.search(r"\b(pgrep|pkill|killall|pidof)\b", block.text):
            raise CheckError("the block selects processes by name, which can hit other clusters on this machine")
        if marker == "run: background" and len(block.commands()) != 1:
            raise CheckError("a background block must contain exactly one command")
    elif marker in UNCHECKED:
        if block.language != UNCHECKED[marker]:
            raise CheckError(f"the marker {marker!r} is only for {UNCHECKED[marker]} blocks")
    elif marker not in ("output", *(f"cure: {name}" for name in CURES)):
        raise CheckError(f"unknown marker {marker!r}; examples/README.md lists the markers")


def missing_line(expected: str, output: str) -> str | None:
    """Return the first expected line that `output` lacks. Spacing and order are ignored; `...` matches anything."""
    actual = [" ".join(line.split()) for line in output.splitlines()]
    for line in expected.splitlines():
        if line.strip() in ("", "..."):
            continue
        pattern = ".*".join(re.escape(part) for part in " ".join(line.split()).split("..."))
        match = next((candidate for candidate in actual if re.fullmatch(pattern, candidate)), None)
        if match is None:
            return line
        actual.remove(match)
    return None


def _check_include(block: Block, path: Path) -> None:
    if not path.is_file():
        raise CheckError(f"{path} does not exist")
    lines = path.read_text(encoding="utf-8").splitlines(keepends=True)
    size = len(block.text.splitlines())
    if not any(dedent("".join(lines[start : start + size])) == block.text for start in range(len(lines))):
        raise CheckError(f"the block differs from {path}")


def _check_kubernetes(commands: list[str], root: Path) -> None:
    """Require that charts and manifests exist, and that the objects named later are defined in those manifests."""
    objects: set[str] = set()
    images: set[str] = set()
    for command in commands:
        words = shlex.split(command)
        if build := re.fullmatch(r"docker build -f (\S+) -t (\S+) \.", command):
            if not (root / build[1]).is_file():
                raise CheckError(f"{build[1]} does not exist")
            images.add(build[2])
        elif words[:3] == ["kind", "load", "docker-image"]:
            if words[-1] not in images:
                raise CheckError(f"{words[-1]} is not built by this block")
        elif words == ["kind", "create", "cluster"]:
            continue
        elif words[:2] == ["helm", "install"] and len(words) > 3:
            if not (root / words[3] / "Chart.yaml").is_file():
                raise CheckError(f"{words[3]} is not a chart of this repository")
        elif words[:2] == ["kubectl", "apply"]:
            for flag, name in zip(words, words[1:], strict=False):
                if flag in ("-f", "-k"):
                    objects |= _objects(root / name)
        elif words[:2] in (["kubectl", "wait"], ["kubectl", "get"], ["kubectl", "describe"]):
            for word in words[2:]:
                if "/" in word and not word.startswith("-") and word not in objects:
                    raise CheckError(f"{word} is not defined by a manifest that this block applies")
        else:
            raise CheckError(f"`{command}` cannot be checked; include it from a file that the tests use")


def _objects(path: Path) -> set[str]:
    if not path.exists():
        raise CheckError(f"{path} does not exist")
    files = sorted(path.glob("*.yaml")) if path.is_dir() else [path]
    text = "".join(file.read_text(encoding="utf-8") for file in files)
    found = re.findall(r"^kind: (\w+)\nmetadata:\n  name: (\S+)", text, re.MULTILINE)
    short = {"Cluster": "tmc", "Topic": "tmt", "ConsumerGroup": "tmcg", "Mirror": "tmm"}
    return {f"{spelling}/{name}" for kind, name in found for spelling in (kind.lower(), short.get(kind, kind.lower()))}
