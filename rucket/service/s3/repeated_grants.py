"""Recognizes requests that repeat a grant on a bucket or an object.

Such a request is not committed, because its new timestamp would undo a revocation that has not yet
arrived from another region. `EntityKind.repeat_rule` is the equivalent for identities. A
repetition is committed if it confirms a grant whose earlier changes were lost.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.state.access.access_effects import may_replace_stricter
from rucket.state.grants.lost_grants import has_lost_grant
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.commands import PutBucketConfiguration


def is_repeated_grant(snapshot: Snapshot, command: PutBucketConfiguration) -> bool:
    """Returns whether a command repeats an access setting that could replace a stricter one."""
    name, document = command.configuration, command.document
    bucket = find_bucket(snapshot, command.bucket_name)
    if bucket is None or bucket.bucket_id != command.bucket_id:
        return False
    if bucket.configurations.get(name) != document or has_lost_grant(snapshot, bucket, name):
        return False
    return may_replace_stricter(bucket, name)
