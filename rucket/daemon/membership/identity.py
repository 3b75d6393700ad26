"""Derives a node's TLS identity from its settings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.net.cluster.member_identity import MemberIdentity

if TYPE_CHECKING:
    from rucket.config.tables.cluster import ClusterSettings
    from rucket.ports.clock import Clock


def identity_of(cluster: ClusterSettings, clock: Clock) -> MemberIdentity:
    """Returns the TLS identity that this node presents to its peers."""
    secret, *others = cluster.secrets
    keys = [key.get_secret_value() for key in cluster.peer_keys]
    return MemberIdentity(cluster.node_id, secret, clock, peer_keys=keys, other_secrets=others)
