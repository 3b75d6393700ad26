"""Checks that a bucket may replicate to the destinations of its rules."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import find_configuration
from rucket.model.buckets.replication import (
    REPLICATION,
    DestinationBucket,
    StoredReplication,
)
from rucket.model.errors import (
    AccessDenied,
    InvalidArgument,
    InvalidRequest,
    MalformedXML,
)
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES, STORAGE_CLASSES
from rucket.service.bucket_replication.target_users import may_use_target
from rucket.service.identity.users import account_id_of
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import VERSIONING_ENABLED
from rucket.validation.replication import check_replication_rules
from rucket.wire.s3.validation.rule_ids import with_ids

if TYPE_CHECKING:
    from rucket.model.buckets.replication import (
        ReplicationConfiguration,
        ReplicationDestination,
    )
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


def check_replication(
    configuration: ReplicationConfiguration, bucket: BucketInfo, context: ServiceContext
) -> ReplicationConfiguration:
    """Validates the rules and returns their stored form, in which every rule has an ID.

    Raises:
        InvalidRequest, InvalidArgument, MalformedXML: the rules do not meet S3's requirements.
        OperationNotImplemented: a rule uses an unsupported feature.
        AccessDenied: the bucket's owner may not use the target.
    """
    if bucket.versioning != VERSIONING_ENABLED:
        raise InvalidRequest(
            "Versioning must be 'Enabled' on the bucket to apply a replication configuration"
        )
    check_replication_rules(configuration)
    with context.index.snapshot() as snapshot:
        for rule in configuration.rule:
            _check_destination(context, snapshot, bucket, rule.destination)
    stored = find_configuration(bucket, REPLICATION, StoredReplication)
    rules = with_ids(context, configuration.rule, stored.configuration.rule if stored else ())
    return msgspec.structs.replace(configuration, rule=rules)


def _check_destination(
    context: ServiceContext,
    snapshot: Snapshot,
    bucket: BucketInfo,
    destination: ReplicationDestination,
) -> None:
    location = destination.parsed_bucket
    if location.target:
        _check_target(context, snapshot, bucket, location)
        is_class_available = destination.storage_class in {None, *STORAGE_CLASSES, *ARCHIVE_CLASSES}
    else:
        _check_local_bucket(context, snapshot, bucket, destination, location)
        is_class_available = (
            destination.storage_class is None
            or context.settings.offers_storage_class(destination.storage_class)
        )
    if not is_class_available:
        raise MalformedXML


def _check_target(
    context: ServiceContext, snapshot: Snapshot, bucket: BucketInfo, location: DestinationBucket
) -> None:
    if location.target not in context.settings.replication_targets:
        raise InvalidArgument(
            f"The target {location.target!r} is not configured in replication.targets.",
            ArgumentName="Bucket",
            ArgumentValue=location.target,
        )
    if not may_use_target(context.settings, snapshot, location.target, bucket.owner_id):
        raise AccessDenied(
            "This bucket's owner is not allowed to use the replication target "
            f"{location.target!r}. Check the replication.targets setting."
        )


def _check_local_bucket(
    context: ServiceContext,
    snapshot: Snapshot,
    bucket: BucketInfo,
    destination: ReplicationDestination,
    location: DestinationBucket,
) -> None:
    destination_bucket = find_bucket(snapshot, location.bucket)
    if destination_bucket is None:
        raise InvalidRequest("Destination bucket must exist.")
    if destination_bucket.bucket_id == bucket.bucket_id:
        raise InvalidRequest("Destination bucket cannot be the same as the source bucket.")
    if destination_bucket.versioning != VERSIONING_ENABLED:
        raise InvalidRequest("Destination bucket must have versioning enabled.")
    account_id = account_id_of(context.settings, snapshot, destination_bucket.owner_id)
    if destination.account not in (None, account_id):
        raise InvalidRequest("Destination bucket must be owned by the Account that is specified.")
