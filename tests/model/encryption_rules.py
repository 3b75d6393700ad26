"""What an operator, and the owner of a bucket, can do about encryption while objects come and go:
none of it shows in these.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule

from rucket.jobs.keys.key_rotation import KeyRotation
from rucket.service.encryption.key_ring import KeyRing, MasterKey
from rucket.service.encryption.object_encryption import ObjectEncryption

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from tests.model.node import Node
    from tests.model.reference import Reference
    from tests.model.requests import Client

_OLD, _NEW = MasterKey(b"o" * 32), MasterKey(b"n" * 32)
_ENCRYPTIONS = {
    "off": ObjectEncryption(KeyRing(_OLD, (_NEW,))),
    "on": ObjectEncryption(KeyRing(_OLD, (_NEW,)), is_enabled=True),
    "on, with the new key": ObjectEncryption(KeyRing(_NEW, (_OLD,)), is_enabled=True),
}


class EncryptionRules(RuleBasedStateMachine):
    """Rules of the machine that are about encryption."""

    node: Node
    client: Client
    model: Reference

    @rule(number=st.integers(0, 9), document=st.sampled_from([None, b"<E/>", b"<F/>"]))
    def configure_bucket(self, number: int, document: bytes | None) -> None:
        """PutBucketEncryption, or DeleteBucketEncryption."""
        names = sorted(self.model.buckets)
        if not names:
            return
        name = names[number % len(names)]
        assert (
            self.client.request(self.client.configure_bucket(name, "encryption", document)) is None
        )
        configurations = self.model.buckets[name].configurations
        configurations.pop("encryption", None)
        if document is not None:
            configurations["encryption"] = document

    @rule(name=st.sampled_from(sorted(_ENCRYPTIONS)))
    def configure_encryption(self, name: str) -> None:
        """From now on, for new objects and copies."""
        self.node.use(_ENCRYPTIONS[name])

    @rule()
    def rotate_keys(self) -> None:
        """Everything under a previous key comes under the active one, at once."""
        self.node.run(_rotate(self.node.gateway))


class _Quiet:
    def record_scan(self, row_count: int, rewrapped_count: int) -> None:
        """See `RotationMetrics.record_scan`."""


async def _rotate(gateway: ServiceContext) -> None:
    ring = gateway.encryption.ring
    if ring is None:
        return
    rotation = KeyRotation(gateway, ring, _Quiet())
    while not rotation.is_complete:
        await rotation.step()
    assert not rotation.unreadable_count
    again = KeyRotation(gateway, ring, _Quiet())
    while not again.is_complete:
        await again.step()
    assert not again.rewrapped_count
