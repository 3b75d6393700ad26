"""The auxiliary services of a stack: Prometheus, Grafana, the load balancer and the canary."""

from __future__ import annotations

import shutil
import time
from dataclasses import asdict
from pathlib import Path

from rucket_platform.clients import front_control
from rucket_platform.hosts.agent import containers, layout, server, standby, system
from rucket_platform.hosts.agent.messages import (
    Empty,
    ObserveServicesRequest,
    Refused,
    RemoveServicesRequest,
    RoutingRequest,
    RoutingResponse,
    Service,
    ServiceStates,
    StartServicesRequest,
)
from rucket_platform.hosts.agent.unit_syntax import quote_command

_UNIT = """\
# Written by the deployment; the next `up` overwrites this.
[Unit]
Description={title} of the Rucket stack {stack}
Wants=network-online.target
After=network-online.target

[Service]
{lines}Restart=on-failure
RestartSec=5

[Install]
WantedBy=multi-user.target
"""
_FRONT = "rucket-front"
_SHARES_PORT = "RUCKET_FRONT_SHARES_PORT=1"
_LOW_PORTS = "AmbientCapabilities=CAP_NET_BIND_SERVICE\n"
# Docker grants capabilities only to root, who has no other privilege in the container.
_LOW_PORTS_IN_CONTAINER = " --user=0 --cap-add=NET_BIND_SERVICE"


def start(request: StartServicesRequest) -> ServiceStates:
    """Start each installed service unless it is already running with the requested settings."""
    config_root = Path(request.get("place", layout.MONITORING))
    is_load_balancer = config_root == layout.LOAD_BALANCER
    owner = system.read(config_root / "stack")
    if owner not in (None, request["stack"]):
        raise Refused(
            f"the host already runs the load balancer of stack {owner}. Choose another host "
            "in `endpoint`."
            if is_load_balancer
            else f"the host already monitors stack {owner}. Choose another host in `monitoring`."
        )
    if _find_program(request["services"][0]) is None:
        missing = request["services"][0]["programs"][0][0]
        if config_root == layout.CANARY:
            raise Refused(
                f"the release has no canary ({missing} does not exist). Deploy a newer release, "
                "or remove `monitoring.canary`."
            )
        raise Refused(
            "the running load balancer was not updated, because the release has no load "
            f"balancer ({missing} does not exist)"
            if is_load_balancer
            else "`monitoring` needs Prometheus on this host. Run: apt install prometheus && "
            "systemctl disable --now prometheus"
        )
    system.create_directory(config_root, 0o755)
    system.write(config_root / "stack", request["stack"], 0o644)
    for service in request["services"]:
        program = _find_program(service)
        if program is not None and _state(config_root, service) != "running":
            _restart(config_root, service, program, request)
    return observe(request)


def observe(request: ObserveServicesRequest) -> ServiceStates:
    """Report the state of each installed service.

    The first service in the request is included even if it is not installed.
    """
    config_root, first = Path(request.get("place", layout.MONITORING)), request["services"][0]
    return {
        service["name"]: _state(config_root, service)
        for service in request["services"]
        if service is first or _find_program(service) is not None
    }


def remove(request: RemoveServicesRequest) -> Empty:
    """Stop and remove the services of a stack."""
    config_root = Path(request.get("place", layout.MONITORING))
    if not _is_owner(request["stack"], config_root, request["names"]):
        return {}
    if config_root == layout.LOAD_BALANCER:
        standby.stop()
    for name in request["names"]:
        system.run("systemctl", "disable", "--quiet", "--now", f"rucket-{name}", may_fail=True)
        (layout.UNITS / f"rucket-{name}.service").unlink(missing_ok=True)
        if request["delete_data"]:
            # systemd keeps the state of a dynamic user in `private`.
            shutil.rmtree(layout.STATES / "private" / f"rucket-{name}", ignore_errors=True)
            shutil.rmtree(layout.STATES / f"rucket-{name}", ignore_errors=True)  # skips a link
            (layout.STATES / f"rucket-{name}").unlink(missing_ok=True)
    system.run("systemctl", "daemon-reload")
    if config_root.exists():
        shutil.rmtree(config_root)
    return {}


def routing(request: RoutingRequest) -> RoutingResponse:
    """Report where the load balancer sends its clients, after passing on a request to pin it."""
    directory = layout.STATES / _FRONT
    found = front_control.read_routing(directory)
    if found is not None and "pin" in request:
        found = front_control.send_request(directory, front_control.PinRequest(**request["pin"]))
    return {"routing": None if found is None else asdict(found)}


def _is_owner(stack: str, config_root: Path, names: list[str]) -> bool:
    owner = system.read(config_root / "stack")
    if owner is not None:
        return owner == stack
    # The services may have outlived their settings. Their units also name the stack.
    units = (system.read(layout.UNITS / f"rucket-{name}.service") or "" for name in names)
    return any(f" of the Rucket stack {stack}\n" in unit for unit in units)


def _restart(
    config_root: Path, service: Service, program: list[str], request: StartServicesRequest
) -> None:
    directory, is_load_balancer = config_root / service["name"], config_root == layout.LOAD_BALANCER
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    for path, text in service["texts"].items():
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        system.write(
            directory / path, text, 0o600 if path == service.get("secret_input") else 0o644
        )
    lines = _service_lines(
        service, program, f"rucket-{service['name']}", is_load_balancer=is_load_balancer
    )
    if "secret_input" in service:
        # systemd opens the file before it drops its privileges.
        lines += f"StandardInput=file:{directory / service['secret_input']}\n"
    text = _UNIT.format(title=service["name"].capitalize(), stack=request["stack"], lines=lines)
    timeout_s = request["timeout_s"]
    if is_load_balancer:
        standby_lines = _service_lines(service, program, standby.NAME, is_load_balancer=True)
        with standby.running(service["port"], standby_lines, timeout_s) as has_standby:
            _replace_unit(service, text, timeout_s, has_standby=has_standby)
    else:
        _replace_unit(service, text, timeout_s, has_standby=False)
    system.write(directory / "applied", service["digest"], 0o644)


def _replace_unit(service: Service, text: str, timeout_s: float, *, has_standby: bool) -> None:
    name, port = service["name"], service["port"]
    unit = f"rucket-{name}"
    system.run("systemctl", "stop", unit, may_fail=True)
    if not has_standby and system.is_port_taken(port):
        raise Refused(
            f"port {port} is in use on the host. Stop the program that uses it, or choose "
            "another port"
            if name in ("front", "canary")
            else (
                f"port {port} is in use on the host. If the {name} package started a service, "
                f"run: systemctl disable --now {name}"
            )
        )
    other_listeners = standby.listener_count(port)
    system.write(layout.UNITS / f"{unit}.service", text, 0o644)
    system.run("systemctl", "daemon-reload")
    system.run("systemctl", "enable", "--quiet", unit)
    system.run("systemctl", "restart", unit)
    timeout_error = Refused(
        f"{name} was not ready in time. For the cause, run: journalctl -u {unit}"
    )
    deadline_s = time.monotonic() + timeout_s
    if has_standby and not standby.wait_for_listener(unit, port, other_listeners, timeout_s):
        raise timeout_error
    while not server.is_ready(service["health"]):
        if time.monotonic() > deadline_s:
            raise timeout_error
        time.sleep(system.POLL_INTERVAL_S)


def _service_lines(
    service: Service, program: list[str], unit: str, *, is_load_balancer: bool
) -> str:
    """Return the `[Service]` lines for running the program as an unprivileged user."""
    lines = f"ExecStart={quote_command([*program, *service['arguments']])}\n"
    front_state = layout.STATES / _FRONT  # The standby shares it.
    state_variable = f"{front_control.DIRECTORY_VARIABLE}={front_state}"
    if is_load_balancer and layout.ENGINE is not None:
        options = f"{_LOW_PORTS_IN_CONTAINER} --env={_SHARES_PORT} --env={state_variable}"
        options += f" --volume={front_state}:{front_state}"
        lines += f"StateDirectory={_FRONT}\n"
        return lines + containers.container_lines(layout.ENGINE, unit, options)
    if service["name"] == "canary" and layout.ENGINE is not None:
        # The state directory belongs to root, who has no capabilities in the container. The empty
        # list of volumes hides the node's data.
        state = layout.STATES / unit
        options = f" --user=0 --volume={state}:{state}"
        lines += f"StateDirectory={unit}\nEnvironment={containers.VOLUMES_VARIABLE}=/dev/null\n"
        return lines + containers.container_lines(layout.ENGINE, unit, options)
    user = f"rucket-{service['name']}"
    lines += f"DynamicUser=yes\nUser={user}\nStateDirectory={user}\n"
    if is_load_balancer:
        lines += f"Environment={_SHARES_PORT}\nEnvironment={state_variable}\n"
    return lines + (_LOW_PORTS if service["port"] < layout.LOWEST_UNPRIVILEGED_PORT else "")


def _find_program(service: Service) -> list[str] | None:
    """Return the command that runs a service, or None if it is not installed."""
    if service["home"] is not None and not Path(service["home"]).is_dir():
        return None
    for name, *rest in service["programs"]:
        found = shutil.which(name)
        if found is not None:
            return [found, *rest]
    return None


def _state(config_root: Path, service: Service) -> str:
    directory, unit = config_root / service["name"], f"rucket-{service['name']}"
    files = {**service["texts"], "applied": service["digest"]}
    if any(system.read(directory / path) != text for path, text in files.items()):
        return "dead"
    if not (layout.UNITS / f"{unit}.service").exists() or not system.is_unit_active(unit):
        return "dead"
    return "running" if server.is_ready(service["health"]) else "not ready"
