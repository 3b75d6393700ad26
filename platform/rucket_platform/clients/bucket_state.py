"""Reads and writes a bucket's declared settings, whichever API manages them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.clients.limit_state import Limits
from rucket_platform.topology.model import COMPRESSION_FIELDS, PLACEMENT_FIELDS, QUOTA_LIMITS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.clients.s3 import Buckets

_LIMITS = frozenset({"rate_limits", *COMPRESSION_FIELDS})


def observe(
    buckets: Buckets, admin: AdminClient, name: str, declared: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the current value of each declared setting, in the declared form if equivalent."""
    observed = buckets.settings(name, _s3_settings(declared))
    for fields, read in ((QUOTA_LIMITS, admin.quota), (PLACEMENT_FIELDS, admin.placement)):
        if keys := declared.keys() & fields.keys():
            found = read(name)
            observed |= {key: found.get(fields[key]) for key in keys}
    return observed | Limits.of_bucket(admin, name).observe(_LIMITS & declared.keys())


def configure(buckets: Buckets, admin: AdminClient, name: str, changes: Mapping[str, Any]) -> None:
    """Change the given settings, and keep all others."""
    buckets.configure(name, _s3_settings(changes))
    for fields, write in (
        (QUOTA_LIMITS, admin.change_quota),
        (PLACEMENT_FIELDS, admin.change_placement),
    ):
        if values := {field: changes[key] for key, field in fields.items() if key in changes}:
            write(name, values)
    Limits.of_bucket(admin, name).configure({key: changes[key] for key in _LIMITS & changes.keys()})


def _s3_settings(settings: Mapping[str, Any]) -> dict[str, Any]:
    others = {*QUOTA_LIMITS, *PLACEMENT_FIELDS, *_LIMITS}
    return {key: value for key, value in settings.items() if key not in others}
