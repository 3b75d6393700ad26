"""Converts a region's `backup` field to a `Backup`, and then to the `[backup]` settings."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from rucket.validation.units import parse_quantity
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.conversion import converted
from rucket_platform.topology import Backup, Credentials
from rucket_platform.topology.backups import backup_name
from rucket_platform.topology.region_checks import check_bucket_name

if TYPE_CHECKING:
    from rucket_platform.settings_file import stack_models as declared

_INTERVAL_S_MAX = 366 * 86400
_KEEP_MAX = 1000
# The prefix becomes part of a policy, in which other characters can be wildcards or variables.
_PREFIX = re.compile(r"\w[\w.-]*(/\w[\w.-]*)*", re.ASCII)
_URL = re.compile(r"https?://[\w.:\[\]-]+/?", re.ASCII)
_OUTSIDE_FIELDS = ("url", "s3_region", "credentials", "authority")


def read_backup(backup: declared.Backup, region: str, authority: str | None, path: str) -> Backup:
    """Check the fields that do not depend on other regions, and apply the defaults."""
    _check_destination(backup, path)
    bucket = backup_name(region) if backup.bucket is None else backup.bucket
    check_bucket_name(bucket, f"{path}.bucket")
    prefix = region if backup.prefix is None else backup.prefix.strip("/")
    if not _PREFIX.fullmatch(prefix):
        raise TopologyError(
            f"{path}.prefix", f"{prefix!r} is not a valid prefix. Use letters, digits and _.-/"
        )
    interval_s = parse_quantity("interval_s", backup.interval)
    if not isinstance(interval_s, int | float) or not 1 <= interval_s <= _INTERVAL_S_MAX:
        raise TopologyError(
            f"{path}.interval",
            f"{backup.interval!r} is not a duration from 1s to 366d, such as 12h",
        )
    if not 1 <= backup.keep <= _KEEP_MAX:
        raise TopologyError(f"{path}.keep", f"the value must be from 1 to {_KEEP_MAX}")
    return converted(
        Backup,
        backup,
        bucket=bucket,
        prefix=prefix,
        interval_s=interval_s,
        credentials=backup.credentials and converted(Credentials, backup.credentials),
        authority=authority,
    )


def _check_destination(backup: declared.Backup, path: str) -> None:
    if backup.region is not None:
        for key in _OUTSIDE_FIELDS:
            if getattr(backup, key) is not None:
                raise TopologyError(
                    f"{path}.{key}",
                    "this field applies only to a bucket outside the stack. Remove either this "
                    "field or `region`, which names a region of this stack.",
                )
        return
    for key in ("url", "bucket", "credentials"):
        if getattr(backup, key) is None:
            raise TopologyError(
                f"{path}.{key}",
                "this field is missing. Set either `region`, or `url`, `bucket` and `credentials`.",
            )
    if not _URL.fullmatch(str(backup.url)):
        raise TopologyError(
            f"{path}.url",
            "the value must be a URL without a path or a password, such as https://s3.example.com",
        )


def backup_settings(backup: Backup) -> dict[str, Any]:
    """Return the settings, without the address and the key of a region in the same stack."""
    settings = {
        "target": f"s3://{backup.bucket}/{backup.prefix}",
        "interval_s": backup.interval_s,
        "keep": backup.keep,
        "url": backup.url,
        "region": backup.s3_region,
        "ca_pem": backup.authority,
    }
    return {key: value for key, value in settings.items() if value is not None}
