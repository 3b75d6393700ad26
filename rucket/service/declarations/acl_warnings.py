"""Warns about existing buckets that apply ACLs, but would ignore them if they were created now."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.service.authorization.acl_modes import acl_mode
from rucket.service.s3.buckets import iter_buckets

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.service.declarations.plan import Declarations

_NAMES_PER_LINE: Final = 100

_logger = logging.getLogger(__name__)


async def warn_about_enabled_acls(context: ServiceContext, declarations: Declarations) -> None:
    """Logs the command that converts the affected buckets."""
    affects_all = context.settings.api.ignore_acls
    upload_buckets = {each.name for each in declarations.buckets if each.accepts_anonymous_uploads}
    if not (affects_all or upload_buckets):
        return
    chosen = {each.name for each in declarations.buckets if each.chooses_acl_mode}
    names = [
        bucket.name
        async for bucket in iter_buckets(context)
        if (affects_all or bucket.name in upload_buckets)
        and acl_mode(bucket) == "enabled"
        and bucket.name not in chosen
    ]
    for start in range(0, len(names), _NAMES_PER_LINE):
        _logger.warning(
            "Some existing buckets have ACLs enabled. An ACL can make their objects public even if "
            "`mc anonymous get` reports private, and their owner cannot read anonymous uploads. To "
            "convert these buckets, run `rucket admin bucket ignore-acls %s`.",
            " ".join(names[start : start + _NAMES_PER_LINE]),
        )
