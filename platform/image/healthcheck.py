"""The container's health check. Exits with 0 if the server is live, and with 1 otherwise.

The script runs every few seconds, so it imports only a small part of the standard library. As in
the server, the listen address comes from the environment or else from /etc/rucket/rucket.toml.
A server that was started with a MinIO-style command line writes its URL to RUCKET_ENDPOINT_FILE,
which takes precedence.
"""

from __future__ import annotations

import os
import socket
import sys
import tomllib
from pathlib import Path

_SETTINGS = Path("/etc/rucket/rucket.toml")
_DEFAULT_BIND = "127.0.0.1:9000"
_TIMEOUT_S = 4.0
_REQUEST = b"GET /minio/health/live HTTP/1.0\r\nHost: localhost\r\n\r\n"
# A server that binds a wildcard address is reachable on loopback.
_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}


def _setting(server: dict[str, object], key: str) -> str | None:
    value = os.environ.get(f"RUCKET__SERVER__{key.upper()}") or server.get(key)
    return None if value is None else str(value).rstrip("\r\n")


def main() -> int:
    """Probe the server once and return the exit code."""
    try:
        server = tomllib.loads(_SETTINGS.read_text("utf-8-sig")).get("server", {})
    except OSError, ValueError:
        server = {}
    bind, uses_tls = _setting(server, "bind"), _setting(server, "tls_cert") is not None
    endpoint_file = Path(os.environ.get("RUCKET_ENDPOINT_FILE", ""))
    if endpoint_file.is_file():
        scheme, _, bind = endpoint_file.read_text(encoding="utf-8").partition("://")
        uses_tls = scheme == "https"
    host, _, port = (bind or _DEFAULT_BIND).rpartition(":")
    host = host.strip("[]")
    try:
        with socket.create_connection((_LOOPBACK.get(host, host), int(port)), _TIMEOUT_S) as plain:
            connection = plain
            if uses_tls:
                connection = _wrap_tls(plain)
            connection.sendall(_REQUEST)
            status_line = connection.recv(64).split(b"\r\n", 1)[0]
    except (OSError, ValueError) as error:
        print(f"{host}:{port}: {error}")  # noqa: T201 -- the engine records this output
        return 1
    print(status_line.decode("latin-1"))  # noqa: T201
    return 0 if status_line.split(b" ")[1:2] == [b"200"] else 1


def _wrap_tls(plain: socket.socket) -> socket.socket:
    import ssl  # noqa: PLC0415 -- slow to import and rarely needed

    # Skip certificate verification, because this connection never leaves the container.
    return ssl._create_unverified_context().wrap_socket(plain)  # noqa: SLF001


if __name__ == "__main__":
    sys.exit(main())
