"""Preflight checks that every host must pass before any host is changed.

All hosts are checked concurrently, and all problems are reported in a single message.
"""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import median
from typing import TYPE_CHECKING

from rucket_platform.errors import HostKeyUnknown, HostOff, HostUnreachable, SubstrateError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.agent.ownership import describe_owner
from rucket_platform.hosts.connection import call, listening

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    from rucket_platform.topology import Host

_ARCHITECTURES = ("x86_64", "aarch64")
_GLIBC_MIN = (2, 28)
_RELEASES_BYTES_MIN = 500 * 1024 * 1024
_DATA_BYTES_MIN = 1024 * 1024 * 1024
_CLOCK_SKEW_S_MAX = 0.5
_MEBIBYTE = 1024 * 1024
_BOOT_PAUSE_S = 2.0


@dataclass(frozen=True, slots=True)
class HostRequirements:
    """What a node requires from its host.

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
    responded_s: float


def wait_for_boot(requirements: Sequence[HostRequirements], timeout_s: float) -> None:
    """Wait for newly created hosts to boot.

    Hosts that remain unreachable are reported later by the `gather_facts` function.
    """
    deadline_s = time.monotonic() + timeout_s

    def wait(entry: HostRequirements) -> None:
        while time.monotonic() < deadline_s:
            try:
                _facts(entry)
            except HostUnreachable as error:
                # A declared key is installed during boot. An undeclared key needs the user's
                # approval.
                if isinstance(error, HostKeyUnknown) and entry.host.host_key is None:
                    return
                time.sleep(_BOOT_PAUSE_S)
            else:
                return

    run_on_hosts(wait, requirements)


def gather_facts(
    requirements: Sequence[HostRequirements], may_be_off: Collection[Host] = ()
) -> tuple[list[HostFacts], list[str]]:
    """Query all hosts concurrently, and return their system information and any errors.

    Args:
        may_be_off: Hosts that are allowed to be off, provided that some other host responds.
    """
    responses = run_on_hosts(_facts, requirements)
    found = [entry for entry in responses if isinstance(entry, HostFacts)]
    return found, [
        str(response)
        for entry, response in zip(requirements, responses, strict=True)
        if isinstance(response, SubstrateError)
        and not (found and isinstance(response, HostOff) and entry.host in may_be_off)
    ]


def find_problems(
    requirements: Sequence[HostRequirements], found: Sequence[HostFacts], release: str
) -> list[str]:
    """List the problems that prevent the hosts from running `release`."""
    owners = {entry.host.name: entry for entry in requirements}
    problems = [
        f"host {entry.host.name} ({entry.host.address}): {problem}"
        for entry in found
        for problem in _problems(entry.facts, owners[entry.host.name], release)
    ]
    return [*problems, *_duplicate_machines(found), *_skewed_clocks(found)]


def find_warnings(found: Sequence[HostFacts]) -> list[str]:
    """List possible mistakes that do not stop a deployment."""
    return [
        f"host {entry.host.name} ({entry.host.address}): {warning}"
        for entry in found
        for warning in entry.facts["disk_warnings"]
    ]


def find_blocked_ports(requirements: Sequence[HostRequirements]) -> list[str]:
    """Test the connections between the hosts, and return a message for each failure."""
    names = {
        address: entry.host.name
        for entry in requirements
        for address in (entry.host.geo_address, entry.host.internal_address)
    }
    with ExitStack() as stack:
        listeners = run_on_hosts(
            lambda entry: stack.enter_context(listening(entry.host, list(entry.ports))),
            requirements,
        )
        errors = [str(entry) for entry in listeners if isinstance(entry, SubstrateError)]
        responses = run_on_hosts(_connect, requirements)
    blocked = []
    for entry, response in zip(requirements, responses, strict=True):
        if isinstance(response, SubstrateError):
            errors.append(str(response))
            continue
        for index, reason in response["failed"].items():
            address, port = entry.reaches[int(index)]
            blocked.append(
                f"host {entry.host.name} can't reach host {names.get(address, '')} at {address} "
                f"port {port} ({reason}). Open the port between these hosts."
            )
    return [*errors, *blocked]


def run_on_hosts[Result](
    function: Callable[[HostRequirements], Result], requirements: Sequence[HostRequirements]
) -> list[Result | SubstrateError]:
    """Run `function` for all hosts concurrently. A failed host yields its error as the result."""

    def attempt(entry: HostRequirements) -> Result | SubstrateError:
        try:
            return function(entry)
        except SubstrateError as error:
            return error

    with ThreadPoolExecutor(max_workers=max(1, len(requirements))) as pool:
        return list(pool.map(attempt, requirements))


def _facts(entry: HostRequirements) -> HostFacts:
    requested_s = time.time()
    request: messages.FactsRequest = {
        "ports": list(entry.ports),
        "data_dir": entry.data_dir,
        "directories": list(entry.directories),
    }
    return HostFacts(
        entry.host, call(entry.host, messages.FACTS, request), requested_s, time.time()
    )


def _connect(entry: HostRequirements) -> messages.ConnectResponse:
    return call(
        entry.host, messages.CONNECT, messages.ConnectRequest(addresses=list(entry.reaches))
    )


def _problems(facts: messages.Facts, requirements: HostRequirements, release: str) -> Iterator[str]:
    libc, _, libc_version = facts["libc"].partition(" ")
    if facts["machine"] not in _ARCHITECTURES:
        yield (
            f"the processor architecture is {facts['machine']}, but Rucket supports only "
            f"{' and '.join(_ARCHITECTURES)}"
        )
    if libc != "glibc" or tuple(map(int, libc_version.split("."))) < _GLIBC_MIN:
        yield (
            f"{facts['system']} is not supported. Rucket needs glibc "
            f"{_GLIBC_MIN[0]}.{_GLIBC_MIN[1]} or newer, as in Debian 10, Ubuntu 20.04 and RHEL 8."
        )
    if not facts["has_systemd"]:
        yield "the host does not run systemd"
    owner = facts["owner"]
    if owner is not None and owner != requirements.owner:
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
    if release not in facts["releases"] and programs_bytes < _RELEASES_BYTES_MIN:
        yield _space_shortage("/opt/rucket", programs_bytes, _RELEASES_BYTES_MIN)
    # Allow changes to an existing node with a full disk, because the change may be the fix.
    if owner is None and data_bytes < _DATA_BYTES_MIN:
        yield _space_shortage(requirements.data_dir, data_bytes, _DATA_BYTES_MIN)


def _space_shortage(path: str, free_bytes: int, needed_bytes: int) -> str:
    return (
        f"{path} has {free_bytes // _MEBIBYTE} MiB free, but needs {needed_bytes // _MEBIBYTE} "
        "MiB. Free some space, or choose a larger device."
    )


def _duplicate_machines(found: Iterable[HostFacts]) -> Iterator[str]:
    first: dict[str, Host] = {}
    for entry in found:
        other = first.setdefault(entry.facts["boot_id"], entry.host)
        if other != entry.host:
            yield (
                f"hosts {other.name} and {entry.host.name} are the same machine. Declare each "
                "machine only once."
            )


def _skewed_clocks(found: Sequence[HostFacts]) -> Iterator[str]:
    """Report each host whose clock disagrees with most other hosts, allowing for latency."""
    for entry in found:
        other_hosts = [other for other in found if other != entry]
        offsets_s = [gap_s for other in other_hosts if (gap_s := _clock_offset_s(entry, other))]
        if 2 * len(offsets_s) > len(other_hosts):
            gap_s = median(offsets_s)
            yield (
                f"host {entry.host.name} ({entry.host.address}): its clock is {abs(gap_s):.1f} s "
                f"{'ahead of' if gap_s > 0 else 'behind'} the clocks of the other hosts. Enable "
                "NTP with `timedatectl set-ntp true`."
            )


def _clock_offset_s(entry: HostFacts, other: HostFacts) -> float:
    """Return a lower bound on the offset between two hosts' clocks, or 0 if it is tolerable.

    The exact offset is unknown, because each clock could have been read at any time between the
    request and the response.
    """
    ahead_s: float = (entry.facts["clock_s"] - entry.responded_s) - (
        other.facts["clock_s"] - other.requested_s
    )
    behind_s: float = (other.facts["clock_s"] - other.responded_s) - (
        entry.facts["clock_s"] - entry.requested_s
    )
    if ahead_s > _CLOCK_SKEW_S_MAX:
        return ahead_s
    return -behind_s if behind_s > _CLOCK_SKEW_S_MAX else 0.0
