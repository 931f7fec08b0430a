"""Turns arguments and environment variables into addresses and credentials."""

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

import grpc

POD_FOLDER = Path("/var/run/tidemill")
NAMES = ("ca_file", "token", "token_file", "cert_file", "key_file", "tls_server_name")
_SERVER = re.compile(r"(?:(https?)://)?((?:\[[0-9A-Fa-f:.]+\]|[\w.-]+):(\d{1,5}))/?")


@dataclass
class Settings:
    """How to reach the brokers. An empty string means that a setting is absent."""

    servers: list[str]
    tls: bool = False
    ca_file: str = ""
    token: str = field(default="", repr=False)
    token_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    tls_server_name: str = ""

    def credentials(self) -> grpc.ChannelCredentials | None:
        """Read the files, and return None for a connection without TLS."""
        if not self.tls:
            return None
        ca, key, cert = (Path(f).read_bytes() if f else None for f in (self.ca_file, self.key_file, self.cert_file))
        tls = grpc.ssl_channel_credentials(ca, key, cert)
        if not self.token and not self.token_file:
            return tls
        return grpc.composite_channel_credentials(tls, grpc.metadata_call_credentials(_Bearer(self)))


def resolve(
    server: str | None, given: Mapping[str, object], env: Mapping[str, str] = os.environ, pod: Path = POD_FOLDER
) -> Settings:
    """Combine the arguments with the environment. Raise ValueError if the result cannot work."""
    if unknown := given.keys() - set(NAMES):
        raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
    values = {name: value for name in NAMES if (value := env.get(f"TIDEMILL_{name.upper()}"))}
    arguments = {name: str(value) for name, value in given.items() if value is not None}
    if "token" in arguments or "token_file" in arguments:
        values |= {"token": "", "token_file": ""}
    values |= arguments

    servers, https = [], False
    for entry in (server or env.get("TIDEMILL_SERVER") or "127.0.0.1:7450").split(","):
        if not (match := _SERVER.fullmatch(entry.strip())) or not 0 < int(match[3]) < 65_536:
            raise ValueError(f"invalid server {entry!r}: expected HOST:PORT, optionally after http:// or https://")
        servers.append(match[2])
        https |= match[1] == "https"
    if https and not values.keys() & {"ca_file", "token", "token_file"}:
        mounted = {"ca_file": pod / "ca.crt", "token_file": pod / "token"}
        values |= {name: str(path) for name, path in mounted.items() if path.exists()}
    if values.get("token") and values.get("token_file"):
        raise ValueError("give either token (TIDEMILL_TOKEN) or token_file (TIDEMILL_TOKEN_FILE), not both")
    if bool(values.get("cert_file")) != bool(values.get("key_file")):
        raise ValueError("cert_file and key_file must be given together")
    tls = https or any(values.get(name) for name in ("ca_file", "token", "token_file", "cert_file"))
    return Settings(servers, tls, **values)


class _Bearer(grpc.AuthMetadataPlugin):
    """Adds the token to each request. gRPC calls it in a thread of its own, so it may read a file."""

    def __init__(self, settings: Settings) -> None:
        self._file = Path(settings.token_file) if settings.token_file else None
        self._token = (self._file.read_text() if self._file else settings.token).strip()
        if not re.fullmatch(r"[!-~]+", self._token):
            raise ValueError(f"invalid token in {self._file or 'token'}: expected printable ASCII without spaces")

    def __call__(self, context: grpc.AuthMetadataContext, callback: grpc.AuthMetadataPluginCallback) -> None:
        try:
            if self._file:
                # A file that is rewritten in place is empty for a moment.
                self._token = self._file.read_text().strip() or self._token
        except OSError as error:
            callback((), error)
        else:
            callback((("authorization", f"Bearer {self._token}"),), None)
