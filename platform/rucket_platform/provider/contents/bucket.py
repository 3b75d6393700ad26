"""A bucket in a region."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.bucket_state import configure, observe
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import ResourceRefused, ServerUnreachable
from rucket_platform.provider.contents.bucket_access import implied_changes
from rucket_platform.provider.resource_kind import (
    Effect,
    ItemKind,
    ReadResult,
    changed,
    require_connection,
)
from rucket_platform.provider.shared_clients import client_for
from rucket_platform.topology import BUCKET_SETTINGS

if TYPE_CHECKING:
    from collections.abc import Mapping
    from contextlib import AbstractContextManager

    from rucket_platform.clients.connection import Connection
    from rucket_platform.provider.contents.inventory import Inventory
    from rucket_platform.provider.properties import Properties

# The server does not store the first field. The plan takes it from the ledger, and a diff shows it.
_FIELDS: Final = ("force_destroy", *BUCKET_SETTINGS)


class BucketKind(ItemKind):
    """Buckets of the region of a connection."""

    inputs: Mapping[str, bool] = {"bucket": True, **dict.fromkeys(_FIELDS, False)}

    def __init__(self, connection: Connection | None, inventory: Inventory | None = None) -> None:
        self._connection, self._inventory = connection, inventory

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the bucket if its name changes, and apply all other changes in place."""
        effects = dict.fromkeys(changed(_FIELDS, state, inputs), Effect.UPDATE)
        return effects | dict.fromkeys(changed(("bucket",), state, inputs), Effect.REPLACE)

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Create the bucket, or adopt a bucket from an earlier deployment or an interrupted run."""
        with self._buckets() as buckets:
            if not buckets.exists(inputs["bucket"]):
                _create(buckets, inputs["bucket"])
            changes = _declared(inputs) | implied_changes(buckets, inputs["bucket"], {}, inputs)
            configure(buckets, self._admin(), inputs["bucket"], changes)
        return inputs["bucket"], dict(inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the bucket's declared settings. If the region is down, keep the recorded state."""
        is_listed = self._inventory is not None and self._inventory.lists_own_bucket(resource_id)
        if is_listed and not _declared(inputs):
            return ReadResult(dict(inputs), inputs)
        try:
            with self._buckets() as buckets:
                if not (is_listed or buckets.exists(resource_id)):
                    return None
                observed = observe(buckets, self._admin(), resource_id, _declared(inputs))
        except ServerUnreachable:
            return ReadResult(state, inputs)
        return ReadResult({**inputs, **observed}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Apply the changed settings."""
        changes = {key: inputs.get(key) for key in changed(BUCKET_SETTINGS, state, inputs)}
        with self._buckets() as buckets:
            changes |= implied_changes(buckets, resource_id, state, inputs)
            configure(buckets, self._admin(), resource_id, changes)
        return dict(inputs)

    def _admin(self) -> AdminClient:
        return AdminClient(require_connection(self._connection))

    def _buckets(self) -> AbstractContextManager[Buckets]:
        return client_for(Buckets, self._connection)


def _create(buckets: Buckets, name: str) -> None:
    try:
        buckets.create(name)
    except ResourceRefused:
        # The bucket may have just been replicated from another region.
        if not buckets.exists(name):
            raise


def _declared(inputs: Properties) -> Properties:
    return {key: inputs[key] for key in BUCKET_SETTINGS if inputs.get(key) is not None}
