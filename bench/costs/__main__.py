"""Counts what operations cost with one binary, or compares two binaries. bench/README.md describes the output."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
from fnmatch import fnmatch
from itertools import groupby
from pathlib import Path

from cluster import CheckError
from costs import commands, kafka, libraries, protocols, table
from costs.compare import Comparison
from costs.session import Operation
from costs.stored import Setup

ROOT = Path(__file__).resolve().parents[2]
MODULES = (libraries, commands, protocols, kafka)
OPERATIONS: dict[str, Operation] = {each.name: each for module in MODULES for each in module.OPERATIONS}
# The limits hold for these numbers of records, over which an operation's fixed costs are spread.
CHECK_SCALE = 0.2


def binary(text: str) -> Path:
    if not os.access(text, os.X_OK) or not Path(text).is_file():
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return Path(text).resolve()


def scale(text: str) -> float:
    if not 0.1 <= float(text) <= 20:
        raise argparse.ArgumentTypeError(f"expected 0.1 to 20, got {text}")
    return float(text)


def pairs(text: str) -> int:
    if not 8 <= int(text) <= 10_000:
        raise argparse.ArgumentTypeError(f"expected 8 to 10000, got {text}")
    return int(text)


def operation_names() -> str:
    """Return the operations, with a line for each interface."""
    interfaces = groupby(OPERATIONS, key=lambda name: name.partition("/")[0])
    return "\n".join(f"  {' '.join(names)}" for _, names in interfaces)


def load(text: str) -> Operation:
    if text not in OPERATIONS:
        raise argparse.ArgumentTypeError(f"unknown load {text}; expected one of these:\n{operation_names()}")
    return OPERATIONS[text]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask bench", description=__doc__)
    parser.add_argument("--target", type=Path, required=True, help=argparse.SUPPRESS)
    shared = argparse.ArgumentParser(add_help=False)
    shared.add_argument("--scale", type=scale, default=1, help="multiply the records and topics by 0.1 to 20")
    shared.add_argument("--programs", type=Path, help="the folder of the conformance programs; default: build them")
    shared.add_argument("--data", type=Path, help="a folder on the disk to measure; default: target/bench")
    modes = parser.add_subparsers(dest="mode", required=True)

    counts = modes.add_parser("counts", parents=[shared], help="print what each operation costs")
    counts.add_argument("binary", type=binary, help="the tidemill binary to measure")
    choice = counts.add_mutually_exclusive_group()
    choice.add_argument("--only", nargs="+", metavar="PATTERN", help="only these operations, such as 'go/*'")
    choice.add_argument("--targets", action="store_true", help="only the rows of the ratios that have a target")
    choice.add_argument("--check", action="store_true", help="only the rows of limits.toml; fail above a limit")

    compare = modes.add_parser("compare", parents=[shared], help="compare the servers' CPU of two binaries")
    compare.add_argument("old", type=binary, help="the tidemill binary to compare with")
    compare.add_argument("new", type=binary, help="the changed tidemill binary")
    compare.add_argument("--load", type=load, required=True, metavar="NAME", help="an operation of `counts`")
    compare.add_argument("--size", type=int, metavar="BYTES", help="100 or 10000, if the load has both; default: 100")
    compare.add_argument("--pairs", type=pairs, default=200, help="the fewest pairs of turns; default: 200")
    compare.add_argument("--seconds", type=float, default=120, help="add no more pairs after this time; default: 120")
    compare.add_argument("--no-control", action="store_true", help="do not first compare OLD with itself")
    return parser.parse_args()


def select(args: argparse.Namespace) -> list[table.Row]:
    if args.mode == "compare":
        if args.size not in (None, *args.load.sizes):
            raise CheckError(f"invalid size {args.size}: {args.load.name} has the sizes {args.load.sizes}")
        return [(args.load, args.size or args.load.sizes[0])]
    rows = [(operation, size) for operation in OPERATIONS.values() for size in operation.sizes]
    if args.check or args.targets:
        by_label = {table.label(row): row for row in rows}
        wanted = table.read_limits().keys() if args.check else table.rows_of_targets()
        if unknown := wanted - by_label.keys():
            raise CheckError(f"there are no such rows: {', '.join(sorted(unknown))}")
        return [row for label, row in by_label.items() if label in wanted]
    patterns = args.only or ["*"]
    for pattern in patterns:
        if not any(fnmatch(name, pattern) for name in OPERATIONS):
            raise CheckError(f"no operation matches {pattern}; they are:\n{operation_names()}")
    return [row for row in rows if any(fnmatch(row[0].name, pattern) for pattern in patterns)]


def build_programs(folder: Path, rows: list[table.Row]) -> Path:
    for language in libraries.LANGUAGES:
        if any(operation.name.startswith(f"{language}/") for operation, _ in rows):
            (folder / language).mkdir(parents=True, exist_ok=True)
            subprocess.run([ROOT / f"sdk/{language}/conformance/build.sh", folder / language], check=True)
    return folder


def main() -> None:
    args = parse()
    # Unwinding stops the clusters and deletes their data.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    rows = select(args)
    programs = args.programs.resolve() if args.programs else build_programs(args.target / "sdk", rows)
    data = (args.data or args.target / "bench").resolve()
    data.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="costs-", dir=data) as folder:
        if args.mode == "compare":
            comparison = Comparison(Setup(Path(folder), programs, args.scale), *rows[0], args.pairs, args.seconds)
            comparison.run(args.old, args.new, has_control=not args.no_control)
        elif args.check:
            table.run(args.binary, rows, Setup(Path(folder), programs, CHECK_SCALE), table.read_limits())
        else:
            table.run(args.binary, rows, Setup(Path(folder), programs, args.scale), {})


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        sys.exit(f"error: {error}")
