"""Hosts as properties of resources."""

from __future__ import annotations

import os
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from rucket_platform.hosts.neighbours import LOST_HOSTS
from rucket_platform.provider.resource_kind import changed
from rucket_platform.topology import Host

if TYPE_CHECKING:
    from collections.abc import Mapping


def lost_hosts() -> list[str]:
    """Those that the person at the terminal gives up."""
    return os.environ.get(LOST_HOSTS, "").split()


def host_properties(host: Host) -> dict[str, Any]:
    """Describe a host to the engine."""
    return {key: value for key, value in asdict(host).items() if value is not None}


def changes_of_place(state: Mapping[str, Any], inputs: Mapping[str, Any]) -> list[str]:
    """What says that a service of this machine, or of a host, is another one from now on.

    A host is known by its name: a lost one that gets another address is the same. There `directory`
    means nothing, as colleagues have different ones.
    """
    before, after = ((one.get("host") or {}).get("name") for one in (state, inputs))
    if before != after:
        return ["host"]
    return changed(("directory",), state, inputs) if after is None else []


def host_of(properties: Mapping[str, Any]) -> Host:
    """The host that they describe."""
    return Host(**properties)
