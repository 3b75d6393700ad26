"""The life cycle of the host's node."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import time
from pathlib import Path

from rucket_platform.hosts.agent import (
    certificates,
    containers,
    directories,
    layout,
    mounts,
    releases,
    server,
    start_check,
    system,
)
from rucket_platform.hosts.agent.messages import (
    ApplyRequest,
    Empty,
    HideRequest,
    NodeSettings,
    NodeState,
    ObserveRequest,
    OwnerRequest,
    Refused,
    RemoveRequest,
)
from rucket_platform.hosts.agent.ownership import current_owner, require_owner
from rucket_platform.substrates import data_directories

_READY_WAIT_S = 10.0


def apply(request: ApplyRequest) -> NodeState:
    """Restart the node with the requested settings and release, and wait until it is ready."""
    require_owner(request["owner"])
    requested = request["directories"]
    paths = [directory["path"] for directory in requested]
    disks = mounts.check_mounts(requested)
    if disks.problems:
        raise Refused("; ".join(disks.problems))
    account = system.account()
    system.create_directory(layout.PROGRAMS, 0o755)
    system.create_directory(layout.SETTINGS, 0o750, account)
    for directory in requested:
        if directory["path"] not in disks.unavailable:
            directories.prepare(directory, account)
    if (layout.PROGRAMS / request["release"]).is_dir():
        containers.write_launcher(layout.PROGRAMS / request["release"])  # it may be outdated
    staged_config = layout.SETTINGS / "next.toml"
    system.write(staged_config, request["config"], 0o600, account)
    start_check.require_startable(request, staged_config, account)

    releases.mark_unapplied()
    system.write(layout.SETTINGS / "node.json", json.dumps(request["owner"]) + "\n", 0o644)
    mounts.record(requested, disks)
    if layout.ENGINE is not None:
        containers.write_volumes(layout.SETTINGS / "volumes", paths)
        containers.write_volumes(layout.SETTINGS / "data_dir", paths[:1])  # for older launchers
    staged_config.replace(layout.SETTINGS / "rucket.toml")
    system.write(layout.UNIT, request["unit"], 0o644)
    releases.activate(request["release"])
    _unhide()
    system.run("systemctl", "daemon-reload")
    system.run("systemctl", "enable", "--quiet", layout.SERVICE)
    server.restart(request["health"], request["timeout_s"])

    if not request["has_tls"]:
        shutil.rmtree(layout.SETTINGS / "tls", ignore_errors=True)
    system.write(layout.SETTINGS / "applied", request["digest"], 0o644)
    releases.remove_old()
    return observe({"health": request["health"], "data_dir": paths[0]})


def observe(request: ObserveRequest) -> NodeState:
    """Report the state of the node. Changes nothing."""
    service = server.service_properties()
    pid = int(service["MainPID"]) or None
    deadline_s = time.monotonic() + _READY_WAIT_S
    is_ready = False
    while pid and not (is_ready := server.is_ready(request["health"])):
        if time.monotonic() > deadline_s:
            break
        time.sleep(system.POLL_INTERVAL_S)
    paths = _outermost(request["data_dir"], *request.get("devices", ()))
    return {
        "engine": layout.ENGINE,
        "pid": pid,
        "is_ready": is_ready,
        "is_enabled": service["UnitFileState"] == "enabled",
        "has_scripts": (layout.SETTINGS / layout.MOUNT_CHECK_NAME).exists()
        and os.path.lexists(layout.COMMAND),
        "config_digest": system.digest(layout.SETTINGS / "rucket.toml"),
        "unit_digest": system.digest(layout.UNIT),
        "tls_digests": [
            system.digest(layout.SETTINGS / "tls" / name) for name in certificates.FILE_NAMES
        ],
        "release": releases.current(),
        "applied": system.read(layout.SETTINGS / "applied"),
        "owner": current_owner(),
        "has_data": data_directories.has_content(Path(request["data_dir"])),
        "used_bytes": sum(map(directories.used_bytes, paths)) if request.get("with_size") else 0,
    }


def settings(request: OwnerRequest) -> NodeSettings:
    """Report the server's current settings and whether it is ready."""
    if current_owner() != request["owner"]:
        return {"settings": {}, "is_ready": False, "sealing_key": None}
    found = server.read_settings()
    address = found.get("server", {}).get("bind")
    sealing_key = Path(found.get("storage", {}).get("data_dir", "/")) / "keys" / "sealing.key"
    return {
        "settings": found,
        "is_ready": bool(address) and server.is_ready(server.local_url(server.READY_PATH)),
        "sealing_key": sealing_key.read_bytes().hex() if sealing_key.is_file() else None,
    }


def hide(request: HideRequest) -> Empty:
    """Restart the server on loopback, where clients cannot reach it, until the next `apply`."""
    require_owner(request["owner"])
    if layout.LOOPBACK_DROP_IN.exists():
        return {}
    drop_in = f"[Service]\nEnvironment=RUCKET__SERVER__BIND={server.loopback_bind()}\n"
    layout.LOOPBACK_DROP_IN.parent.mkdir(parents=True, exist_ok=True)
    releases.mark_unapplied()
    system.write(layout.LOOPBACK_DROP_IN, drop_in, 0o644)
    system.run("systemctl", "daemon-reload")
    server.restart(server.local_url(server.READY_PATH), request["timeout_s"])
    return {}


def remove(request: RemoveRequest) -> Empty:
    """Stop the node. Its data, settings and releases stay unless `delete_data` is set."""
    # The service may have outlived its settings. Only a deployment's unit runs the mount check.
    is_deployed = layout.MOUNT_CHECK_NAME in (system.read(layout.UNIT) or "")
    if current_owner() is None and not is_deployed:
        return {}
    require_owner(request["owner"])
    system.run("systemctl", "disable", "--quiet", "--now", layout.SERVICE, may_fail=True)
    layout.UNIT.unlink(missing_ok=True)
    _unhide()
    system.run("systemctl", "daemon-reload")
    releases.mark_unapplied()
    if not request["delete_data"]:
        return {}
    directories.delete([Path(path) for path in (request["data_dir"], *request.get("devices", ()))])
    releases.remove_all()
    shutil.rmtree(layout.SETTINGS / "tls", ignore_errors=True)
    # node.json is deleted last, so that an interrupted removal can be repeated.
    written = ("rucket.toml", "volumes", "data_dir", mounts.RECORD_NAME, layout.MOUNT_CHECK_NAME)
    staged = ("next.toml", "next-volumes")  # An interrupted `apply` leaves these behind.
    for name in (*written, *staged, "node.json"):
        (layout.SETTINGS / name).unlink(missing_ok=True)
    with contextlib.suppress(OSError):
        layout.SETTINGS.rmdir()
    return {}


def _outermost(*names: str) -> list[Path]:
    paths = list(dict.fromkeys(map(Path, names)))
    return [path for path in paths if not any(other in path.parents for other in paths)]


def _unhide() -> None:
    layout.LOOPBACK_DROP_IN.unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # the operator may have added other drop-ins
        layout.LOOPBACK_DROP_IN.parent.rmdir()
