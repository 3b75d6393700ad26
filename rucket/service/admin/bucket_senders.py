"""Finds the buckets that write to a bucket, and that its deletion would therefore interrupt."""

from __future__ import annotations

from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import LOGGING, BucketLoggingStatus, find_configuration
from rucket.model.buckets.replication import REPLICATION, DestinationBucket, StoredReplication
from rucket.state.buckets.bucket_scan import buckets_with

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext

_SENDERS_MAX: Final = 20


def find_senders(context: ServiceContext, name: str) -> list[tuple[str, BucketInfo]]:
    """Returns the first other buckets that send ``replication`` or ``logging`` to a bucket."""
    with context.index.snapshot() as snapshot:
        senders = chain(
            (
                ("replication", it)
                for it in buckets_with(snapshot, REPLICATION)
                if _replicates(it, name)
            ),
            (("logging", it) for it in buckets_with(snapshot, LOGGING) if _logs(it, name)),
        )
        return list(islice((each for each in senders if each[1].name != name), _SENDERS_MAX))


def _replicates(bucket: BucketInfo, name: str) -> bool:
    stored = find_configuration(bucket, REPLICATION, StoredReplication)
    return stored is not None and any(
        rule.status == "Enabled" and rule.destination.parsed_bucket == DestinationBucket("", name)
        for rule in stored.configuration.rule
    )


def _logs(bucket: BucketInfo, name: str) -> bool:
    stored = find_configuration(bucket, LOGGING, BucketLoggingStatus)
    target = None if stored is None else stored.logging_enabled
    return target is not None and target.target_bucket == name
