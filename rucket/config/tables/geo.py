"""The ``[geo]`` configuration table, which controls multi-region replication."""

from __future__ import annotations

from typing import Annotated, Final, Self

from pydantic import AfterValidator, Field, model_validator

from rucket.config.tables.section import (
    NO_PEER_KEYS,
    OptionalAddress,
    PeerKeys,
    Section,
    SharedSecret,
)
from rucket.model.encoding.bind_address import (
    BindAddress,
    PeerAddress,
    parse_bind_address,
    parse_peer_address,
)
from rucket.model.names import REGION_NAME

REGION_COUNT_MAX: Final = 16


def _region(text: str) -> str:
    name, equals, address = text.partition("=")
    if not equals or REGION_NAME.fullmatch(name) is None:
        raise ValueError(
            f"the region entry {text!r} must have the form REGION=HOST:PORT. Use a value such as "
            "us-east-1=10.0.0.1:9004"
        )
    return f"{name}={parse_peer_address(address)}"


class GeoSettings(Section):
    """``[geo]``. Used by the gateway processes, which receive changes from other regions, and by
    the maintenance process, which sends changes.

    Attributes:
        regions: all regions, including this region, each as ``NAME=HOST:PORT``. NAME is the
            region's `server.region`, HOST is an IP address or a DNS name, and PORT is dedicated to
            replication. For a cluster, add an entry for each node, or a name that resolves to all
            nodes. Leave empty to disable multi-region replication.
        bind: host and port to listen on, if different from the address that other regions use.
            Required if this region has several entries. If its entry has a DNS name, the default
            host is that of `server.bind`.
        secret: shared secret that authenticates the regions. It must have at least 32 characters
            (``openssl rand -hex 32``) and be the same in all regions.
        peer_keys: rotatable keys that regions need in addition to `secret`. See
            ``cluster.peer_keys``.
        max_bytes_per_s: maximum transfer rate to each other region.
        conflict_days: retention time for the losing version of a conflict in an unversioned bucket.
        compare_interval_s: time between two comparisons with each other region.
    """

    regions: tuple[Annotated[str, AfterValidator(_region)], ...] = ()
    bind: OptionalAddress = ""
    secret: SharedSecret | None = None
    peer_keys: PeerKeys = NO_PEER_KEYS
    max_bytes_per_s: int = Field(default=128 * 1024 * 1024, ge=1024, le=1 << 40)
    conflict_days: float = Field(default=30.0, gt=0, le=3650)
    compare_interval_s: float = Field(default=6 * 60 * 60.0, ge=1, le=24 * 60 * 60)

    @model_validator(mode="after")
    def _check_regions(self) -> Self:
        if not self.regions:
            if self.bind or self.secret is not None or self.peer_keys != NO_PEER_KEYS:
                raise ValueError(
                    "`regions` is missing. This setting must list all regions of the deployment"
                )
            return self
        if self.secret is None:
            raise ValueError(
                "`secret` is missing. Regions need this setting to authenticate each other"
            )
        if len(self.addresses) > REGION_COUNT_MAX:
            raise ValueError(f"`regions` may list at most {REGION_COUNT_MAX} regions")
        if len({entry.partition("=")[2] for entry in self.regions}) < len(self.regions):
            raise ValueError("two entries in `regions` have the same address")
        return self

    @property
    def is_enabled(self) -> bool:
        """Whether multi-region replication is configured."""
        return bool(self.regions)

    @property
    def addresses(self) -> dict[str, list[PeerAddress]]:
        """The addresses of each region, by name."""
        found: dict[str, list[PeerAddress]] = {}
        for region in self.regions:
            name, _, address = region.partition("=")
            found.setdefault(name, []).append(parse_peer_address(address))
        return found

    def bind_address(self, local_region: str, default_host: str = "127.0.0.1") -> BindAddress:
        """Returns the address on which this node listens for other regions.

        Args:
            default_host: replaces a DNS name, which may belong to a load balancer.
        """
        if self.bind:
            return parse_bind_address(self.bind)
        host, port, is_name = self.addresses[local_region][0]
        return BindAddress(default_host if is_name else host, port)

    def problem(self, local_region: str) -> str:
        """Validates the settings for `local_region`. Returns the error or an empty string."""
        if not self.is_enabled:
            return ""
        local_addresses = self.addresses.get(local_region)
        if local_addresses is None:
            names = ", ".join(self.addresses)
            return (
                f"server.region is {local_region!r}, but must be a name from geo.regions: {names}"
            )
        if len(local_addresses) > 1 and not self.bind:
            return (
                f"geo.bind is missing: region {local_region} has {len(local_addresses)} nodes, "
                "so geo.bind must be set to this node's address"
            )
        return ""
