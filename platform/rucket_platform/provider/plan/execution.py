"""Carries out a plan. No other code of a deployment deletes a bucket or an identity."""

from __future__ import annotations

import logging
import time
from dataclasses import asdict
from typing import TYPE_CHECKING, Final

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.iam import IamClient
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.contents.bucket import BucketKind
from rucket_platform.provider.contents.bucket_routing import BucketRoutingKind
from rucket_platform.provider.contents.user import UserKind
from rucket_platform.provider.iam.user import IamUserKind
from rucket_platform.provider.plan.ledger import Kind
from rucket_platform.provider.plan.observation import IAM_KINDS, copy_link
from rucket_platform.provider.plan.planning import Action
from rucket_platform.provider.resource_kind import require_connection
from rucket_platform.topology.model import ROUTING_SETTINGS
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from rucket_platform.clients.connection import Connection
    from rucket_platform.provider.plan.planning import Removal

_DELIVERY_TIMEOUT_S: Final = 120.0
_LOCK: Final = "object_lock"

_logger = logging.getLogger(__name__)


def carry_out(
    removal: Removal, region: Connection, peers: Sequence[Connection], kept_keys: Collection[str]
) -> None:
    """Carry out a step. It has no effect if replication has already delivered the removal.

    Args:
        peers: The regions that share the contents of `region`.
        kept_keys: The keys that the stack reports to its users.
    """
    entry = removal.entry
    match removal.action:
        case Action.RESET_SETTINGS if entry.kind is Kind.BUCKET:
            _reset_bucket(entry.name, removal.parts, region, peers)
        case Action.RESET_SETTINGS if entry.kind is Kind.ACCOUNT:
            UserKind(region).reset(entry.name, removal.parts)
        case Action.RESET_SETTINGS:
            IamUserKind(region).reset(entry.name, removal.parts)
        case Action.REVOKE_KEYS:
            for key_id in (key for key in removal.parts if key not in kept_keys):
                _revoke(entry.kind, entry.name, key_id, region)
        case Action.ERASE:
            _delete_bucket(entry.name, region, erases=True)
            _logger.warning("Erased all objects in %s in region %s.", entry, removal.region)
        case Action.DELETE:
            _delete(removal, region)


def _delete(removal: Removal, region: Connection) -> None:
    entry = removal.entry
    match entry.kind:
        case Kind.BUCKET:
            _delete_bucket(entry.name, region, erases=False)
        case Kind.USER:
            IamUserKind(region).delete(entry.name, {})
        case Kind.ACCOUNT:
            AdminClient(region).delete_user(entry.name)
        case Kind.COPY_KEY:
            AdminClient(region).delete_service_key(copy_link(entry).access_key_id)
        case kind:
            IAM_KINDS[kind](region).delete(entry.name, {})


def _delete_bucket(name: str, region: Connection, *, erases: bool) -> None:
    with Buckets(require_connection(region)) as buckets:
        buckets.delete(name, force=erases)


def _revoke(kind: Kind, user: str, key_id: str, region: Connection) -> None:
    if kind is Kind.ACCOUNT:
        AdminClient(region).delete_access_key(user, key_id)
        return
    with IamClient(region) as iam:
        iam.delete_access_key(user, key_id)


def _reset_bucket(
    bucket: str, names: Sequence[str], region: Connection, peers: Sequence[Connection]
) -> None:
    identity = {"bucket": bucket}
    # Each kind resets the settings that its state has and its inputs lack.
    if routing := {name: True for name in names if name in ROUTING_SETTINGS}:
        inputs = {**identity, "peers": [asdict(peer) for peer in peers]}
        BucketRoutingKind(region).update(bucket, routing, inputs)
    # Resetting a lock that a failed `up` never applied would enable Object Lock for good.
    if _LOCK in names:
        with Buckets(region) as buckets:
            if buckets.settings(bucket, {_LOCK: None})[_LOCK] is None:
                names = [name for name in names if name != _LOCK]
    BucketKind(region).update(bucket, dict.fromkeys(names, True), identity)


def await_delivery(source: Connection, peers: Mapping[str, str]) -> None:
    """Wait until regions that cannot be asked have every change that `source` has made so far.

    Args:
        peers: The S3 name of each region.

    Raises:
        ResourceRefused: The changes have not arrived in time.
    """
    admin, started_s, missing = AdminClient(source), time.monotonic(), dict(peers)

    def is_delivered() -> bool:
        waited_s = time.monotonic() - started_s
        for peer in admin.geo_status().peers:
            if peer.is_caught_up or (peer.state == "following" and peer.lag_s < waited_s):
                missing.pop(next((it for it in missing if missing[it] == peer.name), ""), None)
        return not missing

    if not poll(is_delivered, timeout_s=_DELIVERY_TIMEOUT_S, pause_s_max=1):
        raise ResourceRefused(
            f"The removals have not reached region {', '.join(missing)} within "
            f"{_DELIVERY_TIMEOUT_S:g} s. Check `rucket geo status`, and run `up` again."
        )
