"""Parses the bucket settings in a stack file that refer to other regions or buckets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.validation import declared_buckets
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.s3_documents import checking, read_document
from rucket_platform.topology.model import ROUTING_SETTINGS

if TYPE_CHECKING:
    from collections.abc import Mapping


def read_routing(values: Mapping[str, Any], path: str) -> dict[str, Any]:
    """Validate the `ROUTING_SETTINGS` among a bucket's fields, and return them by name.

    Raises:
        TopologyError: The server would reject a setting.
    """
    routing = {name: values[name] for name in ROUTING_SETTINGS if values.get(name) is not None}
    for name, read in (("replication", _read_replication), ("logging", _read_logging)):
        if routing.get(name):
            with checking(f"{path}.{name}"):
                routing[name] = read(routing[name], f"{path}.{name}")
    return routing


def _read_replication(value: Mapping[str, Any], path: str) -> dict[str, Any]:
    # The root user stores the rules, so the server ignores the role.
    document = read_document(
        "PutBucketReplication", "ReplicationConfiguration", {"Role": "", **value}, path
    )
    for number, rule in enumerate(document["Rules"], start=1):
        if "Prefix" not in rule:
            rule.setdefault("Filter", {})
            rule.setdefault("Priority", number)
            rule.setdefault("DeleteMarkerReplication", {"Status": "Disabled"})
    declared_buckets.read_replication(document)
    return document


def _read_logging(value: Mapping[str, Any], path: str) -> dict[str, Any]:
    if "TargetGrants" in value:
        raise TopologyError(
            f"{path}.TargetGrants",
            "a stack does not support this field. Grant access in the target bucket's `policy`.",
        )
    document = read_document(
        "PutBucketLogging",
        "BucketLoggingStatus.LoggingEnabled",
        {"TargetPrefix": "", **value},
        path,
    )
    declared_buckets.read_logging(document)
    return document
