"""A region that says of replication what a test wants, one answer after the other."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

from tests.support.toml_text import to_toml


def other(**changes: Any) -> dict[str, Any]:
    """Another region, as one that sends it what is new sees it."""
    return {
        "name": "us-east-1",
        "state": "following",
        "reason": "",
        "lag_s": 0,
        "waiting_records": 0,
        "waiting_bytes": 0,
        "sent_objects": 100,
        "clock_ahead_ms": 3,
        **changes,
    }


def status(*others: dict[str, Any], is_joined: bool = True) -> dict[str, Any]:
    """What `GET /_geo/status` answers."""
    return {
        "region": "eu-central-1",
        "is_joined": is_joined,
        "conflict_count": 2,
        "regions": list(others),
    }


def compared(geo_status: dict[str, Any], result: str | None) -> dict[str, Any]:
    """Return a response of `GET /_geo/verify` with the same result for every peer."""
    return {"regions": [{"name": peer["name"], "result": result} for peer in geo_status["regions"]]}


@contextmanager
def answering(
    *answers: dict[str, Any], buckets: tuple[str, ...] = (), comparison: str | None = "equal"
) -> Iterator[str]:
    """The endpoint of a region that gives `answers` in turn, the last one again and again.

    It had `buckets` before it knew of others. `comparison` is the result of comparing it with each
    peer, or None for a release that cannot compare regions.
    """
    left = list(answers)

    class Region(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if self.path == "/_geo/verify?token=1":
                self.send_response(200)
                self.end_headers()
                self.wfile.write(json.dumps(compared(left[-1], comparison)).encode())
                return
            is_known = self.path == "/_geo/status"
            self.send_response(200 if is_known or "health" in self.path else 404)
            self.end_headers()
            if is_known:
                answer = left.pop(0) if len(left) > 1 else left[0]
                self.wfile.write(json.dumps(answer).encode())

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            is_known = self.path == "/_geo/join" or (comparison and self.path == "/_geo/verify")
            self.send_response(200 if is_known else 404)
            self.end_headers()
            self.wfile.write(json.dumps({"buckets": buckets, "users": [], "token": "1"}).encode())

        def log_message(self, *_: object) -> None:
            return

    with ThreadingHTTPServer(("127.0.0.1", 0), Region) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def write_settings(region: Path, endpoint: str, **more: Any) -> None:
    """Leave a node's settings where its deployment would."""
    (region / "eu-1").mkdir(parents=True)
    settings = {
        "server": {"bind": endpoint.removeprefix("http://"), "region": "eu-central-1"},
        "auth": {"access_key": "root", "secret_key": "hush"},
        "storage": {"data_dir": str(region / "eu-1" / "data")},
        "metrics": {"port": 9001},
        **more,
    }
    (region / "eu-1" / "rucket.toml").write_text(to_toml(settings))
