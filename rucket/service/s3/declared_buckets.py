"""Refuses changes to declared buckets that the next start would undo."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import ACL, POLICY
from rucket.model.buckets.declared_items import declared_removal_message
from rucket.model.errors import InvalidBucketState

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceSettings


def check_configuration_removal(settings: ServiceSettings, bucket: BucketInfo, name: str) -> None:
    """Raises `InvalidBucketState` if the bucket's configuration with this name is declared."""
    if name != ACL and _is_declared(settings, bucket, name):  # A start never restores an ACL.
        refusal = declared_removal_message(f"The {name} configuration of the bucket {bucket.name}")
        raise InvalidBucketState(f"{refusal} You can replace the configuration without a restart.")


def check_bucket_removal(settings: ServiceSettings, bucket: BucketInfo) -> None:
    """Raises `InvalidBucketState` if the bucket would be created again with a policy or an ACL.

    Other declared buckets may be deleted, because an empty private bucket grants nothing.
    """
    if _is_declared(settings, bucket, POLICY):
        raise InvalidBucketState(
            declared_removal_message(f"The bucket {bucket.name} with its policy")
        )
    if _is_declared(settings, bucket, ACL):
        raise InvalidBucketState(declared_removal_message(f"The bucket {bucket.name} with its ACL"))


def _is_declared(settings: ServiceSettings, bucket: BucketInfo, configuration: str) -> bool:
    declared = settings.declared.buckets.get(bucket.name, frozenset())
    return configuration in declared and bucket.owner_id == settings.users[0].canonical_id
