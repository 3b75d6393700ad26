"""Orders changes to tags and deletions of versions with the expirations in a bucket's home region.

Only the home region expires versions, and it rejects an expiration if the version has changed since
the lifecycle job examined it. A change that the home region has merged therefore cancels every
expiration that depended on the old tags. If the expiration came first, the client gets 503, and
its next attempt finds that the version has expired.

Deleting a version or a delete marker can make an older version current, which likewise cancels its
expiration. If the expiration came first, it is fetched before the deletion returns, so that no
client sees the older version return and then vanish.

If the home region cannot be asked and is not away, a change that may cancel an expiration gets 503.
The change stays, because it still saves the version if it arrives in time.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.errors import OperatingError, ServiceUnavailable
from rucket.model.messages.key_messages import KeyRequest, ObjectRef
from rucket.model.messages.region_messages import Result, SentVersion
from rucket.model.records import NULL_VERSION
from rucket.service.geo.requests.key_sync import StillReplicatingError
from rucket.service.geo.requests.placement import home_of
from rucket.service.geo.requests.required_regions import ask_required
from rucket.service.geo.sending.confirmation import required_peers, unconfirmed
from rucket.service.geo.sending.reachability import ask_reachable
from rucket.service.region_support import has_joined_peers
from rucket.service.s3.lifecycle_rules import matches_prefix, may_expire_by_tags, rules_of
from rucket.state.changes import changes_of
from rucket.state.outcomes import Committed, Rejected
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version, name_of
from rucket.validation.lifecycle import filters_by_key_only

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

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

    home = next((each for each in peers if each.name == home_of(context.settings, bucket)), None)
    if home is None:
        return outcome
    found = await context.index.look_up(
        find_version, bucket.bucket_id, command.key, command.version
    )
    times = context.clock.wall_ms(), context.settings.lifecycle_day_ms
    is_required = found is not None and may_expire_by_tags(bucket, command.key, found[0], *times)
    try:
        if await _ask_home(context, home, has_expired, is_required=is_required):
            return Rejected(
                ServiceUnavailable.code,
                f"The object has just expired or been deleted in region {home.name}. Try again.",
            )
    except OperatingError as error:
        return _unconfirmed(home, error, "The tags have been changed in this region")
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
    ):
        return outcome

    async def find_newest() -> ObjectMetadata | None:
        found = await context.index.look_up(find_version, bucket.bucket_id, key, None)
        return None if found is None else found[0]

    newest = await find_newest()
    # A repeated request finds nothing to delete, and must still be confirmed.
    if newest is None and outcome.existed and not outcome.is_delete_marker:
        return outcome
    # A null version has no timestamp in its name, so it may have been the newest version.
    is_required = (
        newest is not None
        and not newest.is_delete_marker
        and (command.version == NULL_VERSION or newest.hlc < command.version.hlc)
    )
    deleted = ObjectRef(key, command.version)

    async def is_confirmed(peer: Peer) -> bool:
        nonlocal newest
        for _ in range(_PULLS_MAX):
            refs = [deleted] if newest is None else [deleted, ObjectRef(key, name_of(newest))]
            try:
                await keys.pull_if_responsive(peer, bucket.name, refs)
            except StillReplicatingError:
                break
            confirmed, newest = newest, await find_newest()
            if newest is None or (confirmed is not None and newest.hlc >= confirmed.hlc):
                return True
        return False

    try:
        if await _ask_home(context, home, is_confirmed, is_required=is_required) is not False:
            return outcome
    except OperatingError as error:
        return _unconfirmed(home, error, "The version has been deleted in this region")
    return Rejected(
        ServiceUnavailable.code,
        f"The version has been deleted, but region {home.name} has not confirmed that the older "
        "versions are safe from its lifecycle rules. Repeat the request.",
    )


async def _ask_home(
    context: ServiceContext,
    home: Peer,
    work: Callable[[Peer], Awaitable[bool]],
    *,
    is_required: bool,
) -> bool | None:
    """Returns None if the home region cannot be asked, and the request can do without it.

    Raises:
        OperatingError: The home region is required, and cannot be asked.
    """
    with context.index.snapshot() as snapshot:
        is_required = is_required and has_joined_peers(snapshot, [home.name])
    if is_required and required_peers(context, [home]):
        return await ask_required(context, home, work)
    return (await ask_reachable(context, [home], work)).get(home.name)


def _unconfirmed(home: Peer, cause: OperatingError, change: str) -> Rejected:
    outcome = f"{change}, but a lifecycle rule in the bucket's home may still expire the object."
    return Rejected(ServiceUnavailable.code, unconfirmed({home.name: cause}, outcome).message)


def _expires_noncurrent_versions(bucket: BucketInfo, key: str) -> bool:
    document = active_lifecycle(bucket) if bucket.versioning else None
    return document is not None and any(
        rule.noncurrent_version_expiration is not None and matches_prefix(rule, key)
        for rule in rules_of(document).enabled
    )
