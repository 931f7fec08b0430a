"""Checks that the logic between the `begin` and `end` comments of each given example is short."""

import re
import sys
from pathlib import Path

from cluster import CheckError

MAX_LINES = 15
MAX_COLUMNS = 110


def count_lines(source: str) -> int:
    """Return the number of lines between the markers, without blank lines and comments."""
    regions = re.findall(r"^\s*(?:#|//) begin\n(.*?)^\s*(?:#|//) end$", source, re.MULTILINE | re.DOTALL)
    if len(regions) != 1:
        raise CheckError("expected exactly one pair of `begin` and `end` comments")
    lines = [line for line in regions[0].splitlines() if not re.match(r"\s*(#|//|$)", line)]
    if any(len(line.expandtabs(4)) > MAX_COLUMNS for line in lines):
        raise CheckError(f"a line is longer than {MAX_COLUMNS} columns")
    if len(lines) > MAX_LINES:
        raise CheckError(f"{len(lines)} lines of logic, at most {MAX_LINES} are allowed")
    return len(lines)


def main() -> None:
    for name in sys.argv[1:]:
        try:
            print(f"{name}: {count_lines(Path(name).read_text(encoding='utf-8'))} lines")
        except CheckError as error:
            raise SystemExit(f"error: {name}: {error}") from None


if __name__ == "__main__":
    main()
