"""A minimal in-memory S3 server whose responses a test can replace."""

import re
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote


class MemoryStore(ThreadingHTTPServer):
    """`intercept(request)` sees each object request, and returns True if it has handled it."""

    request_queue_size = 256

    def __init__(self, host, tls):
        super().__init__((host, 0), _Request)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://{host}:{self.server_port}"
        self.objects = {}
        self.requests = []
        self.deleted_buckets = set()
        self.versioning_status = 501
        self.ignores_prefixes = False
        self.closing = threading.Event()
        self.intercept = lambda _: False

    def handle_error(self, *_):
        """Ignore clients that disconnect."""

    def count(self, method):
        return sum(command == method for command, _ in self.requests[:])


class _Request(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def log_message(self, *_):
        pass

    def respond(self, status, body=b"", headers=None):
        self.send_response(status)
        for name, value in (headers or {}).items():
            self.send_header(name, value)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)
        return True

    def send_and_close(self, data):
        self.wfile.write(data)
        self.close_connection = True
        return True

    def do_GET(self):
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        path, _, query = self.path.partition("?")
        self.key = unquote(path[1:].partition("/")[2])
        if not self.key:
            self._handle_bucket(dict(parse_qsl(query, keep_blank_values=True)))
            return
        self.server.requests.append((self.command, self.key))
        if not self.server.intercept(self):
            self._handle_object(self.server.objects)

    do_PUT = do_HEAD = do_DELETE = do_POST = do_GET

    def _handle_bucket(self, query):
        bucket = self.path.partition("?")[0]
        if self.command == "DELETE" and not query:
            self.server.deleted_buckets.add(bucket)
        if self.command == "HEAD" and bucket in self.server.deleted_buckets:
            self.respond(404)
            return
        if query.keys() & {"versions", "versioning"}:
            self.respond(self.server.versioning_status)
            return
        for key in re.findall("<Key>(.*?)</Key>", self.body.decode()):
            self.server.objects.pop(key, None)
        keys = sorted(self.server.objects) if "list-type" in query else []
        entries = "".join(
            f"<Contents><Key>{key}</Key></Contents>"
            for key in keys
            if self.server.ignores_prefixes or key.startswith(query.get("prefix", ""))
        )
        self.respond(200, f"<R><IsTruncated>false</IsTruncated>{entries}</R>".encode())

    def _handle_object(self, objects):
        if self.command == "PUT":
            objects[self.key] = self.body
            self.respond(200)
        elif self.command == "DELETE":
            objects.pop(self.key, None)
            self.respond(204)
        elif (body := objects.get(self.key)) is None:
            self.respond(404, b"<Error><Code>NoSuchKey</Code></Error>")
        elif "range" in self.headers:
            first, last = map(int, re.findall(r"\d+", self.headers["range"]))
            self.respond(206 if first < len(body) else 416, body[first : last + 1])
        else:
            self.respond(200, body)


@contextmanager
def memory_store(host="127.0.0.1", tls=None):
    with MemoryStore(host, tls) as store:
        thread = threading.Thread(target=store.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield store
        finally:
            store.closing.set()
            store.shutdown()
            thread.join()
