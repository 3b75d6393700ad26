"""Derives a node's TLS identity from its settings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.net.cluster.member_identity import MemberIdentity

if TYPE_CHECKING:
    from rucket.config.cluster import ClusterSettings
    from rucket.ports.clock import Clock


def identity_of(cluster: ClusterSettings, clock: Clock) -> MemberIdentity:
    """Returns the TLS identity that this node presents to its peers."""
    assert cluster.secret is not None, "a cluster node has a secret"
    keys = [key.get_secret_value() for key in cluster.peer_keys]
    return MemberIdentity(cluster.node_id, cluster.secret.get_secret_value(), clock, peer_keys=keys)
