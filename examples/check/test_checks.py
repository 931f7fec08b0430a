"""The checks have to reject what they exist to catch."""

import tempfile
import unittest
from pathlib import Path

from blocks import check_static, missing_line, parse
from cluster import CheckError
from docs import ROOT, check_pages
from failover import check_delivery


def block(marker, text, language="sh"):
    comment = f"<!-- {marker} -->\n" if marker else ""
    return f"{comment}```{language}\n{text}\n```\n"


def check(page):
    for parsed in parse(page):
        check_static(parsed, ROOT)


def run(*pages):
    with tempfile.TemporaryDirectory() as folder:
        paths = [Path(folder, f"{number}.md") for number in range(len(pages))]
        for path, page in zip(paths, pages, strict=True):
            path.write_text(page)
        return "\n".join(check_pages(paths, Path("unused")))


class Blocks(unittest.TestCase):
    def test_bad_blocks_are_rejected(self):
        topic = "include: examples/quickstart/topic.yaml"
        apply = "kubectl apply -f examples/quickstart/\n"
        for page, message in [
            (block(None, "ls"), "no marker"),
            (block(None, "ls", language=""), "no marker"),
            (block("run", "ls") + block(None, "ls"), "no marker"),
            (block("skip", "ls"), "unknown marker"),
            (block("fragment", "ls"), "only for yaml"),
            (block("not run: deployment", "print()", language="python"), "only for sh"),
            (block(topic, "kind: Topic\nspec:"), "differs"),
            (block("not run: build", "cargo build && tidemill up"), "has to be run"),
            (block("run", "kill $(pgrep tidemill)"), "by name"),
            (block("kubernetes", "helm install a charts/missing"), "not a chart"),
            (block("kubernetes", apply + "kubectl wait cluster/other"), "not defined"),
            (block("kubernetes", "docker build -f Missing -t a:1 ."), "does not exist"),
            (block("kubernetes", "docker build -f Containerfile -t a:1 .\nkind load docker-image a:2"), "not built"),
            ("```sh\nls\n", "not closed"),
        ]:
            with self.subTest(page), self.assertRaisesRegex(CheckError, message):
                check(page)

    def test_output_lines_match_whole_lines_once(self):
        self.assertIsNone(missing_line("a  ... d\n...\n1", "1\na b c d\n"))
        self.assertEqual(missing_line("100", "1000\n"), "100")
        self.assertEqual(missing_line("a\na", "a\n"), "a")

    def test_blocks_share_one_shell(self):
        self.assertIn("3 of them run", run(block("run", "a=7") + block("run", "echo $a") + block("output", "7")))

    def test_a_page_meets_what_earlier_pages_left_but_not_their_background_commands(self):
        with self.assertRaisesRegex(CheckError, r"1\.md:2: a command failed"):
            run(block("run", "mkdir orders"), block("run", "mkdir orders"))
        run(block("run: background", "sleep 600"), block("run", "if kill -0 $!; then false; fi"))

    def test_failures_name_the_block(self):
        for page, message in [
            (block("run", "false | cat\ntrue"), ":2: a command failed"),
            (block("run", "echo 1") + block("output", "2"), ":6: expected the line '2'"),
            (block("run: background", "echo 1") + block("output", "2"), ":6: the output is missing"),
        ]:
            with self.subTest(page), self.assertRaisesRegex(CheckError, message):
                run(page)


class Delivery(unittest.TestCase):
    def test_only_duplicates_are_tolerated(self):
        sent = ["a:1", "b:1", "a:2"]
        check_delivery(sent, ["b:1", "a:1", "a:2", "a:1", "a:2"])
        for received in (["a:1", "b:1"], ["a:2", "a:1", "b:1"], [*sent, "c:1"]):
            with self.subTest(received), self.assertRaises(CheckError):
                check_delivery(sent, received)
