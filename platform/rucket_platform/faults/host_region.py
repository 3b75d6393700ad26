"""Kills and partitions a deployed region whose nodes run on hosts."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket_platform.faults.hosts import BreakableHost, HostFault
from rucket_platform.settings_file.geo_section import GEO

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence


class HostRegion:
    """The `BreakableRegion` for hosts. Each host also clears its faults after a timeout."""

    def __init__(self, hosts: Sequence[BreakableHost]) -> None:
        self._hosts = hosts
        self._partitioned: Sequence[BreakableHost] = ()
        self._killed: Sequence[BreakableHost] = ()

    def prepare(self) -> None:
        """Verify that every host accepts SSH connections and runs its node."""
        _on_each(self._hosts, BreakableHost.require_running)

    def prepare_partition(self) -> None:
        """Restrict the firewall rules to the replication ports, so that clients are unaffected."""
        geo: Any = self._hosts[0].plan.node.settings.sections[GEO]
        ports = tuple({int(entry.rpartition(":")[2]) for entry in geo["regions"]})
        self._hosts = [replace(host, ports=ports) for host in self._hosts]

    def partition(self) -> None:
        """Drop the replication traffic in each host's firewall."""
        self._partitioned = self._hosts
        _on_each(self._hosts, lambda host: host.inject_fault(HostFault.CUT_OFF))

    def heal(self) -> None:
        """Remove the firewall rules."""
        _on_each(self._partitioned, lambda host: host.remove_fault(HostFault.CUT_OFF, ""))
        self._partitioned = ()

    def kill(self, *names: str) -> None:
        """Kill the named nodes, and keep systemd from restarting them."""
        self._killed = [host for host in self._hosts if host.node in names]
        _on_each(self._killed, BreakableHost.hold_down)

    def start(self) -> None:
        """Start the killed nodes."""
        _on_each(self._killed, BreakableHost.release)
        self._killed = ()

    def restore(self) -> None:
        """Clear both kinds of fault, even if clearing the first kind fails."""
        try:
            self.heal()
        finally:
            self.start()


def _on_each(hosts: Sequence[BreakableHost], action: Callable[[BreakableHost], object]) -> None:
    with ThreadPoolExecutor(len(hosts) or 1) as threads:
        futures = [threads.submit(action, host) for host in hosts]
    for future in futures:
        future.result()
