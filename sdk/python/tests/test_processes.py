"""Forks, exits and signals, over TLS with a token file. programs.py has the programs and most of their assertions."""

import os
import signal
import unittest
from pathlib import Path

from support import environment, run, shared_cluster, stored

PROGRAMS = Path(__file__).with_name("programs.py")


class ProcessTest(unittest.TestCase):
    def passes(self, *arguments):
        # A name makes each process use the resolver's thread.
        env = environment(TIDEMILL_SERVER=shared_cluster().server.replace("127.0.0.1", "localhost"))
        _, errors = run(PROGRAMS, *arguments, env=env)
        # On a loaded machine, a broker can ask for a retry.
        self.assertEqual([line for line in errors.splitlines() if not line.startswith("retrying: ")], [])

    def test_children_and_grandchildren_connect_anew_or_use_the_parents_client(self):
        self.passes("children_of_an_open_and_a_closed_client")

    def test_a_busy_parent_loses_and_repeats_nothing(self):
        self.passes("children_of_a_busy_client", 25 if os.environ.get("TIDEMILL_FULL") else 3)

    def test_a_child_leaves_pending_records_and_sockets_to_its_parent(self):
        _, errors = run(PROGRAMS, "a_child_leaves_pending_records_and_sockets_to_its_parent")
        self.assertRegex(errors, r"\Agiving up on 1 record for pending: .*\n\Z")

    def test_handlers_can_fork(self):
        self.passes("handlers_fork")

    def test_an_asyncio_program_can_fork(self):
        self.passes("children_of_an_asyncio_client")

    def test_pools_work_with_each_start_method(self):
        self.passes("pools")

    def test_an_exit_without_close_flushes_or_reports(self):
        with shared_cluster().connect() as client:
            client.create_topic("careless")
            logs = {form: run(PROGRAMS, "exit_without_close", form)[1] for form in ("blocking", "aio")}
            values = stored(client, "careless")
        for form, log in logs.items():
            self.assertTrue(values.count(form.encode()) == 100 or "not confirmed" in log, (form, values, log))

    def test_a_signal_reaches_earlier_handlers_and_a_second_one_ends_the_process(self):
        output, _ = run(PROGRAMS, "signals", status=-signal.SIGTERM)
        self.assertEqual(output, f"earlier {signal.SIGINT:d}\n")

    def test_an_earlier_signal_handler_does_not_cut_a_consumers_handler_short(self):
        output, _ = run(PROGRAMS, "an_earlier_handler_exits_only_outside_a_consumer", status=7)
        self.assertEqual(output, "[b'a', b'a']\n")

    def test_the_close_timeout_runs_from_a_signal_or_an_interruption(self):
        run(PROGRAMS, "a_signal_limits_handlers_that_send_to_a_full_queue")

    def test_callbacks_keep_their_order_and_can_call_stubs_and_fork(self):
        _, errors = run(PROGRAMS, "callbacks_call_stubs_and_fork")
        self.assertIn("a future's callback raised SystemExit", errors)
