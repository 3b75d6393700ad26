"""Injects faults on a host for the chaos scenarios.

This module is sent to a host together with the agent, but only to inject or clear a fault. Like the
agent, it may import only the standard library and the agent's modules.
"""

from __future__ import annotations

import errno
import os
import shlex
import shutil
from pathlib import Path
from typing import TypedDict

from rucket_platform.hosts.agent import layout, machine, system
from rucket_platform.hosts.agent.dispatch import Route, serve
from rucket_platform.hosts.agent.messages import Boot, Operation, Owner, Refused
from rucket_platform.hosts.agent.ownership import current_owner, describe_owner

BALLAST = ".rucket-fault"
_FAULT = "rucket-fault"
_HOLD = "rucket-fault-down"  # A separate unit, so that a partitioned node can also be down.
_SMALLEST_CHUNK_BYTES = 4096
_PORTS_PER_RULE_MAX = 15  # the limit of iptables


class ClearRequest(TypedDict):
    """A request to clear a fault. Any file that was created to fill `data_dir` is deleted."""

    data_dir: str


class InjectRequest(ClearRequest):
    """A fault to inject.

    Attributes:
        fault: The name of a `HostFault`, or `DOWN` to kill the node and keep it down.
        ports: The ports through which the node and its peers reach each other.
        lasts_s: The time after which the host clears the fault by itself.
    """

    fault: str
    owner: Owner
    ports: list[int]
    lasts_s: int


INJECT_FAULT = Operation[InjectRequest, Boot]("inject_fault", program=__name__)
CLEAR_FAULT = Operation[ClearRequest, Boot]("clear_fault", program=__name__)
RELEASE_NODE = Operation[ClearRequest, Boot]("release_node", program=__name__)


def inject_fault(request: InjectRequest) -> Boot:
    """Inject a fault. A transient systemd unit clears it later, even if the caller has exited."""
    if current_owner() != request["owner"]:
        raise Refused(
            f"no fault was injected, because {describe_owner(request['owner'])} is not installed "
            "on this host"
        )
    boot: Boot = {"boot_id": system.boot_id()}
    engine, service = layout.ENGINE, layout.SERVICE
    fault, data_dir = request["fault"], Path(request["data_dir"])
    if fault == "DOWN":
        start = delayed_undo_command(f"systemctl start --no-block {service}", request["lasts_s"])
        system.run("systemd-run", f"--unit={_HOLD}", "--collect", *start)
    if fault in ("KILL", "DOWN"):
        kill = ["systemctl", "kill", "--signal=SIGKILL"] if engine is None else [engine, "kill"]
        system.run(*kill, service)
        if fault == "DOWN":
            system.run("systemctl", "stop", service)  # Cancels the automatic restart.
        return boot
    if fault == "REBOOT":
        return machine.reboot({"owner": request["owner"]})
    partition, heal = partition_commands(request["ports"]) if fault == "CUT_OFF" else ([], "")
    thaw = "systemctl kill --signal=SIGCONT" if engine is None else f"{engine} unpause"
    undo = {
        "FREEZE": f"{thaw} {service}",
        "CUT_OFF": heal,
        # systemd-run expands variables in its arguments.
        "FILL": f"rm -f {shlex.quote(str(data_dir / BALLAST))}".replace("$", "$$"),
    }[fault]
    undo_command = delayed_undo_command(undo, request["lasts_s"])
    system.run("systemd-run", f"--unit={_FAULT}", "--collect", *undo_command)
    try:
        if fault == "FREEZE":
            freeze = "systemctl kill --signal=SIGSTOP" if engine is None else f"{engine} pause"
            system.run(*freeze.split(), service)
        elif fault == "CUT_OFF":
            for command in partition:
                system.run(*command)
        else:
            fill(data_dir / BALLAST)
    except BaseException:
        clear_fault(request)
        raise
    return boot


def clear_fault(request: ClearRequest) -> Boot:
    """Clear the current fault, if there is one."""
    system.run("systemctl", "stop", f"{_FAULT}.service", may_fail=True)
    # A reboot removes the transient unit but not this file.
    (Path(request["data_dir"]) / BALLAST).unlink(missing_ok=True)
    return {"boot_id": system.boot_id()}


def release_node(_: ClearRequest) -> Boot:
    """Start a node that the fault `DOWN` has killed."""
    system.run("systemctl", "stop", f"{_HOLD}.service", may_fail=True)
    system.run("systemctl", "start", "--no-block", layout.SERVICE)
    return {"boot_id": system.boot_id()}


def delayed_undo_command(undo: str, seconds: int) -> list[str]:
    """Return a command that waits and then runs the shell command in `undo`.

    The wait ends after the given number of seconds, or earlier if the command is stopped.
    """
    # systemd also sends SIGTERM to the undo commands, which must finish.
    undo = f"trap '' TERM; {undo}"
    return [
        "sh",
        "-c",
        f"trap {shlex.quote(undo)} EXIT; trap 'exit 0' TERM; sleep {seconds} & wait",
    ]


def partition_commands(ports: list[int]) -> tuple[list[list[str]], str]:
    """Return the commands that drop all traffic on `ports`, and a shell command that undoes them.

    SSH and loopback traffic are not affected.
    """
    if shutil.which("iptables") is not None:
        texts = [str(port) for port in sorted(set(ports))]
        parts = [
            ",".join(texts[first : first + _PORTS_PER_RULE_MAX])
            for first in range(0, len(texts), _PORTS_PER_RULE_MAX)
        ]
        rules = [
            f"{program} {{}} {chain} lo -p tcp -m multiport --ports {part} -j DROP"
            for program in ("iptables", "ip6tables")
            for chain in ("INPUT ! -i", "OUTPUT ! -o")
            for part in parts
        ]
        return (
            [rule.format("-I").split() for rule in rules],
            "; ".join(rule.format("-D") for rule in rules),
        )
    if shutil.which("nft") is not None:
        return [["nft", nftables_rules(ports)]], f"nft delete table inet {_FAULT}"
    raise Refused(
        "simulating a network partition requires iptables or nftables. Install either package on "
        "the host."
    )


def nftables_rules(ports: list[int]) -> str:
    """Return an nftables table that drops all traffic on `ports`."""
    port_list = ", ".join(map(str, sorted(set(ports))))
    drop = f"tcp dport {{ {port_list} }} drop; tcp sport {{ {port_list} }} drop;"
    return (
        f"table inet {_FAULT} {{ "
        f"chain input {{ type filter hook input priority -300; iif lo accept; {drop} }}; "
        f"chain output {{ type filter hook output priority -300; oif lo accept; {drop} }}; }}"
    )


def fill(ballast: Path) -> None:
    """Allocate all free space on a disk."""
    with ballast.open("wb", buffering=0) as file:
        size_bytes, chunk_bytes = 0, 1 << 30
        while chunk_bytes >= _SMALLEST_CHUNK_BYTES:
            try:
                os.posix_fallocate(file.fileno(), size_bytes, chunk_bytes)
                size_bytes += chunk_bytes
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                chunk_bytes //= 2


def main() -> None:
    """Handle one request."""
    serve(
        Route(INJECT_FAULT, inject_fault),
        Route(CLEAR_FAULT, clear_fault),
        Route(RELEASE_NODE, release_node),
    )
