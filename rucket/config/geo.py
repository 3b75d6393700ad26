"""The ``[geo]`` table of the configuration: replicating regions."""

from __future__ import annotations

from typing import Annotated, Final, Self

from pydantic import AfterValidator, Field, model_validator

from rucket.config.section import (
    NO_PEER_KEYS,
    OptionalAddress,
    PeerKeys,
    Section,
    SharedSecret,
)
from rucket.model.bind_address import BindAddress, parse_bind_address
from rucket.model.names import REGION_NAME

REGION_COUNT_MAX: Final = 16


def _region(text: str) -> str:
    name, equals, address = text.partition("=")
    if not equals or REGION_NAME.fullmatch(name) is None:
        raise ValueError(f"{text!r} is not REGION=HOST:PORT; write us-east-1=10.0.0.1:9004")
    return f"{name}={parse_bind_address(address)}"


class GeoSettings(Section):
    """``[geo]``; obeyed by the gateway processes, which hear other regions, and by the maintenance
    process, which tells them.

    Attributes:
        regions: all regions, this one included, each as ``NAME=HOST:PORT``, with the
            `server.region` of each and a port for replication alone. A cluster is there once for
            each node. Empty: no replication between regions.
        bind: host and port to listen on, if other regions reach this node at another address.
            Needed in a cluster.
        secret: secret of the regions, at least 32 characters, the same everywhere (``openssl rand
            -hex 32``). Regions prove their names by it.
        peer_keys: keys that regions need besides `secret`, as ``cluster.peer_keys``.
        max_bytes_per_s: rate to each other region at most.
        conflict_days: time for which the loser of a conflict is kept, where the bucket has no
            versions.
    """

    regions: tuple[Annotated[str, AfterValidator(_region)], ...] = ()
    bind: OptionalAddress = ""
    secret: SharedSecret | None = None
    peer_keys: PeerKeys = NO_PEER_KEYS
    max_bytes_per_s: int = Field(default=128 * 1024 * 1024, ge=1024, le=1 << 40)
    conflict_days: float = Field(default=30.0, gt=0, le=3650)

    @model_validator(mode="after")
    def _check_regions(self) -> Self:
        if not self.regions:
            if self.bind or self.secret is not None or self.peer_keys != NO_PEER_KEYS:
                raise ValueError("regions is missing: it names all regions of the deployment")
            return self
        if self.secret is None:
            raise ValueError("secret is missing: regions know each other by it")
        if len(self.addresses) > REGION_COUNT_MAX:
            raise ValueError(f"regions names more than {REGION_COUNT_MAX} regions")
        if len({place.partition("=")[2] for place in self.regions}) < len(self.regions):
            raise ValueError("regions has the same address twice")
        return self

    @property
    def is_on(self) -> bool:
        """Whether there are other regions."""
        return bool(self.regions)

    @property
    def addresses(self) -> dict[str, list[BindAddress]]:
        """Where each region is reached, by name."""
        found: dict[str, list[BindAddress]] = {}
        for region in self.regions:
            name, _, address = region.partition("=")
            found.setdefault(name, []).append(parse_bind_address(address))
        return found

    def bind_address(self, own_region: str) -> BindAddress:
        """Where this node listens for other regions."""
        return parse_bind_address(self.bind) if self.bind else self.addresses[own_region][0]

    def problem(self, own_region: str) -> str:
        """The fault of these settings on a server of a region; empty if there is none."""
        if not self.is_on:
            return ""
        own = self.addresses.get(own_region)
        if own is None:
            names = ", ".join(self.addresses)
            return f"server.region is {own_region!r}; it has to be one of geo.regions: {names}"
        if len(own) > 1 and not self.bind:
            return f"geo.bind is missing: region {own_region} has {len(own)} nodes; which is this?"
        return ""
