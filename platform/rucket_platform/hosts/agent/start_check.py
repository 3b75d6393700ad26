"""Runs `rucket serve --check` with new settings before the running server is replaced."""

from __future__ import annotations

import subprocess
from typing import TYPE_CHECKING

from rucket_platform.hosts.agent import containers, layout, server, system
from rucket_platform.hosts.agent.messages import ApplyRequest, Refused

if TYPE_CHECKING:
    import pwd
    from pathlib import Path


def require_startable(request: ApplyRequest, config: Path, account: pwd.struct_passwd) -> None:
    """Raise an error if the requested release cannot start with the new configuration file."""
    release = request["release"]
    program = layout.PROGRAMS / release / "bin" / "rucket"
    if not program.exists():
        raise Refused(f"release {release} is not installed on the host. Run `up` again.")
    # The check recognizes a running server by its data directory. With a new data directory, it
    # would report the server's own ports as taken.
    old_data_dir = server.read_settings().get("storage", {}).get("data_dir")
    must_stop = old_data_dir not in (None, request["directories"][0]["path"]) and server.is_active()
    if must_stop:
        system.run("systemctl", "stop", layout.SERVICE)
    command = [str(program), "serve", "--check", "-c", str(config)]
    if layout.ENGINE is None:
        result = _run_as_user(command, request, account)
    else:
        result = _run_in_container(command, request)
    if result.returncode != 0:
        config.unlink()
        if must_stop:
            system.run("systemctl", "start", layout.SERVICE, may_fail=True)
        output = result.stderr.strip() or result.stdout.strip()
        raise Refused(
            f"release {release} failed `rucket serve --check`, so nothing was changed: {output}"
        )


def _run_as_user(
    command: list[str], request: ApplyRequest, account: pwd.struct_passwd
) -> subprocess.CompletedProcess[str]:
    capabilities = ["+net_bind_service"] if request["has_low_ports"] else []
    if any(directory["is_bind_mounted"] for directory in request["directories"]):
        # The unit's bind mount bypasses the permissions of a home directory. This does the same.
        capabilities.append("+dac_read_search")
    if not capabilities:
        return _run(command, {}, account)
    granted = ",".join(capabilities)
    setpriv = [
        *("setpriv", f"--reuid={account.pw_uid}", f"--regid={account.pw_gid}", "--clear-groups"),
        *(f"--inh-caps={granted}", f"--ambient-caps={granted}"),
    ]
    return _run([*setpriv, *command], {})


def _run_in_container(
    command: list[str], request: ApplyRequest
) -> subprocess.CompletedProcess[str]:
    volumes = layout.SETTINGS / "next-volumes"
    containers.write_volumes(volumes, (one["path"] for one in request["directories"]))
    environment = {
        "RUCKET_ENGINE_OPTIONS": containers.engine_options(),
        containers.VOLUMES_VARIABLE: str(volumes),
        containers.LOW_PORTS_VARIABLE: "1" if request["has_low_ports"] else "",
    }
    try:
        return _run(command, environment)
    finally:
        volumes.unlink()


def _run(
    command: list[str], environment: dict[str, str], account: pwd.struct_passwd | None = None
) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command,
        cwd="/",
        env={"PATH": layout.SEARCH_PATH, **environment},
        user=None if account is None else account.pw_uid,
        group=None if account is None else account.pw_gid,
        extra_groups=None if account is None else [],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
