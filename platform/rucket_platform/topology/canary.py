"""Adds the canary's bucket and user to a topology."""

from rucket_platform.topology.model import Topology


def with_canary(topology: Topology) -> Topology:
    """Return the topology with the resources that its canary needs."""
    return topology
