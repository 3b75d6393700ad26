"""Reads and writes a bucket's declared settings, whichever API manages them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.clients.limit_state import Limits
from rucket_platform.topology.admin_settings import ADMIN_KEYS
from rucket_platform.topology.model import PLACEMENT_FIELDS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.clients.s3 import Buckets


def observe(
    buckets: Buckets, admin: AdminClient, name: str, declared: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the current value of each declared setting, in the declared form if equivalent."""
    observed = buckets.settings(name, _s3_settings(declared))
    if keys := declared.keys() & PLACEMENT_FIELDS.keys():
        found = admin.placement(name)
        observed |= {key: found.get(PLACEMENT_FIELDS[key]) for key in keys}
    return observed | Limits.of_bucket(admin, name).observe(declared)


def configure(buckets: Buckets, admin: AdminClient, name: str, changes: Mapping[str, Any]) -> None:
    """Change the given settings, and keep all others."""
    buckets.configure(name, _s3_settings(changes))
    if values := {field: changes[key] for key, field in PLACEMENT_FIELDS.items() if key in changes}:
        admin.change_placement(name, values)
    Limits.of_bucket(admin, name).configure(changes)


def _s3_settings(settings: Mapping[str, Any]) -> dict[str, Any]:
    others = {*ADMIN_KEYS, *PLACEMENT_FIELDS}
    return {key: value for key, value in settings.items() if key not in others}
