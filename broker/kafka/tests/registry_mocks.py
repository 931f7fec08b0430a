"""A registry with the gaps of other products: no GUIDs, modes or list of schemas, and optional paging."""

import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

PREFIX = "/apis/ccompat/v7"


def missing(code):
    return 404, {"error_code": code, "message": "not found"}


class Foreign:
    def __init__(self):
        self.subjects, self.levels, self.requests = {}, {"": "BACKWARD"}, []
        # Without a page size, the offset is ignored. `fault` can replace the response to a path.
        self.page, self.fault = None, lambda _: None

    def add(self, subject, version, schema_id, body, **fields):
        versions = {**self.subjects.get(subject, {}), version: {"id": schema_id, **body, **fields}}
        self.subjects = {**self.subjects, subject: versions}

    def listed(self, items, query):
        return 200, sorted(items)[int(query.get("offset", 0)) :][: self.page] if self.page else sorted(items)

    def get(self, path, query):
        def versions(subject):
            found = self.subjects.get(subject, {}).items()
            return {n: v for n, v in found if query.get("deleted") == "true" or not v.get("deleted")}

        match path:
            case ["subjects"]:
                return self.listed(filter(versions, self.subjects), query)
            case ["subjects", subject, "versions"]:
                return self.listed(versions(subject), query) if versions(subject) else missing(40401)
            case ["subjects", subject, "versions", number]:
                found = versions(subject).get(int(number))
                return (200, {**found, "deleted": None}) if found else missing(40402)
            case ["schemas", "ids", number]:
                found = [v for one in self.subjects.values() for v in one.values() if v["id"] == int(number)]
                return (200, {"schema": found[0]["schema"]}) if found else missing(40403)
            case ["config", *subject]:
                level = self.levels.get("".join(subject))
                return (200, {"compatibilityLevel": level}) if level else missing(40408)
        return missing(404)


@contextmanager
def foreign_registry():
    registry = Foreign()

    class Handler(BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def do_GET(self):
            url = urlsplit(self.path.removeprefix(PREFIX))
            registry.requests.append(url.path)
            path = [unquote(segment) for segment in url.path.split("/")[1:]]
            self.reply(*(registry.fault(url.path) or registry.get(path, dict(parse_qsl(url.query)))))

        def do_PUT(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.reply(*missing(404))

        def reply(self, status, value):
            body = value if isinstance(value, bytes) else json.dumps(value).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Location", f"{registry.url}/moved")
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            """Keep the output of a failed test short."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket.listen(64)
        registry.url = f"http://127.0.0.1:{server.server_port}{PREFIX}"
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield registry
        finally:
            server.shutdown()
