"""A process that keeps the server's promises to whoever starts it, and no others.

It obeys `serve -c FILE`, answers the health page, and misbehaves on request: a section
`[stand_in]` of its settings may say `fail = true`, `silent = true` or `stubborn = true`.

With a section `[cluster]` it is a member: ready while a majority goes by the same peers and secret.
Into the file that `[stand_in] journal` names it writes when it starts, is ready and is stopped.
"""

import json
import os
import signal
import ssl
import sys
import tomllib
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any, ClassVar


class Health(BaseHTTPRequestHandler):
    settings: ClassVar[dict[str, Any]] = {}
    told: ClassVar[set[str]] = set()

    def do_GET(self) -> None:
        if self.path.startswith("/_cluster/ok-to-stop"):
            self.send_response(200)
            self.end_headers()
            verdict = {"is_safe": self._has_majority(spare_count=1), "reasons": ["No majority."]}
            self.wfile.write(json.dumps(verdict).encode())
            return
        is_ready = not self.settings.get("stand_in", {}).get("silent") and self._has_majority()
        if is_ready:
            note(self.settings, "ready")
        self.send_response(200 if is_ready else 503)
        self.end_headers()

    def _has_majority(self, spare_count: int = 0) -> bool:
        cluster = self.settings.get("cluster")
        if cluster is None:
            return True
        addresses = [peer.partition("=")[2] for peer in cluster["peers"]]
        same = [address for address in addresses if _send_request(address) == _known(cluster)]
        return len(same) - spare_count > len(addresses) // 2

    def log_message(self, *_: object) -> None:
        return


class Member(Health):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(_known(self.settings["cluster"]))


def note(settings: dict[str, Any], what: str) -> None:
    """Once each, in one write, so that the lines of several processes stay whole."""
    journal = settings.get("stand_in", {}).get("journal")
    if journal and what not in Health.told:
        Health.told.add(what)
        with Path(journal).open("a") as file:
            name = settings.get("cluster", {}).get("node_id") or settings["server"]["region"]
            file.write(f"{name} {what}\n")


def _known(cluster: dict[str, Any]) -> bytes:
    return repr((cluster["peers"], cluster["secret"])).encode()


def _send_request(address: str) -> bytes:
    try:
        with urllib.request.urlopen(f"http://{address}", timeout=1) as answer:
            return bytes(answer.read())
    except OSError:
        return b""


def _listen(address: str, handler: type[Health]) -> ThreadingHTTPServer:
    host, _, port = address.rpartition(":")
    return ThreadingHTTPServer((host, int(port)), handler)


def main() -> None:
    settings = tomllib.loads(Path(sys.argv[sys.argv.index("-c") + 1]).read_text())
    Health.settings = settings
    wishes = settings.get("stand_in", {})
    if "--check" in sys.argv:
        sys.exit("stand_in.invalid: unknown key" if wishes.get("invalid") else 0)
    sys.stdout.write("starting\n")
    sys.stdout.flush()
    if wishes.get("fail"):
        sys.stderr.write("stand_in.fail: must be false\n")
        sys.exit(2)

    def stop(*_: object) -> None:
        note(settings, "stopped")
        os._exit(0)

    signal.signal(signal.SIGTERM, signal.SIG_IGN if wishes.get("stubborn") else stop)
    note(settings, "started")
    if cluster := settings.get("cluster"):
        peers = dict(peer.split("=") for peer in cluster["peers"])
        member = _listen(peers[cluster["node_id"]], Member)
        Thread(target=member.serve_forever, daemon=True).start()
    server = _listen(settings["server"]["bind"], Health)
    if "tls_cert" in settings["server"]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(settings["server"]["tls_cert"], settings["server"]["tls_key"])
        server.socket = context.wrap_socket(server.socket, server_side=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
