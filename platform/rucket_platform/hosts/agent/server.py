"""Access to the local server's systemd service, settings and HTTP port."""

from __future__ import annotations

import ssl
import time
import tomllib
import urllib.error
import urllib.request
from typing import Any

from rucket_platform.hosts.agent import layout, system
from rucket_platform.hosts.agent.messages import (
    MetricsRequest,
    MetricsResponse,
    ProxyRequest,
    ProxyResponse,
    Refused,
)
from rucket_platform.hosts.agent.ownership import require_owner

READY_PATH = "/minio/health/ready?scope=node"
"""A node must count as started while its region is catching up."""
HEALTH_TIMEOUT_S = 2.0
_REQUEST_TIMEOUT_S = 30.0
_LOG_LINES = 20


def proxy_request(request: ProxyRequest) -> ProxyResponse:
    """Forward a request to the local server at its current listen address."""
    require_owner(request["owner"])
    forwarded = urllib.request.Request(
        local_url(request["path"]),
        data=request["body"].encode() or None,
        headers=request["headers"],
        method=request["method"],
    )
    timeout_s = request.get("timeout_s", _REQUEST_TIMEOUT_S)
    try:
        with _opener().open(forwarded, timeout=timeout_s) as response:
            return {"status": response.status, "body": response.read().decode("utf-8", "replace")}
    except urllib.error.HTTPError as error:
        with error:
            return {"status": error.code, "body": error.read().decode("utf-8", "replace")}


def read_metrics(request: MetricsRequest) -> MetricsResponse:
    """Fetch the metrics of the server or of the canary."""
    try:
        with _opener().open(request["url"], timeout=request["timeout_s"]) as response:
            return {"text": response.read().decode("utf-8", "replace")}
    except OSError as error:
        raise Refused(f"cannot read {request['url']}: {error}") from error


def read_settings() -> dict[str, Any]:
    """Parse `rucket.toml`. Return empty settings if the file is missing or invalid."""
    try:
        return tomllib.loads(system.read(layout.SETTINGS / "rucket.toml") or "")
    except tomllib.TOMLDecodeError:
        return {}


def health_url(bind: str, *, has_tls: bool = False) -> str:
    """Return the local URL of the readiness check for a server that listens on `bind`."""
    host, _, port = bind.rpartition(":")
    local = {"0.0.0.0": "127.0.0.1", "[::]": "[::1]"}.get(host, host)
    return f"{'https' if has_tls else 'http'}://{local}:{port}{READY_PATH}"


def loopback_bind() -> str:
    """Return the loopback address that the server uses while it is hidden from clients."""
    return f"127.0.0.1:{_server_section()['bind'].rpartition(':')[2]}"


def local_url(path: str) -> str:
    """Return the local URL of `path` on the running server."""
    section = _server_section()
    bind = loopback_bind() if layout.LOOPBACK_DROP_IN.exists() else section["bind"]
    return health_url(bind, has_tls="tls_cert" in section).removesuffix(READY_PATH) + path


def is_ready(url: str) -> bool:
    """Whether the readiness check at the given URL succeeds."""
    try:
        with _opener().open(url, timeout=HEALTH_TIMEOUT_S):
            return True
    except urllib.error.HTTPError as error:
        error.close()
        return False
    except OSError, ValueError:
        return False


def service_properties() -> dict[str, str]:
    """Return what systemd reports about the service."""
    defaults = {"ActiveState": "unknown", "MainPID": "0", "UnitFileState": "", "ExecMainStatus": ""}
    names = ",".join(defaults)
    output = system.run("systemctl", "show", layout.SERVICE, "--property", names, may_fail=True)
    return defaults | dict(line.partition("=")[::2] for line in output.splitlines())


def is_active() -> bool:
    """Whether the service is running or starting."""
    return service_properties()["ActiveState"] in ("active", "activating", "reloading")


def restart(url: str, timeout_s: float) -> None:
    """Restart the service and wait until the server is ready.

    Raises:
        Refused: The server did not become ready. The message includes the end of the log.
    """
    started_s = time.time()
    system.run("systemctl", "reset-failed", layout.SERVICE, may_fail=True)
    # The log explains a failed start better than systemctl does.
    try:
        system.run("systemctl", "restart", layout.SERVICE)
    except Refused as error:
        raise _start_error(str(error), started_s) from error
    deadline_s = time.monotonic() + timeout_s
    while not is_ready(url):
        service = service_properties()
        if service["ActiveState"] == "failed":
            raise _start_error(
                f"the process exited with code {service['ExecMainStatus']}", started_s
            )
        if time.monotonic() > deadline_s:
            raise _start_error(f"not ready within {timeout_s:g} s", started_s)
        time.sleep(system.POLL_INTERVAL_S)


def _start_error(reason: str, started_s: float) -> Refused:
    log = system.run(
        *("journalctl", "--unit", layout.SERVICE, "--lines", str(_LOG_LINES)),
        *("--output", "cat", "--since", f"@{int(started_s)}"),
        may_fail=True,
    )
    lines = "\n".join(f"    {line}" for line in log.splitlines()) or "    (it wrote nothing)"
    return Refused(f"the node did not start: {reason}\n  last log lines:\n{lines}")


def _server_section() -> dict[str, Any]:
    section = read_settings().get("server", {})
    if "bind" not in section:
        raise Refused(f"{layout.SETTINGS / 'rucket.toml'} is missing or does not set `server.bind`")
    return dict(section)


def _opener() -> urllib.request.OpenerDirector:
    # The connection is local, so it needs no proxy. The certificate has only the public names.
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
    )
