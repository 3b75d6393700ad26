"""Converts hosts to and from resource properties."""

from __future__ import annotations

import os
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from rucket_platform.hosts.peers import LOST_HOSTS
from rucket_platform.provider.resource_kind import changed
from rucket_platform.topology import Host

if TYPE_CHECKING:
    from collections.abc import Mapping


def lost_hosts() -> list[str]:
    """Return the hosts that the operator has declared permanently lost."""
    return os.environ.get(LOST_HOSTS, "").split()


def host_properties(host: Host) -> dict[str, Any]:
    """Convert a host to resource properties."""
    return {key: value for key, value in asdict(host).items() if value is not None}


def location_changes(state: Mapping[str, Any], inputs: Mapping[str, Any]) -> list[str]:
    """Return the changed properties that would move a service, which forces a replacement.

    A host is identified by its name, so a new address does not count as a move. `directory` is
    ignored for a service on a host, because the path differs between operators' machines.
    """
    before, after = ((one.get("host") or {}).get("name") for one in (state, inputs))
    if before != after:
        return ["host"]
    return changed(("directory",), state, inputs) if after is None else []


def host_of(properties: Mapping[str, Any]) -> Host:
    """Build a host from resource properties."""
    return Host(**properties)
