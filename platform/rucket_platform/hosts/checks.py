"""Preflight checks that every host must pass before any host is changed.

All hosts are checked concurrently, and all problems are reported in a single message.
"""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import median
from typing import TYPE_CHECKING, TypeVar

from rucket_platform.errors import HostKeyUnknown, HostOff, HostUnreachable, SubstrateError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.agent.ownership import describe_owner
from rucket_platform.hosts.connection import call, listening

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    from rucket_platform.topology import Host

_MACHINES = ("x86_64", "aarch64")
_GLIBC_MIN = (2, 28)
_PROGRAMS_BYTES_MIN = 500 * 1024 * 1024
_DATA_BYTES_MIN = 1024 * 1024 * 1024
_CLOCK_DEVIATION_S_MAX = 0.5
_MEBIBYTE = 1024 * 1024
_BOOT_PAUSE_S = 2.0

_Result = TypeVar("_Result")


@dataclass(frozen=True, slots=True)
class HostNeeds:
    """A node's requirements on its host.

    Attributes:
        host: The host that runs the node.
        owner: The `stack`, `region` and `node` that own the host.
        data_dir: The node's data directory.
        ports: The ports that the node listens on.
        reaches: The host and port of every peer that the node connects to.
        directories: All directories that the node writes to.
    """

    host: Host
    owner: dict[str, str]
    data_dir: str
    ports: tuple[int, ...]
    reaches: tuple[tuple[str, int], ...]
    directories: tuple[messages.Directory, ...] = ()


@dataclass(frozen=True, slots=True)
class HostFacts:
    """A host's system information, and the local times of the request and the response."""

    host: Host
    facts: messages.Facts
    requested_s: float
    answered_s: float


def wait_for_boot(needs: Sequence[HostNeeds], timeout_s: float) -> None:
    """Wait for newly created hosts to boot.

    Hosts that remain unreachable are reported later by the `look` function.
    """
    deadline_s = time.monotonic() + timeout_s

    def wait(one: HostNeeds) -> None:
        while time.monotonic() < deadline_s:
            try:
                _facts(one)
            except HostUnreachable as error:
                # A declared key is installed during boot. An undeclared key needs the user's
                # approval.
                if isinstance(error, HostKeyUnknown) and one.host.host_key is None:
                    return
                time.sleep(_BOOT_PAUSE_S)
            else:
                return

    on_all(wait, needs)


def look(
    needs: Sequence[HostNeeds], may_be_off: Collection[Host] = ()
) -> tuple[list[HostFacts], list[str]]:
    """Query all hosts concurrently, and return their system information and any errors.

    Args:
        may_be_off: Hosts that are allowed to be off, provided that some other host responds.
    """
    responses = on_all(_facts, needs)
    found = [one for one in responses if isinstance(one, HostFacts)]
    return found, [
        str(response)
        for one, response in zip(needs, responses, strict=True)
        if isinstance(response, SubstrateError)
        and not (found and isinstance(response, HostOff) and one.host in may_be_off)
    ]


def find_problems(
    needs: Sequence[HostNeeds], found: Sequence[HostFacts], release: str
) -> list[str]:
    """List the problems that prevent the hosts from running `release`."""
    owners = {one.host.name: one for one in needs}
    problems = [
        f"host {one.host.name} ({one.host.address}): {problem}"
        for one in found
        for problem in _problems(one.facts, owners[one.host.name], release)
    ]
    return [*problems, *_same_machines(found), *_deviating_clocks(found)]


def find_warnings(found: Sequence[HostFacts]) -> list[str]:
    """List possible mistakes that do not stop a deployment."""
    return [
        f"host {one.host.name} ({one.host.address}): {warning}"
        for one in found
        for warning in one.facts["disk_warnings"]
    ]


def find_blocked_ports(needs: Sequence[HostNeeds]) -> list[str]:
    """Test the connections between the hosts, and return a message for each failure."""
    names = {
        address: one.host.name
        for one in needs
        for address in (one.host.address, one.host.address_of_region)
    }
    with ExitStack() as stack:
        waiting = on_all(
            lambda one: stack.enter_context(listening(one.host, list(one.ports))), needs
        )
        refused = [str(one) for one in waiting if isinstance(one, SubstrateError)]
        responses = on_all(_connect, needs)
    blocked = []
    for one, response in zip(needs, responses, strict=True):
        if isinstance(response, SubstrateError):
            refused.append(str(response))
            continue
        for place, reason in response["failed"].items():
            address, port = one.reaches[int(place)]
            blocked.append(
                f"host {one.host.name} can't reach host {names.get(address, '')} at {address} "
                f"port {port} ({reason}). Open the port between these hosts."
            )
    return [*refused, *blocked]


def on_all(
    work: Callable[[HostNeeds], _Result], needs: Sequence[HostNeeds]
) -> list[_Result | SubstrateError]:
    """Run `work` for all hosts concurrently. A failed host yields its error as the result."""

    def attempt(one: HostNeeds) -> _Result | SubstrateError:
        try:
            return work(one)
        except SubstrateError as error:
            return error

    with ThreadPoolExecutor(max_workers=max(1, len(needs))) as pool:
        return list(pool.map(attempt, needs))


def _facts(one: HostNeeds) -> HostFacts:
    requested_s = time.time()
    request: messages.FactsRequest = {
        "ports": list(one.ports),
        "data_dir": one.data_dir,
        "directories": list(one.directories),
    }
    return HostFacts(one.host, call(one.host, messages.FACTS, request), requested_s, time.time())


def _connect(one: HostNeeds) -> messages.ConnectResponse:
    return call(one.host, messages.CONNECT, messages.ConnectRequest(addresses=list(one.reaches)))


def _problems(facts: messages.Facts, needs: HostNeeds, release: str) -> Iterator[str]:
    libc, _, libc_version = facts["libc"].partition(" ")
    if facts["machine"] not in _MACHINES:
        yield (
            f"the processor architecture is {facts['machine']}, but Rucket supports only "
            f"{' and '.join(_MACHINES)}"
        )
    if libc != "glibc" or tuple(map(int, libc_version.split("."))) < _GLIBC_MIN:
        yield (
            f"{facts['system']} is not supported. Rucket needs glibc "
            f"{_GLIBC_MIN[0]}.{_GLIBC_MIN[1]} or newer, as in Debian 10, Ubuntu 20.04 and RHEL 8."
        )
    if not facts["has_systemd"]:
        yield "the host does not run systemd"
    owner = facts["owner"]
    if owner is not None and owner != needs.owner:
        yield (
            f"the host is already used by {describe_owner(owner)}. Choose another host, or "
            "remove that installation first."
        )
    if facts["taken_ports"]:
        ports = ", ".join(map(str, facts["taken_ports"]))
        yield (
            f"port {ports} is in use by another program. Stop that program, or give the node "
            "another port."
        )
    yield from facts["disk_problems"]
    programs_bytes, data_bytes = facts["free_bytes"].values()
    if release not in facts["releases"] and programs_bytes < _PROGRAMS_BYTES_MIN:
        yield _space_shortage("/opt/rucket", programs_bytes, _PROGRAMS_BYTES_MIN)
    # Allow changes to an existing node with a full disk, because the change may be the fix.
    if owner is None and data_bytes < _DATA_BYTES_MIN:
        yield _space_shortage(needs.data_dir, data_bytes, _DATA_BYTES_MIN)


def _space_shortage(place: str, free_bytes: int, needed_bytes: int) -> str:
    return (
        f"{place} has {free_bytes // _MEBIBYTE} MiB free, but needs {needed_bytes // _MEBIBYTE} "
        "MiB. Free some space, or choose a larger device."
    )


def _same_machines(found: Iterable[HostFacts]) -> Iterator[str]:
    first: dict[str, Host] = {}
    for one in found:
        other = first.setdefault(one.facts["boot_id"], one.host)
        if other != one.host:
            yield (
                f"hosts {other.name} and {one.host.name} are the same machine. Declare each "
                "machine only once."
            )


def _deviating_clocks(found: Sequence[HostFacts]) -> Iterator[str]:
    """Report hosts whose clocks differ from most other hosts by more than latency can explain."""
    for one in found:
        others = [other for other in found if other != one]
        apart_s = [gap_s for other in others if (gap_s := _gap_s(one, other))]
        if 2 * len(apart_s) > len(others):
            gap_s = median(apart_s)
            yield (
                f"host {one.host.name} ({one.host.address}): its clock is {abs(gap_s):.1f} s "
                f"{'ahead of' if gap_s > 0 else 'behind'} the clocks of the other hosts. Enable "
                "NTP with `timedatectl set-ntp true`."
            )


def _gap_s(one: HostFacts, other: HostFacts) -> float:
    """Return the smallest possible offset between two hosts' clocks, or 0 if it is tolerable.

    Each clock was read at some point between the request and the response.
    """
    ahead_s: float = (one.facts["clock_s"] - one.answered_s) - (
        other.facts["clock_s"] - other.requested_s
    )
    behind_s: float = (other.facts["clock_s"] - other.answered_s) - (
        one.facts["clock_s"] - one.requested_s
    )
    if ahead_s > _CLOCK_DEVIATION_S_MAX:
        return ahead_s
    return -behind_s if behind_s > _CLOCK_DEVIATION_S_MAX else 0.0
