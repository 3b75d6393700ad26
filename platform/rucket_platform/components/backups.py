"""Connects a region's scheduled backups to their bucket."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.components.pod_secrets import with_secret_setting
from rucket_platform.settings_file.backup_section import backup_settings
from rucket_platform.topology.backups import BACKUP, backup_name

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform import topology
    from rucket_platform.components.bucket_links import BucketLinks
    from rucket_platform.components.region import Region


def with_backup_settings(
    region: topology.Region, links: BucketLinks, regions: Mapping[str, Region]
) -> topology.Region:
    """Return the region with its `[backup]` section, whose values may be Pulumi outputs.

    Args:
        regions: The regions that are already declared, which include the backup's destination.
    """
    backup = region.backup
    if backup is None:
        return region
    section = {**region.settings.get(BACKUP, {}), **backup_settings(backup)}
    if backup.region is None:
        assert backup.credentials is not None
        key_id = backup.credentials.access_key_id
        secret = pulumi.Output.secret(backup.credentials.secret_access_key)
    else:
        outputs: Any = regions[backup.region].outputs
        key = outputs["users"][backup_name(region.name)]["access_keys"][0]
        key_id, secret = key["access_key_id"], key["secret_access_key"]
        section |= links.address(region.name, backup.region)
    if region.kubernetes is None:
        section["secret_key"] = secret
    else:
        region = with_secret_setting(region, BACKUP, "secret_key", secret)
    section["access_key"] = key_id
    return replace(region, settings={**region.settings, BACKUP: section})
