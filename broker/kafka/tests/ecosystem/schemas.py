"""Encodes and decodes any version of any message, by the JSON schemas that Kafka ships in its client library."""

import io
import json
import re
import struct
import zipfile

from wire import length

FORMATS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d"}
EMPTY = {"string": "", "bytes": b"", "records": b"", "uuid": bytes(16)}


def within(versions, version):
    """Return whether a version is in a range such as "3+", "0-2", "1" or "none"."""
    low, is_open, high = re.fullmatch(r"(\d*)(\+?)-?(\d*)", versions.replace("none", "")).groups()
    return bool(low) and int(low) <= version and (bool(is_open) or version <= int(high or low))


def parse(text):
    """Parse JSON that has comments."""
    return json.loads(re.sub(r'("(?:[^"\\]|\\.)*")|//.*', lambda match: match[1] or "", text), strict=False)


def read_varint(data):
    n, shift = 0, 0
    while (byte := data.read(1)[0]) > 127:
        n, shift = n | (byte & 127) << shift, shift + 7
    return n | byte << shift


def skip_tagged_fields(data):
    for _ in range(read_varint(data)):
        read_varint(data)
        data.read(read_varint(data))


class Message:
    """One version of a request or a response. Values are dictionaries by field name. Tagged fields are left out."""

    def __init__(self, schema, version):
        self.schema, self.version = schema, version
        self.flexible = within(schema["flexibleVersions"], version)
        self.common = {common["name"]: common["fields"] for common in schema.get("commonStructs", [])}

    def present(self, fields):
        return [f for f in fields if within(f["versions"], self.version) and "tag" not in f]

    def is_nullable(self, field):
        return within(field.get("nullableVersions", "none"), self.version)

    def members(self, field, kind):
        return field.get("fields") or self.common[kind]

    def encode(self, values, fields=None):
        """Encode a structure. A field of another version is ignored, and a missing one gets its default."""
        fields = self.schema["fields"] if fields is None else fields
        # A few names begin with a lower-case letter in some releases.
        values = {name.lower(): value for name, value in values.items()}
        unknown = values.keys() - {f["name"].lower() for f in fields}
        assert not unknown, f"{self.schema['name']} has no field {unknown}"
        parts = [self.write(f, f["type"], values.get(f["name"].lower(), self.default(f))) for f in self.present(fields)]
        return b"".join(parts) + (b"\0" if self.flexible else b"")

    def default(self, field):
        kind, given = field["type"], str(field.get("default", ""))
        if given == "null" and self.is_nullable(field):
            return None
        if kind in FORMATS:
            return given.lower() == "true" if kind == "bool" else int(given or "0", 0)
        return [] if kind.startswith("[]") else EMPTY.get(kind, {})

    def write_length(self, n, kind):
        return length(n) if self.flexible else struct.pack(">h" if kind == "string" else ">i", n)

    def write(self, field, kind, value):
        if kind in FORMATS:
            return struct.pack(">" + FORMATS[kind], value)
        if kind == "uuid":
            return value
        if kind.startswith("[]") or kind in EMPTY:
            if value is None:
                return self.write_length(-1, kind)
            if kind.startswith("[]"):
                return self.write_length(len(value), kind) + b"".join(self.write(field, kind[2:], v) for v in value)
            data = value.encode() if isinstance(value, str) else value
            return self.write_length(len(data), kind) + data
        if value is None:
            return b"\xff"
        marker = b"\1" if kind == field["type"] and self.is_nullable(field) else b""
        return marker + self.encode(value, self.members(field, kind))

    def decode(self, data, fields=None):
        fields = self.schema["fields"] if fields is None else fields
        values = {f["name"]: self.read(f, f["type"], data) for f in self.present(fields)}
        if self.flexible:
            skip_tagged_fields(data)
        return values

    def read(self, field, kind, data):
        if kind in FORMATS:
            layout = struct.Struct(">" + FORMATS[kind])
            return layout.unpack(data.read(layout.size))[0]
        if kind == "uuid":
            return data.read(16)
        if kind.startswith("[]") or kind in EMPTY:
            fixed = "int16" if kind == "string" else "int32"
            n = read_varint(data) - 1 if self.flexible else self.read(field, fixed, data)
            if n < 0:
                return None
            if kind.startswith("[]"):
                return [self.read(field, kind[2:], data) for _ in range(n)]
            return data.read(n).decode() if kind == "string" else data.read(n)
        if kind == field["type"] and self.is_nullable(field) and data.read(1) == b"\xff":
            return None
        return self.decode(data, self.members(field, kind))


class Schemas:
    """The messages of one Kafka release."""

    def __init__(self, jar):
        with zipfile.ZipFile(jar) as archive:
            names = [name for name in archive.namelist() if name.endswith(("Request.json", "Response.json"))]
            found = [parse(archive.read(name).decode()) for name in names]
        self.by_name = {schema["name"]: schema for schema in found}
        self.apis = {s["apiKey"]: s["name"].removesuffix("Request") for s in found if s["type"] == "request"}

    def has(self, api, version):
        return api + "Request" in self.by_name and within(self.by_name[api + "Request"]["validVersions"], version)

    def request(self, api, version, values):
        """Return the API's key, and the request from the tagged fields of its header on."""
        message = Message(self.by_name[api + "Request"], version)
        return message.schema["apiKey"], (b"\0" if message.flexible else b"") + message.encode(values)

    def response(self, api, version, frame):
        """Decode a response after its correlation id."""
        message, data = Message(self.by_name[api + "Response"], version), io.BytesIO(frame)
        if message.flexible and api != "ApiVersions":
            skip_tagged_fields(data)
        values = message.decode(data)
        assert data.read() == b"", f"{api} {version}: the response is too long"
        return values
