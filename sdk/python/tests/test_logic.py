"""Settings and errors, which need no cluster."""

import pickle
import tempfile
import unittest
from pathlib import Path

import grpc
from google.rpc import error_details_pb2, status_pb2

from tidemill import Error
from tidemill._credentials import _GRPC_ROOTS, Credentials
from tidemill._lease import fallback_delay_ms
from tidemill._settings import resolve


class SettingsTest(unittest.TestCase):
    def test_a_token_turns_tls_on_and_is_not_printed(self):
        settings = resolve(None, {}, {"TIDEMILL_SERVER": "http://a:1, [::1]:2", "TIDEMILL_TOKEN": "secret"})
        self.assertEqual((settings.servers, settings.tls), (["a:1", "[::1]:2"], True))
        self.assertNotIn("secret", repr(settings))
        self.assertFalse(resolve(None, {}, {}).tls)

    def test_a_token_argument_replaces_both_variables(self):
        settings = resolve("b:1", {"token": "new"}, {"TIDEMILL_SERVER": "a:1", "TIDEMILL_TOKEN_FILE": "old"})
        self.assertEqual((settings.servers, settings.token, settings.token_file), (["b:1"], "new", ""))

    def test_a_pods_files_are_used_only_for_https_without_other_credentials(self):
        with tempfile.TemporaryDirectory() as folder:
            pod = Path(folder)
            (pod / "token").write_text("secret")
            self.assertEqual(resolve("https://a:1", {}, {}, pod).token_file, str(pod / "token"))
            self.assertEqual(resolve("a:1", {}, {}, pod).token_file, "")
            self.assertEqual(resolve("https://a:1", {"ca_file": "other"}, {}, pod).token_file, "")

    def test_a_ca_as_text_turns_tls_on_and_yields_to_a_file(self):
        end = "-----END CERTIFICATE-----\n"
        env = {"TIDEMILL_CA": "# Zürich\n" + _GRPC_ROOTS.read_text().partition(end)[0] + end}
        self.assertEqual(Credentials(resolve("a:1", {}, env)).context().cert_store_stats()["x509"], 1)
        self.assertFalse(resolve("a:1", {"ca_file": ""}, env).tls)
        env = {"TIDEMILL_CA": "invalid"}
        self.assertRaisesRegex(ValueError, "invalid TIDEMILL_CA", Credentials, resolve("a:1", {}, env))
        self.assertTrue(Credentials(resolve("a:1", {}, env | {"TIDEMILL_CA_FILE": str(_GRPC_ROOTS)})).context())

    def test_a_ca_as_text_replaces_only_the_ca_of_a_pod(self):
        pod = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (pod / "ca.crt").touch()
        (pod / "token").touch()
        settings = resolve("https://a:1", {}, {"TIDEMILL_CA": "text"}, pod)
        self.assertEqual((settings.ca_file, settings.token_file), ("", str(pod / "token")))

    def test_a_mounted_secret_wins_over_variables_and_yields_to_arguments(self):
        secret = Path(self.enterContext(tempfile.TemporaryDirectory()))
        env = {"TIDEMILL_SERVER": "env:1", "TIDEMILL_CA_FILE": "env", "TIDEMILL_TOKEN": "env"}

        def chosen(server=None, **given):
            settings = resolve(server, given, env, secret=secret)
            return *settings.servers, settings.ca_file, settings.token, settings.token_file

        self.assertEqual(chosen(), ("env:1", "env", "env", ""))
        server, ca, token = (secret / f"TIDEMILL_{name}" for name in ("SERVER", "CA", "TOKEN"))
        token.touch()
        self.assertEqual(chosen(), ("env:1", "env", "env", ""))
        server.write_text("mounted:1\n")
        ca.symlink_to(_GRPC_ROOTS)
        token.write_text("first")
        self.assertEqual(chosen(), ("mounted:1", str(ca), "", str(token)))
        self.assertEqual(chosen("given:1", ca_file="given", token="given"), ("given:1", "given", "given", ""))
        credentials = Credentials(resolve("demo:7450", {}, {}, secret=secret))
        token.write_text("second")
        self.assertEqual((bool(credentials.context()), credentials.token()), (True, "second"))

    def test_invalid_settings_are_named(self):
        cases = [("a", {}, "server"), ("a:70000", {}, "server"), ("a:1", {"cert_file": "c"}, "key_file")]
        for server, given, name in [*cases, ("a:1", {"token": "t", "token_file": "f"}, "not both")]:
            self.assertRaisesRegex(ValueError, name, resolve, server, given, {})
        self.assertRaisesRegex(TypeError, "tokn", resolve, "a:1", {"tokn": "t"}, {})


def convert(code, *details):
    status = status_pb2.Status()
    for detail in details:
        status.details.add().Pack(detail)
    trailers = grpc.aio.Metadata(("grpc-status-details-bin", status.SerializeToString()))
    return Error.from_rpc(grpc.aio.AioRpcError(code, grpc.aio.Metadata(), trailers, "text"))


class ErrorTest(unittest.TestCase):
    def test_details_decide_and_survive_pickling(self):
        info = error_details_pb2.ErrorInfo(domain="tidemill", reason="OVERLOADED", metadata={"subcode": "QUEUE_FULL"})
        retry = error_details_pb2.RetryInfo(retry_delay={"nanos": 250_000_000})
        error = pickle.loads(pickle.dumps(convert(grpc.StatusCode.UNAVAILABLE, info, retry)))
        fields = error.code, error.subcode, error.retryable, error.retry_after, error.outcome_unknown
        self.assertEqual(fields, ("OVERLOADED", "QUEUE_FULL", True, 0.25, False))

    def test_statuses_without_details(self):
        for status, expected in [
            (grpc.StatusCode.INTERNAL, ("NOT_READY", True, True)),
            (grpc.StatusCode.DEADLINE_EXCEEDED, ("DEADLINE_EXCEEDED", True, True)),
            (grpc.StatusCode.UNIMPLEMENTED, ("UNSUPPORTED", False, False)),
        ]:
            error = convert(status)
            self.assertEqual((error.code, error.retryable, error.outcome_unknown), expected)


class DelayTest(unittest.TestCase):
    def test_the_fallback_doubles_up_to_its_limit(self):
        delays = [fallback_delay_ms(deliveries) for deliveries in (1, 2, 9, 10, 4_000_000_000)]
        self.assertEqual(delays, [100, 200, 25_600, 30_000, 30_000])
