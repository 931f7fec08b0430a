"""The applications of the parent folder in their real frameworks, over TLS with a token file."""

import http.client
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import unittest
from contextlib import closing, contextmanager
from pathlib import Path

from support import TIMEOUT, environment, run, shared_cluster, started, stored, until

HERE = Path(__file__).parent
HOSTS = HERE.parent


class HostTest(unittest.TestCase):
    def setUp(self):
        self.client = shared_cluster().connect()
        self.addCleanup(self.client.close)
        self.client.create_topic("orders", partitions=4)
        self.folder = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.folder)
        self.log = self.folder / "log"
        self.orders = [f"{self._testMethodName}-{number}" for number in range(12)]

    @contextmanager
    def host(self, *arguments, env=None, statuses=(0,), **options):
        """Run a module during the block. SIGTERM must then stop it cleanly."""
        env = environment(HOME=str(self.folder), XDG_RUNTIME_DIR=str(self.folder), **env or {})
        with (
            self.log.open("a") as log,
            started("-m", *arguments, env=env, cwd=HOSTS, stdout=log, stderr=subprocess.STDOUT, **options) as process,
        ):
            self.process = process
            try:
                yield
                process.terminate()
                self.assertIn(process.wait(TIMEOUT), statuses)
                self.assertNotRegex(self.log.read_text(), "Traceback|not confirmed|SIGKILL|SIGSEGV|SIGABRT")
            except BaseException:
                print(self.log.read_text())
                raise

    def logged(self, pattern):
        self.assertIsNone(self.process.poll())
        return re.findall(pattern, self.log.read_text())

    def serves(self, arguments, midway=lambda: None, **options):
        """Post orders to a web server, whose consumers must then handle each of them."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            words = arguments.format(fd=listener.fileno()).split()
            with self.host(*words, pass_fds=[listener.fileno()], **options):
                for order in self.orders:
                    with closing(http.client.HTTPConnection(*listener.getsockname(), timeout=TIMEOUT)) as connection:
                        connection.request("POST", "/", order)
                        self.assertEqual(connection.getresponse().status, 204)
                    if order == self.orders[5]:
                        midway()
                until(lambda: set(self.logged(r"billing b'(.*?)'")).issuperset(self.orders))
        values = stored(self.client, "orders", 4)
        self.assertEqual([values.count(order.encode()) for order in self.orders], [1] * len(self.orders))

    def gunicorn(self, kind):
        def replace_workers():
            until(lambda: len(self.logged("Booting worker")) >= 2)
            os.kill(self.process.pid, signal.SIGHUP)
            until(lambda: len(self.logged("Booting worker")) >= 4 and self.logged("Worker exiting"))

        options = f"--preload --workers 2 --timeout {TIMEOUT} {kind}"
        self.serves(f"gunicorn {options} --bind fd://{{fd}} gunicorn_app:app", replace_workers)

    def test_gunicorn_sync(self):
        self.gunicorn("--worker-class sync")

    def test_gunicorn_gthread(self):
        self.gunicorn("--worker-class gthread --threads 4")

    def test_gunicorn_gevent(self):
        self.gunicorn("--worker-class gevent")

    def test_fastapi(self):
        # uvicorn raises the signal again after it has shut down.
        self.serves("uvicorn --timeout-graceful-shutdown 5 --fd {fd} fastapi_app:app", statuses=(0, -signal.SIGTERM))
        self.assertIn("Application shutdown complete", self.log.read_text())

    def test_uvicorn_stops_although_the_client_stops_on_signals(self):
        (self.folder / "stopping.py").write_text(
            "from fastapi_app import app\n"
            "@app.middleware('http')\n"
            "async def stop_on_signals(request, handle):\n"
            "    app.state.client.stop_on_signals()\n"
            "    return await handle(request)\n"
        )
        env = {"PYTHONPATH": str(self.folder)}
        self.serves("uvicorn --fd {fd} stopping:app", env=env, statuses=(0, -signal.SIGTERM))
        self.assertIn("Application shutdown complete", self.log.read_text())

    def test_celery(self):
        (self.folder / "broker").mkdir()
        env = {"CELERY_CONFIG_MODULE": "celery_config", "PYTHONPATH": str(HERE), "FOLDER": str(self.folder / "broker")}
        for order in self.orders:
            self.client.publish("orders", order.encode())
        # Each replacement in the pool is forked while the main process consumes.
        worker = "worker --pool prefork --concurrency 2 --max-tasks-per-child 2 --loglevel INFO"
        with self.host("celery", "--app", "celery_app", *worker.split(), env=env):
            until(lambda: len(self.logged(r"Task celery_app.bill\S+ succeeded")) >= len(self.orders))
        self.assertEqual(sorted(stored(self.client, "invoices")), sorted(order.encode() for order in self.orders))

    def test_multiprocessing(self):
        methods = ["fork", "forkserver", "spawn"]
        for method in methods:
            self.assertNotIn("Traceback", run(HOSTS / "multiprocessing_app.py", method)[1])
        squares = [number**2 for number in range(100) for _ in methods]
        self.assertEqual(sorted(map(int, stored(self.client, "squares"))), squares)

    def test_gevent(self):
        errors = run(HERE / "gevent_program.py")[1]
        self.assertFalse("Traceback" in errors, errors)
        self.assertIn("RuntimeError: gevent patched", run(HERE / "gevent_program.py", "late", status=1)[1])
