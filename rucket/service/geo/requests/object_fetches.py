"""Fetches the object that a client's request depends on from the other regions.

Unreachable regions are ignored, so that this region stays writable without them.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rucket.model.messages.key_messages import ObjectRef
from rucket.model.records import NULL_VERSION
from rucket.service.geo.key_state import possible_alias, tombstones_of
from rucket.service.geo.requests.key_sync import PULL_TIMEOUT_S, StillReplicatingError
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.geo.sending.peers import majority_of, reach_quorum
from rucket.service.geo.sending.reachability import ask_reachable, reachable_peers, responsive_peers
from rucket.service.region_support import has_joined_peers
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.version_aliases import resolve_version_id

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, VersionName
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.key_sync import KeySync
    from rucket.service.geo.sending.peers import Peer


class ObjectFetches:
    """The fetches of a gateway. Each returns False if the object is still in transit."""

    def __init__(self, context: ServiceContext, keys: KeySync) -> None:
        self._context = context
        self._keys = keys

    def has_joined_peers(self) -> bool:
        """Returns whether this region has joined its peers."""
        with self._context.index.snapshot() as snapshot:
            return has_joined_peers(snapshot, self._keys.peers)

    async def fetch_if_missing(self, bucket: BucketInfo, ref: ObjectRef) -> bool:
        """Fetches an object that is missing here, if a client could have seen it elsewhere."""
        if await self._exists(bucket, ref):
            return True
        return await self._pull(*self._visible_peers(bucket, ref), bucket, ref)

    async def fetch_newest(self, bucket: BucketInfo, ref: ObjectRef, decider: str = "") -> bool:
        """Fetches the newest version from all reachable regions, unless `ref` has a version ID.

        Args:
            decider: The region to which the request will be forwarded. It is not asked.
        """
        if ref.version not in (None, NULL_VERSION) or not self.has_joined_peers():
            return bool(decider) or await self.fetch_if_missing(bucket, ref)
        peers = reachable_peers(self._context, self._keys.peers.values())
        # Forwarded reads continue while replication is paused, so a client may have seen more.
        if len(peers) < len(self._keys.peers) and (
            placement_of(bucket).reads == "HomeRegion" or not await self._exists(bucket, ref)
        ):
            peers += [each for each in self._visible_peers(bucket, ref)[0] if each not in peers]
        peers = [each for each in peers if each.name != decider]
        return await self._pull(peers, len(peers), bucket, ref)

    async def resolve_alias(self, bucket: BucketInfo, ref: ObjectRef) -> VersionName | None:
        """Fetches a version that a client may have named by its ID in the source of an import.

        Returns the version's name, or None if the version may exist in a region that cannot send
        it. Only the version links that ID to its name, so a tombstone could not delete it later.
        """
        context, alias = self._context, possible_alias(bucket, ref)
        assert ref.version is not None, "an alias is a version ID"
        if await self._exists(bucket, ref):
            return ref.version
        if ref.version.hlc:  # The ID can also be one of Rucket's own IDs.
            is_certain = await self.fetch_if_missing(bucket, ref)
        else:
            peers = self._keys.peers.values()
            pull = partial(self._keys.pull_if_responsive, bucket_name=bucket.name, refs=[ref])
            is_certain = len(await ask_reachable(context, peers, pull)) == len(peers)
        name = await context.index.look_up(resolve_version_id, bucket, ref.key, alias)
        if is_certain or await self._exists(bucket, ObjectRef(ref.key, name)):
            return name
        deleted = await context.index.look_up(tombstones_of, bucket.name, ref)
        return name if deleted.keys() - {NULL_VERSION, name} else None

    async def _exists(self, bucket: BucketInfo, ref: ObjectRef) -> bool:
        place = bucket.bucket_id, ref.key, ref.version
        return await self._context.index.look_up(find_version, *place) is not None

    def _visible_peers(self, bucket: BucketInfo, ref: ObjectRef) -> tuple[list[Peer], int]:
        """Returns the peers in which a client may have seen an object, and how many to ask."""
        peers, placement = list(self._keys.peers.values()), placement_of(bucket)
        if ref.version is not None or placement.reads == "Any":
            return peers, len(peers)
        if placement.consistency == "Global":
            return peers, majority_of(peers) if placement.reads == "Nearest" else len(peers)
        home = "" if placement.reads == "Nearest" else home_of(self._context.settings, bucket)
        peers = [peer for peer in peers if peer.name == home]
        return peers, len(peers)

    async def _pull(
        self, peers: Sequence[Peer], needed: int, bucket: BucketInfo, ref: ObjectRef
    ) -> bool:
        # Reads always go to such a home region, so a client may have seen the object there.
        is_read_at_home = placement_of(bucket).reads == "HomeRegion"
        home = home_of(self._context.settings, bucket) if is_read_at_home else ""
        responsive = responsive_peers(self._context, peers)
        peers = [peer for peer in peers if peer in responsive or peer.name == home]
        is_in_transit, running_count = False, len(peers)

        async def pull(peer: Peer) -> bool:
            nonlocal is_in_transit, running_count
            try:
                await self._keys.pull_if_responsive(peer, bucket.name, [ref], needs_settings=False)
            except StillReplicatingError:
                is_in_transit = True
                raise
            finally:
                running_count -= 1
            return True

        is_reached = await reach_quorum(self._context.tasks, peers, needed, pull, PULL_TIMEOUT_S)
        # A pull from an unresponsive peer ends long before this timeout, so the others are merging.
        return not is_in_transit and (is_reached or not running_count)
