"""Orders a change to a version's tags with the expirations in the bucket's home region.

Only the home region expires versions, and it rejects an expiration if the version has changed since
the lifecycle job examined it. A change that the home region has merged therefore cancels every
expiration that depended on the old tags. If the expiration came first, the client gets 503, and
its next attempt finds that the version has expired.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.errors import ServiceUnavailable
from rucket.model.messages.key_messages import KeyRequest, ObjectRef
from rucket.model.messages.region_messages import Result, SentVersion
from rucket.service.geo.requests.placement import home_of
from rucket.service.geo.sending.reachability import ask_reachable
from rucket.service.s3.lifecycle_rules import rules_of
from rucket.state.changes import changes_of
from rucket.state.outcomes import Committed, Rejected
from rucket.state.rows import find_bucket
from rucket.validation.lifecycle import filters_by_key_only

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.records import Record
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer
    from rucket.state.commands import ChangeObject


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
        if reply is None or set(reply.results) != {Result.TAKEN} or not reply.object_count:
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
