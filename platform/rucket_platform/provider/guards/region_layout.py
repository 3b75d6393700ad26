"""Describes where a region's data is declared to be, and where the nodes actually store it."""

from __future__ import annotations

import posixpath
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import PlatformError, SubstrateError
from rucket_platform.hosts.peers import HostPeers
from rucket_platform.provider.host_properties import host_of
from rucket_platform.provider.properties import is_unknown
from rucket_platform.settings_file.cluster_section import member_addresses
from rucket_platform.settings_file.geo_section import GEO
from rucket_platform.substrates.data_directories import configured_data_dir
from rucket_platform.substrates.helm_releases import ReleasePlan
from rucket_platform.substrates.peers import LocalPeers
from rucket_platform.substrates.substrate import NodeStatus

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.admin import AdminClient, GeoStatus
    from rucket_platform.substrates.helm_releases import HelmReleases
    from rucket_platform.substrates.peers import Peers

_HELM_TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class RegionLayout:
    """The parts of a region's declaration that determine where the data is. Contains no secrets.

    Exactly one of `directory`, `hosts` and `namespace` is set.

    Attributes:
        replicas: All S3 regions of the replication group. Empty without replication.
        nodes: The node names. Empty in Kubernetes.
        data_dirs: The data directories of some or all of the nodes.
        directory: The parent of the node directories on this machine.
        hosts: The properties of each node's host.
        volumes: The chart values that decide which volumes the pods use.
        buckets: The declared buckets, of which a state without a ledger has no other record. Only
            such a state has the value True, which permits the erasure of a bucket.
        identities: The declared accounts and IAM resources, such as ``groups/ops``, in lower case.
        device_conflict: Describes devices that would get the same number at the region's first
            start, although they share no storage class. Empty if there are none.
    """

    name: str
    s3_region: str
    stack: str = ""
    replicas: list[str] = field(default_factory=list)
    nodes: list[str] = field(default_factory=list)
    data_dirs: dict[str, str] = field(default_factory=dict)
    directory: str | None = None
    hosts: dict[str, Any] | None = None
    namespace: str | None = None
    context: str | None = None
    volumes: dict[str, str] = field(default_factory=dict)
    buckets: dict[str, bool] = field(default_factory=dict)
    identities: list[str] = field(default_factory=list)
    device_conflict: str = ""

    @classmethod
    def from_node(cls, values: Mapping[str, Any]) -> RegionLayout:
        """Build the region's layout from the inputs or state of a `Node` or `HostNode`."""
        sections = _known_tables(values.get("sections"))
        directory = values.get("directory")
        return cls(
            name=values["region"],
            s3_region=values["s3_region"],
            stack=values.get("stack", ""),
            replicas=_s3_regions(sections.get(GEO, {}).get("regions")),
            nodes=list(values.get("hosts") or member_addresses(sections) or [values["node"]]),
            data_dirs={values["node"]: values["data_dir"]},
            directory=None if directory is None else str(Path(directory).parent),
            hosts=values.get("hosts"),
        )

    @classmethod
    def from_release(cls, values: Mapping[str, Any]) -> RegionLayout:
        """Build the region's layout from the inputs or state of a `HelmRelease`."""
        chart = values["values"]
        return cls(
            name=values["region"],
            s3_region=chart.get("region", ""),
            replicas=_s3_regions(_known_tables(chart).get("geo", {}).get("regions")),
            namespace=values["namespace"],
            context=values.get("context"),
            volumes=volume_values(values["region"], chart),
        )

    @classmethod
    def from_host_secrets(cls, values: Mapping[str, Any]) -> RegionLayout:
        """Build a layout with only the hosts, from the inputs of a region's `HostSecrets`."""
        hosts = {node["node"]: node["host"] for node in values["nodes"]}
        return cls(
            values["nodes"][0]["region"], "", values["stack"], nodes=list(hosts), hosts=hosts
        )

    @property
    def release(self) -> ReleasePlan:
        """The region's Helm release, without chart values."""
        return ReleasePlan(self.name, str(self.namespace), self.context, {}, _HELM_TIMEOUT_S)


def volume_values(region: str, chart: Mapping[str, Any]) -> dict[str, str]:
    """Select the chart values that decide which volumes the pods use."""
    persistence = chart.get("persistence") or {}
    return {
        "name": str(chart.get("fullnameOverride", region)),
        "claim": str(persistence.get("existingClaim") or ""),
    }


class DeployedRegion:
    """The actual state of the region that a layout describes. Each value is fetched only once.

    Args:
        was_deployed: Whether the Pulumi state shows that the region was created at the layout's
            location. If so, an unreachable region is assumed to hold data.
    """

    def __init__(
        self, layout: RegionLayout, releases: HelmReleases, *, was_deployed: bool = False
    ) -> None:
        self._layout, self._releases, self._was_deployed = layout, releases, was_deployed
        self._names = list(layout.nodes)
        self._peers: Peers
        if layout.directory is not None:
            self._peers = LocalPeers(Path(layout.directory) / layout.name)
        else:
            hosts = (layout.hosts or {}).items()
            known = {name: host_of(host) for name, host in hosts if not is_unknown(host)}
            self._peers = HostPeers(layout.stack, layout.name, known)

    @cached_property
    def settings(self) -> dict[str, Mapping[str, Any]]:
        """The settings of each reachable, configured node."""
        found = {name: self._peers.settings(name) for name in self._names}
        return {name: settings for name, settings in found.items() if settings}

    @cached_property
    def exists(self) -> bool:
        """Whether the region has been deployed at the location that the layout describes."""
        if self._layout.namespace is None:
            problems = map(self._peers.host_problem, self._names)
            return bool(self.settings) or (self._was_deployed and any(problems))
        try:
            return self._releases.status(self._layout.release) is not NodeStatus.ABSENT
        except PlatformError:
            return self._was_deployed

    @cached_property
    def holds_data(self) -> bool:
        """Whether the region has any buckets. Also true if the region exists but is unreachable."""
        if not self.exists:
            return False
        try:
            return not self._admins or any(admin.has_buckets() for admin in self._admins)
        except PlatformError:
            return True

    @property
    def has_never_joined(self) -> bool:
        """True if the stack enables replication but this region has not joined yet."""
        try:
            if self._layout.namespace is not None:
                return not self._layout.release.pods.geo_status().is_joined
            return any(not admin.geo_status().is_joined for admin in self._admins[:1])
        except PlatformError:
            return False  # The handover refuses a region that does not respond.

    def geo_status(self) -> GeoStatus:
        """Return the replication status.

        Raises:
            PlatformError: The region does not respond.
        """
        if self._layout.namespace is not None:
            return self._layout.release.pods.geo_status()
        return self.first_admin().geo_status()

    def mark_first_deployment(self) -> None:
        """Tell the region that no other region has data.

        Raises:
            PlatformError: The region does not respond.
        """
        if self._layout.namespace is not None:
            self._layout.release.pods.mark_first_deployment()
        else:
            self.first_admin().mark_first_deployment()

    def first_admin(self) -> AdminClient:
        """Return a client for a ready node outside Kubernetes.

        Raises:
            SubstrateError: No node is ready.
        """
        # One node is asked at a time, because a large region is polled during its whole catch-up.
        for name in self._names:
            if self._peers.ready([name]) and (admin := self._peers.admin(name)) is not None:
                return admin
        raise SubstrateError(f"no node of region {self._layout.name} is ready.")

    @property
    def members(self) -> set[str]:
        """The region's current nodes."""
        memberships = [set(member_addresses(one)) or {name} for name, one in self.settings.items()]
        return set.intersection(*memberships) if memberships else set(self._names)

    def has_s3_region(self, s3_region: str) -> bool:
        """Whether the nodes already use the given S3 region name."""
        names = {one.get("server", {}).get("region") for one in self.settings.values()}
        return names == {s3_region}

    def has_data_dir(self, node: str, data_dir: str) -> bool:
        """Whether the node already uses this data directory."""
        current = configured_data_dir(self.settings.get(node, {})) or ""
        return bool(posixpath.normpath(current) == posixpath.normpath(data_dir))

    def continues_without(self, node: str) -> bool:
        """Whether at least one ready node no longer lists `node` as a member of its cluster."""
        remaining = [
            name
            for name, settings in self.settings.items()
            if (members := member_addresses(settings)) and node not in members
        ]
        return bool(self._peers.ready(remaining))

    @cached_property
    def _admins(self) -> list[AdminClient]:
        ready = self._peers.ready(list(self.settings))
        return list(filter(None, map(self._peers.admin, ready)))


def _known_tables(tables: object) -> dict[str, Any]:
    """Return the settings sections in `tables`, except any that are unknown during a preview."""
    if not isinstance(tables, dict):
        return {}
    return {name: table for name, table in tables.items() if isinstance(table, dict)}


def _s3_regions(addresses: object) -> list[str]:
    if not isinstance(addresses, list):
        return []
    return sorted({str(address).partition("=")[0] for address in addresses})
