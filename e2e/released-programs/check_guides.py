"""Runs the README and the guides of a release with that release's own checker, and with the installed library.

That checker accepts a line that is printed too often. This script counts such repeats too, and runs a page that has any
count above zero again with the release's library.
"""

import argparse
import os
import re
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, closing
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest.mock import patch

from counts import Counts, count

# The release's modules, which differ from those that the type checker sees.
blocks: Any = import_module("blocks")
cluster: Any = import_module("cluster")
docs: Any = import_module("docs")

# The blocks that are left out, by release, page and line, each with its reason.
EXEMPT = {
    ("23204870", "docs/guides/plan.md", 16): "it shows the wording of a finding, which is not an interface",
    ("23204870", "docs/guides/scaling-consumers.md", 37): "it waits for the text with which a client describes itself",
    ("23204870", "docs/guides/scaling-consumers.md", 44): "it shows that text in the column CLIENT",
}


def list_pages() -> list[str]:
    """Return the pages in the order in which the release checked them: that of its index, and then the others."""
    indexed = re.findall(r"guides/[a-z-]*\.md", (docs.ROOT / "docs/README.md").read_text(encoding="utf-8"))
    others = sorted(f"guides/{page.name}" for page in docs.ROOT.glob("docs/guides/*.md"))
    if not others:
        raise SystemExit(f"error: {docs.ROOT} has no guides")
    return ["README.md", *(f"docs/{page}" for page in dict.fromkeys(indexed + others))]


def normalize(text: str) -> list[str]:
    """Return the lines that have any text, with single spaces."""
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def run_page(shell: Any, release: str, page: str) -> Counts:
    """Run a page up to its first failed command or missing line, and print what is wrong."""
    expected: dict[Path, list[str]] = defaultdict(list)
    for block in blocks.parse((docs.ROOT / page).read_text(encoding="utf-8")):
        try:
            if reason := EXEMPT.get((release, page, block.line)):
                print(f"{page}:{block.line} is exempt: {reason}")
            elif block.marker == "output":
                shell.expect(block)
                expected[shell.output] += normalize(block.text)
            elif block.marker in ("run", "run: background"):
                shell.run(block)
        except cluster.CheckError as error:
            print(f"{page}:{block.line}: {error}")
            return Counts(skips=1) if block.marker == "output" else Counts(failures=1)
    shell.end_page()
    found = [count(lines, normalize(output.read_text(errors="replace"))) for output, lines in expected.items()]
    return Counts(repeats=sum(counts.repeats for counts in found))


def run_pages(binary: Path, release: str, pages: list[str]) -> Iterator[tuple[str, Counts]]:
    """Run the pages in one shell and on one cluster. A page that does not reach its end takes both with it."""
    left = pages[::-1]
    while left:
        with ExitStack() as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tidemill-released-guides-")))
            shell = stack.enter_context(closing(docs.Shell(binary, directory)))
            counts = Counts()
            while left and not (counts.skips or counts.failures):
                page = left.pop()
                counts = run_page(shell, release, page)
                yield page, counts


def main() -> None:
    """Run all pages, also after one has failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tidemill", type=Path, required=True, help="the tidemill binary")
    parser.add_argument("--release", required=True, help="the release's commit")
    parser.add_argument("--old", type=Path, required=True, help="the folder that has the release's Python package")
    args = parser.parse_args()
    # It leads to the release's checker, whose modules the guides' programs must not find.
    del os.environ["PYTHONPATH"]
    new = dict(run_pages(args.tidemill, args.release, list_pages()))
    suspects = [page for page, counts in new.items() if counts != Counts()]
    with patch.dict(os.environ, PYTHONPATH=str(args.old)):
        old = dict(run_pages(args.tidemill, args.release, suspects))
    failed = 0
    for page in suspects:
        # The release had no skip or failure. If its library has one now, the binary is at fault.
        is_worse = bool(new[page].skips or new[page].failures or new[page].repeats > old[page].repeats)
        print(f"{'error: ' * is_worse}{page}: {new[page]} with the new library, and {old[page]} with the old one")
        failed += is_worse
    print(f"{len(new) - failed} of {len(new)} pages of {args.release} pass")
    sys.exit(failed > 0)


if __name__ == "__main__":
    main()
