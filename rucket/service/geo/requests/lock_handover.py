"""Gives the next holder of a lock what the last holder wrote in another region.

A conditional write fetches only its own key, so the release of a lock can overtake the writes that
the lock protected. Terraform would then read an old state, and overwrite the newer one. If another
region has deleted the key, and its stream has not delivered that deletion yet, this region
therefore fetches that region's earlier writes to the bucket.

That happens before the write, so that a refusal leaves no lock behind. It happens again afterwards
if the home has seen a later deletion.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.messages.key_messages import ObjectRef
from rucket.model.messages.region_messages import Batch
from rucket.model.records import NULL_VERSION
from rucket.model.setting_requests import DependencyQuery
from rucket.service.geo.progress.watermarks import received_position
from rucket.service.geo.requests.key_sync import StillReplicatingError
from rucket.service.geo.requests.required_regions import ask_required
from rucket.service.geo.sending.confirmation import WAIT_S, required_peers
from rucket.service.geo.sending.reachability import ask_reachable
from rucket.state.rows import find_object
from rucket.state.versions.object_versions import find_version, newest_noncurrent
from rucket.state.versions.tombstones import find_tombstone

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.key_sync import KeySync
    from rucket.service.geo.sending.peers import Peer

_POLL_S: Final = 0.1


def last_deletions(snapshot: Snapshot, bucket: BucketInfo, key: str) -> dict[str, int]:
    """Returns the timestamps of a key's last tombstone and last delete marker, by their regions."""
    deletions = []
    found = newest_noncurrent(snapshot, bucket.bucket_id, key)
    if found is not None and found[0].is_delete_marker:
        deletions.append((found[0].home_region, found[0].hlc))
    if (tombstone := find_tombstone(snapshot, bucket.name, key, NULL_VERSION)) is not None:
        deletions.append((tombstone.region, tombstone.hlc))
    return dict(sorted(deletions))


class LockHandover:
    """The fetches of one write with ``If-None-Match``. They skip a region that is down.

    Every method raises `StillReplicatingError` if a region's writes do not arrive in time.
    """

    def __init__(
        self, context: ServiceContext, keys: KeySync, bucket: BucketInfo, key: str
    ) -> None:
        self._context = context
        self._keys = keys
        self._bucket = bucket
        self._key = key
        self._fetched: dict[str, int] = {}

    async def prepare(self) -> None:
        """Looks for a release of the lock, and fetches what precedes the release."""
        context, bucket = self._context, self._bucket
        if await context.index.look_up(find_object, bucket.bucket_id, self._key):
            refs = [ObjectRef(self._key)]
            pull = partial(
                self._keys.pull_if_responsive,
                bucket_name=bucket.name,
                refs=refs,
                needs_settings=False,
            )
            await ask_reachable(context, self._keys.peers.values(), pull)
            if await context.index.look_up(find_object, bucket.bucket_id, self._key):
                return  # The write will most likely fail, and must not wait for a backlog first.
        await self.follow(await self.known_deletions())

    async def known_deletions(self) -> dict[str, int]:
        """Returns `last_deletions` in this region."""
        return await self._context.index.look_up(last_deletions, self._bucket, self._key)

    async def follow(self, deletions: Mapping[str, int]) -> None:
        """Fetches the writes that precede the result of `last_deletions` in any region."""
        for peer in self._awaited(deletions):
            await self._fetch(peer, deletions[peer.name])
            self._fetched[peer.name] = deletions[peer.name]

    def _awaited(self, deletions: Mapping[str, int]) -> list[Peer]:
        peers = [self._keys.peers[name] for name in deletions if name in self._keys.peers]
        required = required_peers(self._context, peers)
        return [peer for peer in required if not self._has_arrived(peer.name, deletions[peer.name])]

    def _has_arrived(self, region: str, hlc: int) -> bool:
        position = self._context.index.read(lambda snapshot: received_position(snapshot, region))
        return hlc <= max(self._fetched.get(region, 0), 0 if position is None else position.hlc)

    async def _fetch(self, peer: Peer, hlc: int) -> None:
        context, bucket = self._context, self._bucket
        query = DependencyQuery((context.settings.region,))
        batch = Batch(
            context.settings.region, (), (), removals_in=bucket.name, dependency_query=query
        )
        try:
            response = await ask_required(
                context, peer, lambda each: each.ask(each.region.send_changes, batch)
            )
        except OperatingError:
            return
        unsent = response.unsent
        if unsent is None or not unsent.is_complete:
            await self._await_stream(peer.name, hlc)
            return
        earlier = [it for it in unsent.writes if it.version.hlc < hlc and it.key != self._key]

        def missing_keys(snapshot: Snapshot) -> list[ObjectRef]:
            place = snapshot, bucket.bucket_id
            return [
                ObjectRef(it.key) for it in earlier if not find_version(*place, it.key, it.version)
            ]

        if refs := await context.index.query(missing_keys):
            try:
                await self._keys.pull(peer, bucket.name, refs, timeout_s=WAIT_S)
            except OperatingError as error:
                raise self._delay(peer.name) from error

    async def _await_stream(self, region: str, hlc: int) -> None:
        deadline_s = self._context.clock.monotonic_s() + WAIT_S
        while not self._has_arrived(region, hlc):
            if self._context.clock.monotonic_s() >= deadline_s:
                raise self._delay(region)
            await self._context.tasks.sleep(_POLL_S)

    def _delay(self, region: str) -> StillReplicatingError:
        return StillReplicatingError(
            f"This key was deleted in region {region}, whose earlier writes to bucket "
            f"{self._bucket.name} are still in transit."
        )
