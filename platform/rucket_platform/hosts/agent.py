"""What is done on a host itself. `connection.py` sends this file there by standard input.

So it needs nothing but Python's standard library, and leaves nothing behind but this:

```
/opt/rucket/<release>/       bin/rucket · app/ · site/: releases lie side by side
/opt/rucket/current          leads to the one that runs
/opt/rucket/proven, before   lead to the last two that were ready, whatever was tried since
/etc/rucket/                 0750
├── rucket.toml              0600, the server's
├── node.json                whose node this is
├── data_dir                 where its data lies, for containers
├── tls/                     certificate.pem · key.pem: what it shows to clients, if it speaks TLS
└── applied                  digest of what the running server was started with
/etc/systemd/system/rucket.service
/etc/systemd/system/rucket.service.d/hidden.conf    while its region leaves the others
/var/lib/rucket              data, unless a device lies elsewhere

/etc/rucket-monitoring/      stack, whose it is · prometheus/ · grafana/: what they go by
/etc/rucket-front/           the same of the endpoint of all regions
/etc/systemd/system/rucket-prometheus.service, rucket-grafana.service, rucket-front.service
```

Where the host has no Python that fits, this runs in a container that brings one, and goes by the
host's files all the same (`_enter_host`). So does the server, apart from them (`_PYTHON`).

The request is one line of JSON behind the program, the answer one line of JSON. Secrets travel so
alone: no argument or variable has any.
"""

from __future__ import annotations

import compileall
import contextlib
import errno
import fcntl
import hashlib
import importlib
import json
import os
import platform
import pwd
import re
import shlex
import shutil
import socket
import ssl
import subprocess
import sys
import tarfile
import tempfile
import time
import tomllib
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

PROGRAMS = Path("/opt/rucket")
SETTINGS = Path("/etc/rucket")
UNITS = Path("/etc/systemd/system")
UNIT = UNITS / "rucket.service"
MONITORING = Path("/etc/rucket-monitoring")
FRONT = Path("/etc/rucket-front")
SERVICE = "rucket"
USER = "rucket"
PYTHON_IMAGE = "localhost/rucket-python"

HIDDEN = UNITS / "rucket.service.d" / "hidden.conf"
_LOCK = Path("/run/lock/rucket-deployment.lock")
_HEALTH_TIMEOUT_S = 2.0
_READY = "/minio/health/ready"
_OBSERVE_PATIENCE_S = 10.0
_PAUSE_S = 0.25
_LOG_LINES = 20
_LOWEST_FREE_PORT = 1024
_RELEASES_KEPT = 3
_LINKS = ("current", "proven", "before")
_CONNECT_TIMEOUT_S = 3.0
_LISTEN_TIMEOUT_S = 60.0
_REQUEST_TIMEOUT_S = 30.0
_STATES = Path("/var/lib")
_MONITORING_UNIT = """\
# Written by the deployment; the next `up` overwrites this.
[Unit]
Description={title} of the Rucket stack {stack}
Wants=network-online.target
After=network-online.target

[Service]
ExecStart={command}
{identity}Restart=on-failure
RestartSec=5
{rights}
[Install]
WantedBy=multi-user.target
"""
_OWN_USER = "DynamicUser=yes\nStateDirectory=rucket-{name}\n"
_LOW_PORTS = "AmbientCapabilities=CAP_NET_BIND_SERVICE\n"
# The engine gives them to root alone, who has no other right there.
_LOW_PORTS_IN_CONTAINER = " --user=0 --cap-add=NET_BIND_SERVICE"
_FAULT = "rucket-fault"
_BALLAST = ".rucket-fault"
_ENGINE = os.environ.get("RUCKET_ENGINE")  # podman or docker, where that has brought this Python
_SEARCH_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_PYTHON = """\
#!/bin/sh
# Python for the programs of this release: in a container, which sees their files and no others.
# It goes by RUCKET_ENGINE_OPTIONS as well, such as --volume=/backup:/backup
[ "$(id -u)" = 0 ] || {{ echo "$1: {engine} runs this, which takes root: sudo $1" >&2; exit 1; }}
set -- $RUCKET_ENGINE_OPTIONS --entrypoint=python3 {image} -IB "$@"
for name in $(env | grep -o '^RUCKET__[A-Z0-9_]*'); do set -- --env="$name" "$@"; done
data_dir=$(cat {settings}/data_dir 2>/dev/null) && set -- --volume="$data_dir:$data_dir" "$@"
exec {engine} run --rm --interactive --pull=never --log-driver=none --network=host --userns=host \\
    --read-only --tmpfs=/tmp --cap-drop=ALL --security-opt=no-new-privileges \\
    --security-opt=label=disable --workdir=/ \\
    --user="$(id -u {user}):$(id -g {user})" \\
    --volume={programs}:{programs}:ro --volume={settings}:{settings}:ro "$@"
"""
_SMALLEST_PIECE_BYTES = 4096
_PORTS_OF_A_RULE = 15  # more iptables doesn't take


class Refused(Exception):
    """The host can't do it; the text says why."""


def facts(request: dict[str, Any]) -> dict[str, Any]:
    """Tell what the host is and has. Changes nothing.

    Args:
        request: `ports` that its node will listen at, and `data_dir`.
    """
    release = platform.freedesktop_os_release() if Path("/etc/os-release").exists() else {}
    running = _service()["ActiveState"] in ("active", "activating", "reloading")
    return {
        "system": release.get("PRETTY_NAME", platform.system()),
        "has_systemd": Path("/run/systemd/system").is_dir(),
        "python": list(sys.version_info[:2]),
        "machine": platform.machine(),
        "libc": " ".join(platform.libc_ver()),
        "is_root": os.geteuid() == 0,
        "clock_s": time.time(),
        "boot_id": _boot_id(),
        "free_bytes": {
            str(path): _free_bytes(path) for path in (PROGRAMS, Path(request["data_dir"]))
        },
        "releases": sorted(path.name for path in _releases() if _runs_here(path)),
        "release": _proven_release(),
        "owner": _owner(),
        "taken_ports": [] if running else [port for port in request["ports"] if _is_taken(port)],
    }


def install(request: dict[str, Any], content: BinaryIO) -> dict[str, Any]:
    """Lay a release beside the others; it appears whole or not at all.

    Args:
        request: `release`, its name.
        content: A compressed archive of the folder.
    """
    place = PROGRAMS / request["release"]
    if place.exists() and _runs_here(place):
        return {}
    PROGRAMS.mkdir(mode=0o755, parents=True, exist_ok=True)
    for leftover in PROGRAMS.glob(".new-*"):
        shutil.rmtree(leftover)
    draft = Path(tempfile.mkdtemp(prefix=".new-", dir=PROGRAMS))
    with tarfile.open(fileobj=content, mode="r|gz") as archive:
        # Python 3.11.4 and newer go by it; older ones have none.
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(draft)
    python = f"{sys.executable} -IB" if _ENGINE is None else str(place / "python")
    for program in (draft / "bin").iterdir():
        program.write_text(f"#!{python}\n{program.read_text()}")
        program.chmod(0o755)
    in_container = _python_in_container()
    if in_container is not None:
        (draft / "python").write_text(in_container)
        (draft / "python").chmod(0o755)
    draft.chmod(0o755)
    if request["compile"]:
        compileall.compile_dir(draft, quiet=1)
    os.utime(draft)
    _run("sync", "--file-system", str(draft))
    if place.exists():
        place.rename(PROGRAMS / f".new-{place.name}")  # the next one takes it away
    draft.rename(place)
    return {}


def apply(request: dict[str, Any]) -> dict[str, Any]:
    """Have the node run with these settings, from this release; return once it is ready.

    Args:
        request: `config` and `unit`, the texts; `digest` of all that it runs with; `release`;
            `owner`; `data_dir`; `health`, the URL that says whether it is ready; `has_tls`;
            `timeout_s`.
    """
    _require_own(request["owner"])
    data_dir, account = Path(request["data_dir"]), _account()
    SETTINGS.mkdir(mode=0o750, exist_ok=True)
    os.chown(SETTINGS, 0, account.pw_gid)
    _prepare_data(data_dir, account)
    if _ENGINE is not None:
        _write(SETTINGS / "data_dir", f"{data_dir}\n", 0o644)
    draft = SETTINGS / "next.toml"
    _write(draft, request["config"], 0o600, account)
    _require_start(request["release"], draft, account)
    _unapply()
    _write(SETTINGS / "node.json", json.dumps(request["owner"]) + "\n", 0o644)
    draft.replace(SETTINGS / "rucket.toml")
    _write(UNIT, request["unit"], 0o644)
    _lead("current", request["release"])
    _unhide()
    _run("systemctl", "daemon-reload")
    _run("systemctl", "enable", "--quiet", SERVICE)
    started_s = time.time()
    _run("systemctl", "reset-failed", SERVICE, may_fail=True)
    _run("systemctl", "restart", SERVICE)
    _wait_ready(request["health"], request["timeout_s"], started_s)
    if not request["has_tls"]:
        shutil.rmtree(SETTINGS / "tls", ignore_errors=True)
    _write(SETTINGS / "applied", request["digest"], 0o644)
    _remove_old_releases()
    return observe(request)


def certify(request: dict[str, Any]) -> dict[str, Any]:
    """Lay a certificate where the server reads it again when it changes.

    A node that serves clients by TLS gets another one in its turn only, and has to be well with it:
    else it gets the one from before back. Any other node is judged by its next start.

    Args:
        request: `owner`; `certificate` and `key`, the texts; `has_turn`; `digest` of all that it
            shall run with; `timeout_s`.

    Returns:
        `needs_turn`: whether nothing was done for want of it.
    """
    _require_own(request["owner"])
    wanted = {name: request[name] for name in ("certificate", "key")}
    before = {name: _text(SETTINGS / "tls" / f"{name}.pem") for name in wanted}
    is_renewal = before != wanted and _serves_tls()
    if is_renewal and not request["has_turn"]:
        return {"needs_turn": True}
    _lay_certificate(wanted)
    if is_renewal:
        # Nodes with new settings may need each other's restart to be ready, and that judges them.
        will_restart = _text(SETTINGS / "applied") != request["digest"]
        reason = _why_unwell_with_certificate(request["timeout_s"], will_restart=will_restart)
        if reason:
            _lay_certificate({name: text for name, text in before.items() if text is not None})
            raise Refused(f"its node has the certificate from before again: {reason}")
    return {"needs_turn": False}


def observe(request: dict[str, Any]) -> dict[str, Any]:
    """Tell how the node is. Changes nothing.

    Args:
        request: `health`, and `data_dir`.
    """
    service = _service()
    pid = int(service["MainPID"]) or None
    deadline_s = time.monotonic() + _OBSERVE_PATIENCE_S
    while pid and not (ready := _is_ready(request["health"])) and time.monotonic() < deadline_s:
        time.sleep(_PAUSE_S)
    data_dir = Path(request["data_dir"])
    return {
        "engine": _ENGINE,
        "pid": pid,
        "is_ready": bool(pid and ready),
        "is_enabled": service["UnitFileState"] == "enabled",
        "config_digest": _digest(SETTINGS / "rucket.toml"),
        "unit_digest": _digest(UNIT),
        "tls_digests": [
            _digest(SETTINGS / "tls" / f"{name}.pem") for name in ("certificate", "key")
        ],
        "release": _current_release(),
        "applied": _text(SETTINGS / "applied"),
        "owner": _owner(),
        "has_data": data_dir.is_dir() and not _is_empty(data_dir),
        "used_bytes": _used_bytes(data_dir) if request.get("with_size") else 0,
    }


def settings(request: dict[str, Any]) -> dict[str, Any]:
    """Read the server's settings as they are, and whether it is ready.

    Args:
        request: `owner`: of another node there is nothing to be read.
    """
    if _owner() != request["owner"]:
        return {"settings": {}, "is_ready": False, "sealing_key": None}
    try:
        found = tomllib.loads(_text(SETTINGS / "rucket.toml") or "")
    except tomllib.TOMLDecodeError:
        found = {}
    address = found.get("server", {}).get("bind")
    sealing_key = Path(found.get("storage", {}).get("data_dir", "/")) / "keys" / "sealing.key"
    return {
        "settings": found,
        "is_ready": bool(address) and _is_ready(_own_url(_READY)),
        "sealing_key": sealing_key.read_bytes().hex() if sealing_key.is_file() else None,
    }


def carry(request: dict[str, Any]) -> dict[str, Any]:
    """Carry a request to the server of this host, wherever it listens; return its answer.

    Args:
        request: `owner`; `method`, `path`, `headers` and `body` as they were signed.
    """
    _require_own(request["owner"])
    question = urllib.request.Request(
        _own_url(request["path"]),
        data=request["body"].encode() or None,
        headers=request["headers"],
        method=request["method"],
    )
    try:
        with _opener().open(question, timeout=_REQUEST_TIMEOUT_S) as answer:
            return {"status": answer.status, "body": answer.read().decode("utf-8", "replace")}
    except urllib.error.HTTPError as error:
        return {"status": error.code, "body": error.read().decode("utf-8", "replace")}


def hide(request: dict[str, Any]) -> dict[str, Any]:
    """Have the server listen where clients don't find it, until `apply`.

    Args:
        request: `owner`; `timeout_s`, until it is ready again.
    """
    _require_own(request["owner"])
    if HIDDEN.exists():
        return {}
    port = _server_settings()["bind"].rpartition(":")[2]
    HIDDEN.parent.mkdir(parents=True, exist_ok=True)
    _unapply()  # so that the next `up` shows it to clients
    _write(HIDDEN, f"[Service]\nEnvironment=RUCKET__SERVER__BIND=127.0.0.1:{port}\n", 0o644)
    _run("systemctl", "daemon-reload")
    started_s = time.time()
    _run("systemctl", "restart", SERVICE)
    _wait_ready(_own_url(_READY), request["timeout_s"], started_s)
    return {}


def _unhide() -> None:
    HIDDEN.unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # it may have files of others
        HIDDEN.parent.rmdir()


def remove(request: dict[str, Any]) -> dict[str, Any]:
    """End the node. Unless `delete_data` is asked for, data, settings and programs stay.

    Args:
        request: `owner`, `data_dir`, `delete_data`.
    """
    owner = _owner()
    if owner is None:
        return {}
    _require_own(request["owner"])
    _run("systemctl", "disable", "--quiet", "--now", SERVICE, may_fail=True)
    UNIT.unlink(missing_ok=True)
    _unhide()
    _run("systemctl", "daemon-reload")
    _unapply()
    if request["delete_data"]:
        _delete_data(Path(request["data_dir"]))
        for release in _releases():
            shutil.rmtree(release, ignore_errors=True)
        for name in _LINKS:
            (PROGRAMS / name).unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            PROGRAMS.rmdir()
        shutil.rmtree(SETTINGS / "tls", ignore_errors=True)
        # Last: it says whose all this is, should this be cut off.
        (SETTINGS / "rucket.toml").unlink(missing_ok=True)
        (SETTINGS / "data_dir").unlink(missing_ok=True)
        (SETTINGS / "node.json").unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            SETTINGS.rmdir()
    return {}


def listen(request: dict[str, Any], content: BinaryIO) -> dict[str, Any]:
    """Listen at `ports` until the one who asked goes away, so that others can try to reach them.

    A port that the node itself listens at is left to it.
    """
    sockets = []
    for port in request["ports"]:
        with contextlib.suppress(OSError):
            sockets.append(socket.create_server(("", port), backlog=64))
    print("{}", flush=True)  # noqa: T201 -- says that others may begin
    deadline_s = time.monotonic() + _LISTEN_TIMEOUT_S
    os.set_blocking(content.fileno(), False)
    while content.read(1) != b"" and time.monotonic() < deadline_s:
        time.sleep(_PAUSE_S)
    for one in sockets:
        one.close()
    return {}


def connect(request: dict[str, Any]) -> dict[str, Any]:
    """Try to reach `addresses`, host and port each; return what went wrong, by their places."""
    failed = {}
    for place, (host, port) in enumerate(request["addresses"]):
        try:
            socket.create_connection((host, port), timeout=_CONNECT_TIMEOUT_S).close()
        except OSError as error:
            failed[str(place)] = str(error)
    return {"failed": failed}


def watch(request: dict[str, Any]) -> dict[str, Any]:
    """Have Prometheus run here and, where it is installed, Grafana, or the front; return how each
    is.

    Args:
        request: `stack`, whose they are; `place`, where what they go by lies, if not in
            `MONITORING`; `timeout_s`; `services`, the one first that has to be there: `name`;
            `programs`, the first of which that is installed runs it; `home`, without which it isn't
            installed; `arguments`; `texts`, its files; `port`; `health`, a URL; `digest` of all.
    """
    place = _place(request)
    owner = _text(place / "stack")
    if owner not in (None, request["stack"]):
        raise Refused(
            f"it has the endpoint of stack {owner} already; name another host in `endpoint`"
            if place == FRONT
            else f"it watches stack {owner} already; name another host in `monitoring`"
        )
    if _installed(request["services"][0]) is None:
        program = request["services"][0]["programs"][0][0]
        raise Refused(
            f"{program} isn't there: its release has no front, and the one that runs goes on"
            if place == FRONT
            else "Prometheus isn't installed, which `monitoring` wants there: apt install "
            "prometheus && systemctl disable --now prometheus"
        )
    place.mkdir(mode=0o755, exist_ok=True)
    _write(place / "stack", request["stack"], 0o644)
    for service in request["services"]:
        name, program = service["name"], _installed(service)
        if program is None or _watch_status(place, service) == "running":
            continue
        directory = place / name
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir()
        for path, text in service["texts"].items():
            (directory / path).parent.mkdir(parents=True, exist_ok=True)
            _write(directory / path, text, 0o644)
        for folder in (directory, *directory.rglob("*/")):
            folder.chmod(0o755)  # its user is another one, whatever the umask
        in_container = _ENGINE is not None and place == FRONT
        unit = _MONITORING_UNIT.format(
            title=name.capitalize(),
            stack=request["stack"],
            command=shlex.join([*program, *service["arguments"]]),
            identity=container_lines(str(_ENGINE), f"rucket-{name}", _LOW_PORTS_IN_CONTAINER)
            if in_container
            else _OWN_USER.format(name=name),
            rights=_LOW_PORTS if service["port"] < _LOWEST_FREE_PORT and not in_container else "",
        )
        _run("systemctl", "stop", f"rucket-{name}", may_fail=True)
        if _is_taken(service["port"]):
            raise Refused(
                f"port {service['port']} is in use there; end that, or give another"
                if place == FRONT
                else f"port {service['port']} is in use there. If that is the {name} that a "
                f"package has started: systemctl disable --now {name}"
            )
        _write(UNITS / f"rucket-{name}.service", unit, 0o644)
        _run("systemctl", "daemon-reload")
        _run("systemctl", "enable", "--quiet", f"rucket-{name}")
        _run("systemctl", "restart", f"rucket-{name}")
        deadline_s = time.monotonic() + request["timeout_s"]
        while not _is_ready(service["health"]):
            if time.monotonic() > deadline_s:
                raise Refused(f"{name} wasn't ready in time: journalctl -u rucket-{name}")
            time.sleep(_PAUSE_S)
        _write(directory / "applied", service["digest"], 0o644)
    return observe_watch(request)


def observe_watch(request: dict[str, Any]) -> dict[str, Any]:
    """Tell how each of `services` is that is installed, and the first in any case."""
    place, first = _place(request), request["services"][0]
    return {
        service["name"]: _watch_status(place, service)
        for service in request["services"]
        if service is first or _installed(service) is not None
    }


def unwatch(request: dict[str, Any]) -> dict[str, Any]:
    """End what `watch` began for `stack`: the services `names`.

    With `delete_data`, what they have recorded goes as well.
    """
    place = _place(request)
    if _text(place / "stack") != request["stack"]:
        return {}
    for name in request["names"]:
        _run("systemctl", "disable", "--quiet", "--now", f"rucket-{name}", may_fail=True)
        (UNITS / f"rucket-{name}.service").unlink(missing_ok=True)
        if request["delete_data"]:
            # Where systemd keeps what belongs to a user that is there only while the service is.
            shutil.rmtree(_STATES / "private" / f"rucket-{name}", ignore_errors=True)
            (_STATES / f"rucket-{name}").unlink(missing_ok=True)
    _run("systemctl", "daemon-reload")
    shutil.rmtree(place)
    return {}


def _place(request: dict[str, Any]) -> Path:
    return Path(request.get("place", MONITORING))


def _installed(service: dict[str, Any]) -> list[str] | None:
    """What runs a service; None where it isn't installed."""
    if service["home"] is not None and not Path(service["home"]).is_dir():
        return None
    for name, *rest in service["programs"]:
        found = shutil.which(name)
        if found is not None:
            return [found, *rest]
    return None


def _watch_status(place: Path, service: dict[str, Any]) -> str:
    if _text(place / service["name"] / "applied") != service["digest"]:
        return "dead"
    active = _run("systemctl", "is-active", f"rucket-{service['name']}", may_fail=True)
    if active.strip() != "active":
        return "dead"
    return "running" if _is_ready(service["health"]) else "not ready"


def reboot(request: dict[str, Any]) -> dict[str, Any]:
    """Reboot the host in a moment; return which of its boots this is.

    Args:
        request: `owner`, whose node it has to have.
    """
    _require_own(request["owner"])
    # A moment later: it ends the connection that the answer takes.
    _run("systemd-run", "--collect", "sh", "-c", "sleep 2; systemctl --no-block reboot")
    return {"boot_id": _boot_id()}


def harm(request: dict[str, Any]) -> dict[str, Any]:
    """Break the host on purpose, as `python -m chaos` asks for.

    What lasts ends with `mend`, or by itself: a unit of its own waits for that, since whoever asked
    may be gone by then.

    Args:
        request: `fault`; `owner`, whose node it has to have; `data_dir`; `ports`, by which the node
            and others reach each other; `lasts_s`, at most.
    """
    if _owner() != request["owner"]:
        raise Refused(f"it doesn't have {describe_owner(request['owner'])}, and was left alone")
    answer = {"boot_id": _boot_id()}
    fault, data_dir = request["fault"], Path(request["data_dir"])
    kill = ["systemctl", "kill", "--signal=SIGKILL"] if _ENGINE is None else [_ENGINE, "kill"]
    if fault == "KILL":
        _run(*kill, SERVICE)
        return answer
    if fault == "REBOOT":
        return reboot(request)
    cut, join = cut_off_commands(request["ports"]) if fault == "CUT_OFF" else ([], "")
    undo = {
        "FREEZE": f"systemctl kill --signal=SIGCONT {SERVICE}"
        if _ENGINE is None
        else f"{_ENGINE} unpause {SERVICE}",
        "CUT_OFF": join,
        "FILL": f"rm -f {shlex.quote(str(data_dir / _BALLAST))}",
    }[fault]
    _run("systemd-run", f"--unit={_FAULT}", "--collect", *undo_later(undo, request["lasts_s"]))
    try:
        if fault == "FREEZE":
            freeze = "systemctl kill --signal=SIGSTOP" if _ENGINE is None else f"{_ENGINE} pause"
            _run(*freeze.split(), SERVICE)
        elif fault == "CUT_OFF":
            for command in cut:
                _run(*command)
        else:
            _fill(data_dir / _BALLAST)
    except BaseException:
        mend(request)
        raise
    return answer


def mend(request: dict[str, Any]) -> dict[str, Any]:
    """Take back what `harm` did, and lasts; nothing is fine, too.

    Args:
        request: `data_dir`.
    """
    _run("systemctl", "stop", f"{_FAULT}.service", may_fail=True)
    # Where the host went down meanwhile, its unit is gone, and this is not.
    (Path(request["data_dir"]) / _BALLAST).unlink(missing_ok=True)
    return {"boot_id": _boot_id()}


def undo_later(undo: str, seconds: int) -> list[str]:
    """The command that waits, and then takes a fault back; ended before, it does so at once."""
    # Systemd tells these commands to end as well, and they don't listen.
    undo = f"trap '' TERM; {undo}"
    return [
        "sh",
        "-c",
        f"trap {shlex.quote(undo)} EXIT; trap 'exit 0' TERM; sleep {seconds} & wait",
    ]


def cut_off_commands(ports: list[int]) -> tuple[list[list[str]], str]:
    """What drops all that comes from or goes to `ports`, here or on another host, and the shell
    command that ends that.

    SSH goes on, and so does what the host says to itself.
    """
    if shutil.which("iptables") is not None:
        texts = [str(port) for port in sorted(set(ports))]
        parts = [
            ",".join(texts[first : first + _PORTS_OF_A_RULE])
            for first in range(0, len(texts), _PORTS_OF_A_RULE)
        ]
        rules = [
            f"{program} {{}} {where} lo -p tcp -m multiport --ports {part} -j DROP"
            for program in ("iptables", "ip6tables")
            for where in ("INPUT ! -i", "OUTPUT ! -o")
            for part in parts
        ]
        return (
            [rule.format("-I").split() for rule in rules],
            "; ".join(rule.format("-D") for rule in rules),
        )
    if shutil.which("nft") is not None:
        return [["nft", nftables_rules(ports)]], f"nft delete table inet {_FAULT}"
    raise Refused("it can't be cut off without iptables or nftables; install one of them there")


def nftables_rules(ports: list[int]) -> str:
    """The same for nftables, as a table of its own."""
    listed = ", ".join(map(str, sorted(set(ports))))
    drop = f"tcp dport {{ {listed} }} drop; tcp sport {{ {listed} }} drop;"
    return (
        f"table inet {_FAULT} {{ "
        f"chain input {{ type filter hook input priority -300; iif lo accept; {drop} }}; "
        f"chain output {{ type filter hook output priority -300; oif lo accept; {drop} }}; }}"
    )


def _fill(ballast: Path) -> None:
    """Take all the room that a disk has for the node."""
    with ballast.open("wb", buffering=0) as file:
        size_bytes, piece_bytes = 0, 1 << 30
        while piece_bytes >= _SMALLEST_PIECE_BYTES:
            try:
                os.posix_fallocate(file.fileno(), size_bytes, piece_bytes)
                size_bytes += piece_bytes
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                piece_bytes //= 2


def _boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def health_url(bind: str, *, has_tls: bool = False) -> str:
    """Where a server that listens at `bind` says whether it is ready."""
    host, _, port = bind.rpartition(":")
    local = {"0.0.0.0": "127.0.0.1", "[::]": "[::1]"}.get(host, host)
    return f"{'https' if has_tls else 'http'}://{local}:{port}{_READY}"


def _own_url(path: str) -> str:
    """Where this host reaches its own server, as that runs now."""
    server = _server_settings()
    bind, has_tls = server["bind"], "tls_cert" in server
    if HIDDEN.exists():
        bind = f"127.0.0.1:{bind.rpartition(':')[2]}"
    return health_url(bind, has_tls=has_tls).removesuffix(_READY) + path


def _server_settings() -> dict[str, Any]:
    found = tomllib.loads(_text(SETTINGS / "rucket.toml") or "")
    if "bind" not in found.get("server", {}):
        raise Refused(f"{SETTINGS / 'rucket.toml'} doesn't say where the server listens")
    return dict(found["server"])


def _account() -> pwd.struct_passwd:
    if not _user_exists():
        home = ("--home-dir", "/var/lib/rucket", "--shell", "/usr/sbin/nologin")
        _run("useradd", "--system", *home, USER)
    return pwd.getpwnam(USER)


def _require_start(release: str, config: Path, account: pwd.struct_passwd) -> None:
    """Have a release say whether it could start, before the server that runs is stopped for it."""
    program = PROGRAMS / release / "bin" / "rucket"
    if not program.exists():
        raise Refused(f"release {release} isn't there; run `up` again")
    user: dict[str, Any] = {
        "user": account.pw_uid,
        "group": account.pw_gid,
        "extra_groups": [],
    }
    done = subprocess.run(
        [program, "serve", "--check", "-c", config],
        cwd="/",
        env={"PATH": _SEARCH_PATH, "RUCKET_ENGINE_OPTIONS": _engine_options()},
        **(user if _ENGINE is None else {}),  # a container has that user by itself
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        config.unlink()
        said = done.stderr.strip() or done.stdout.strip()
        raise Refused(f"release {release} can't run with this, and nothing was changed: {said}")


def _engine_options() -> str:
    """What its unit has the engine give the server, such as files; not the name, which is taken."""
    said = _run("systemctl", "cat", SERVICE, may_fail=True)
    *_, last = re.findall(r'RUCKET_ENGINE_OPTIONS=([^"\n]*)', said) or [""]
    return " ".join(option for option in last.split() if not option.startswith("--name="))


def _prepare_data(data_dir: Path, account: pwd.struct_passwd) -> None:
    data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    if data_dir.stat().st_uid == account.pw_uid:
        return
    if not _is_empty(data_dir):
        raise Refused(f"{data_dir} holds something else; name an empty directory in `devices`")
    os.chown(data_dir, account.pw_uid, account.pw_gid)
    data_dir.chmod(0o700)


def _is_empty(directory: Path) -> bool:
    # That of a file system which is mounted there doesn't count.
    return all(path.name == "lost+found" for path in directory.iterdir())


def _used_bytes(directory: Path) -> int:
    total = 0
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            # Blocks, not lengths: preallocated segments count as what they take.
            total += path.lstat().st_blocks * 512
    return total


def _delete_data(data_dir: Path) -> None:
    if not data_dir.is_dir() or not _user_exists():
        return
    if data_dir.stat().st_uid != pwd.getpwnam(USER).pw_uid:
        raise Refused(f"won't delete {data_dir}: it doesn't belong to the user {USER}")
    for path in data_dir.iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
    # It may be where a device is mounted.
    with contextlib.suppress(OSError):
        data_dir.rmdir()


def _wait_ready(health: str, timeout_s: float, started_s: float) -> None:
    deadline_s = time.monotonic() + timeout_s
    while not _is_ready(health):
        service = _service()
        if service["ActiveState"] == "failed":
            reason = f"it ended with exit code {service['ExecMainStatus']}"
        elif time.monotonic() > deadline_s:
            reason = f"not ready within {timeout_s:g} s"
        else:
            time.sleep(_PAUSE_S)
            continue
        since = ["--since", f"@{int(started_s)}"]
        log = _run(
            "journalctl",
            "--unit",
            SERVICE,
            "--lines",
            str(_LOG_LINES),
            "--output",
            "cat",
            *since,
            may_fail=True,
        )
        lines = "\n".join(f"    {line}" for line in log.splitlines()) or "    (it wrote nothing)"
        raise Refused(f"it did not start: {reason}\n  its last log lines:\n{lines}")


def _serves_tls() -> bool:
    try:
        health = _own_url(_READY)
    except (Refused, tomllib.TOMLDecodeError):
        return False
    return health.startswith("https:") and _is_ready(health)


def _lay_certificate(texts: dict[str, str]) -> None:
    account = _account()
    directory = SETTINGS / "tls"
    for place in (SETTINGS, directory):
        place.mkdir(mode=0o750, exist_ok=True)
        os.chown(place, 0, account.pw_gid)
    for name, text in texts.items():
        if _text(directory / f"{name}.pem") != text:
            _write(directory / f"{name}.pem", text, 0o600, account)


def _why_unwell_with_certificate(timeout_s: float, *, will_restart: bool) -> str:
    """Empty once the server shows the certificate of its files, and is ready."""
    certificate, key = (SETTINGS / "tls" / f"{name}.pem" for name in ("certificate", "key"))
    try:
        # As the server does it, which would only log the reason.
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, key, password="")
    except ssl.SSLError as error:
        return f"the new one can't be used there: {error}"
    chain, health = "".join(certificate.read_text().split()), _own_url(_READY)
    deadline_s = time.monotonic() + timeout_s
    while True:
        shown = _shown_certificate(health)
        if not shown or "".join(shown.split()) not in chain:
            reason = f"it didn't show the new one within {timeout_s:g} s"
        elif not will_restart and not _is_ready(health):
            reason = f"it wasn't ready with the new one within {timeout_s:g} s"
        else:
            return ""
        if time.monotonic() > deadline_s:
            return f"{reason}; `journalctl -u rucket` there says more"
        time.sleep(_PAUSE_S)


def _shown_certificate(url: str) -> str:
    """In PEM; empty where the handshake fails."""
    parts = urllib.parse.urlsplit(url)
    try:
        address = (str(parts.hostname), parts.port or 443)
        return ssl.get_server_certificate(address, timeout=_HEALTH_TIMEOUT_S)
    except OSError:
        return ""


def _opener() -> urllib.request.OpenerDirector:
    # No proxy stands between a host and itself, and no impostor: its certificate names what clients
    # call it.
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
    )


def _is_ready(health: str) -> bool:
    try:
        with _opener().open(health, timeout=_HEALTH_TIMEOUT_S):
            return True
    except (OSError, urllib.error.URLError, ValueError):
        return False


def _service() -> dict[str, str]:
    names = ("ActiveState", "MainPID", "UnitFileState", "ExecMainStatus")
    said = _run("systemctl", "show", SERVICE, "--property", ",".join(names), may_fail=True)
    found = dict(line.partition("=")[::2] for line in said.splitlines())
    return {
        "MainPID": "0",
        **dict.fromkeys(names[:1], "unknown"),
        **dict.fromkeys(names[2:], ""),
        **found,
    }


def _owner() -> dict[str, str] | None:
    """Whose node this is; None where there is none. A server that no stack brought is nobody's."""
    text = _text(SETTINGS / "node.json")
    if text is not None:
        return dict(json.loads(text))
    return {"region": "(installed by hand)"} if (SETTINGS / "rucket.toml").exists() else None


def _require_own(owner: dict[str, str]) -> None:
    found = _owner()
    if found not in (None, owner):
        assert found is not None
        raise Refused(
            f"it has {describe_owner(found)}, whose data would be lost: name another host, or "
            f"remove that one first (rucket.service, {SETTINGS}, its data)"
        )


def describe_owner(owner: dict[str, str]) -> str:
    """Name the node that a host has."""
    if "node" not in owner:
        return "a server that was installed by hand"
    return f"node {owner['region']}/{owner['node']} of stack {owner['stack']}"


def _current_release() -> str | None:
    return _led("current")


def _proven_release() -> str | None:
    """The one that was ready here last; a later one that wasn't is current all the same."""
    if (SETTINGS / "applied").exists():
        return _current_release()
    return _led("proven") or _current_release()


def _unapply() -> None:
    """Say that the server may run otherwise than as applied from now on. The release that was
    ready so is noted, and the one before it: they are the way back.
    """
    applied, current, proven = SETTINGS / "applied", _current_release(), _led("proven")
    if applied.exists() and current is not None:
        if proven not in (None, current):
            _lead("before", str(proven))
        _lead("proven", current)
    applied.unlink(missing_ok=True)


def _releases() -> list[Path]:
    found = PROGRAMS.glob("*/bin/rucket")
    return [path.parents[1] for path in found if not path.parents[1].is_symlink()]


def _runs_here(release: Path) -> bool:
    """Whether it was laid for what runs it now: Python, or an engine, may have come since. What
    stands for Python there may be that of an earlier deployment, which does as well.
    """
    found = _text(release / "python")
    return found is None if _ENGINE is None else f"exec {_ENGINE} run " in (found or "")


def _python_in_container() -> str | None:
    """The program that stands for Python; None on a host that has it."""
    if _ENGINE is None:
        return None
    places = {"programs": PROGRAMS, "settings": SETTINGS, "user": USER}
    return _PYTHON.format(engine=_ENGINE, image=PYTHON_IMAGE, **places)


def _remove_old_releases() -> None:
    kept = {(PROGRAMS / name).resolve() for name in _LINKS}
    front = _text(UNITS / "rucket-front.service") or ""  # changes after the nodes
    newest = sorted(_releases(), key=lambda path: path.stat().st_mtime, reverse=True)
    for path in newest[_RELEASES_KEPT:]:
        if path not in kept and f"{path}/bin/" not in front:
            shutil.rmtree(path, ignore_errors=True)


def _led(name: str) -> str | None:
    """Where a link of `_LINKS` leads."""
    link = PROGRAMS / name
    return link.readlink().name if link.is_symlink() else None


def _lead(name: str, release: str) -> None:
    draft = PROGRAMS / f".{name}"
    draft.unlink(missing_ok=True)
    draft.symlink_to(release)
    draft.rename(PROGRAMS / name)


def _free_bytes(path: Path) -> int:
    while not path.exists():
        path = path.parent
    return shutil.disk_usage(path).free


def _is_taken(port: int) -> bool:
    try:
        socket.create_server(("", port)).close()
    except OSError:
        return True
    return False


def _user_exists() -> bool:
    try:
        pwd.getpwnam(USER)
    except KeyError:
        return False
    return True


def _text(path: Path) -> str | None:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None


def _digest(path: Path) -> str | None:
    text = _text(path)
    return None if text is None else hashlib.sha256(text.encode()).hexdigest()


def _write(path: Path, text: str, mode: int, account: pwd.struct_passwd | None = None) -> None:
    draft = path.with_name(path.name + ".new")
    draft.unlink(missing_ok=True)
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        os.fchmod(descriptor, mode)
        if account is not None:
            os.fchown(descriptor, account.pw_uid, account.pw_gid)
        file.write(text)
        file.flush()
        os.fsync(descriptor)
    draft.replace(path)


def _run(*command: str, may_fail: bool = False) -> str:
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    if done.returncode != 0 and not may_fail:
        raise Refused(f"`{' '.join(command)}` failed: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout


def container_lines(engine: str, name: str, options: str = "") -> str:
    """What the unit of a service needs, whose program runs in a container."""
    remove = f"-/bin/sh -c '{engine} rm --force {name} >/dev/null 2>&1'"
    return (
        f'Environment="RUCKET_ENGINE_OPTIONS=--name={name}{options}"\n'
        f"ExecStartPre={remove}\n"
        f"ExecStopPost={remove}\n"
    )


def _enter_host() -> None:
    """Go by the host's files, from the container that has brought Python."""
    import ctypes  # noqa: PLC0415 -- not every host's own Python has it

    # What is imported later on by a path of the container; the rest is found through its root.
    for name in ("encodings.idna", "zlib"):
        importlib.import_module(name)
    inside = os.open("/", os.O_PATH)
    sys.path = [f"/proc/self/fd/{inside}{path}" for path in sys.path]
    host = os.open("/proc/1/ns/mnt", os.O_RDONLY)
    if ctypes.CDLL(None, use_errno=True).setns(host, 0) != 0:
        code = ctypes.get_errno()
        raise OSError(code, f"{_ENGINE} lets nobody see the host's files: {os.strerror(code)}")
    os.environ.clear()
    os.environ["PATH"] = _SEARCH_PATH


@contextlib.contextmanager
def _locked() -> Iterator[None]:
    # Two who deploy at once, from machines that don't know of each other, follow one another.
    with _LOCK.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def main() -> None:
    """Do what the next line of standard input asks for."""
    content = sys.stdin.buffer
    if _ENGINE is not None:
        _enter_host()
    request = json.loads(content.readline())
    operations: dict[str, Callable[[], dict[str, Any]]] = {
        "facts": lambda: facts(request),
        "install": lambda: install(request, content),
        "apply": lambda: apply(request),
        "certify": lambda: certify(request),
        "observe": lambda: observe(request),
        "settings": lambda: settings(request),
        "carry": lambda: carry(request),
        "hide": lambda: hide(request),
        "remove": lambda: remove(request),
        "watch": lambda: watch(request),
        "observe_watch": lambda: observe_watch(request),
        "unwatch": lambda: unwatch(request),
        "reboot": lambda: reboot(request),
        "harm": lambda: harm(request),
        "mend": lambda: mend(request),
        "listen": lambda: listen(request, content),
        "connect": lambda: connect(request),
    }
    changing = request["operation"] not in (
        *("facts", "observe", "settings", "carry", "observe_watch"),
        *("listen", "connect"),
    )
    try:
        with _locked() if changing else contextlib.nullcontext():
            answer = operations[request["operation"]]()
    except Refused as error:
        answer = {"refused": str(error)}
    except OSError as error:
        answer = {"refused": str(error)}
    print(json.dumps(answer))  # noqa: T201 -- the answer


if __name__ == "__main__":
    main()
