"""Orders changes to tags and deletions of versions with the expirations in a bucket's home region.

Only the home region expires versions, and it rejects an expiration if the version has changed since
the lifecycle job examined it. A change that the home region has merged therefore cancels every
expiration that depended on the old tags. If the expiration came first, the client gets 503, and
its next attempt finds that the version has expired.

Deleting a version or a delete marker can make an older version current, which likewise cancels its
expiration. If the expiration came first, it is fetched before the deletion returns, so that no
client sees the older version return and then vanish.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.errors import OperatingError, ServiceUnavailable
from rucket.model.messages.key_messages import KeyRequest, ObjectRef
from rucket.model.messages.region_messages import Result, SentVersion
from rucket.service.geo.requests.key_sync import StillReplicatingError
from rucket.service.geo.requests.placement import home_of
from rucket.service.geo.sending.reachability import ask_reachable, reachable_peers
from rucket.service.s3.lifecycle_rules import matches_prefix, rules_of
from rucket.state.changes import changes_of
from rucket.state.outcomes import Committed, Rejected
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version, name_of
from rucket.validation.lifecycle import filters_by_key_only

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.records import BucketInfo, ObjectMetadata, Record
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.key_sync import KeySync
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer
    from rucket.state.commands import ChangeObject, DeleteObject

_PULLS_MAX: Final = 8


async def confirm_tags_at_home(
    context: ServiceContext,
    outgoing: OutgoingChanges,
    peers: Iterable[Peer],
    command: ChangeObject,
    outcome: Record,
) -> Record:
    """Delivers committed tags if a lifecycle rule may depend on them, and returns the outcome."""
    if command.changes.tags is None or not isinstance(outcome, Committed):
        return outcome
    bucket = context.index.read(lambda snapshot: find_bucket(snapshot, command.bucket_name))
    document = None if bucket is None else active_lifecycle(bucket)
    if (
        bucket is None
        or document is None
        or all(map(filters_by_key_only, rules_of(document).enabled))
    ):
        return outcome
    build = partial(outgoing.build_batch, changes_of(command, outcome.hlc), with_data=False)

    async def has_expired(home: Peer) -> bool:
        encoded = (await context.tasks.run_blocking(build)).as_unordered()
        refs = (ObjectRef(command.key, command.version),)
        request = KeyRequest(encoded.batch, command.bucket_name, refs)
        reply = await home.ask(home.region.read_keys, request)
        # A region that lacks the version cannot expire it.
        if set(reply.results) != {Result.TAKEN} or not reply.object_count:
            return False
        versions = (each for each in reply.batch.changes if isinstance(each, SentVersion))
        return all(each.metadata.is_delete_marker for each in versions)

    homes = [peer for peer in peers if peer.name == home_of(context.settings, bucket)]
    if any((await ask_reachable(context, homes, has_expired)).values()):
        return Rejected(
            ServiceUnavailable.code,
            f"The object has just expired or been deleted in region {homes[0].name}. Try again.",
        )
    return outcome


async def confirm_deletion_at_home(
    context: ServiceContext,
    keys: KeySync,
    bucket: BucketInfo,
    command: DeleteObject,
    outcome: Record,
) -> Record:
    """Delivers a committed deletion if it may cancel an expiration, and returns the outcome."""
    home, key = keys.peers.get(home_of(context.settings, bucket)), command.key
    if (
        home is None
        or command.version is None
        or not isinstance(outcome, Committed)
        or not _expires_noncurrent_versions(bucket, key)
        or not reachable_peers(context, [home])
    ):
        return outcome

    async def find_newest() -> ObjectMetadata | None:
        found = await context.index.look_up(find_version, bucket.bucket_id, key, None)
        return None if found is None else found[0]

    newest = await find_newest()
    # A repeated request finds nothing to delete, and must still be confirmed.
    if newest is None and outcome.existed and not outcome.is_delete_marker:
        return outcome
    for _ in range(_PULLS_MAX):
        versions = [command.version] if newest is None else [command.version, name_of(newest)]
        refs = [ObjectRef(key, each) for each in versions]
        try:
            await keys.pull_if_responsive(home, bucket.name, refs)
        except StillReplicatingError:
            break
        except OperatingError:
            return outcome
        confirmed, newest = newest, await find_newest()
        if newest is None or (confirmed is not None and newest.hlc >= confirmed.hlc):
            return outcome
    return Rejected(
        ServiceUnavailable.code,
        f"The version has been deleted, but region {home.name} has not confirmed that the older "
        "versions are safe from its lifecycle rules. Repeat the request.",
    )


def _expires_noncurrent_versions(bucket: BucketInfo, key: str) -> bool:
    document = active_lifecycle(bucket) if bucket.versioning else None
    return document is not None and any(
        rule.noncurrent_version_expiration is not None and matches_prefix(rule, key)
        for rule in rules_of(document).enabled
    )
