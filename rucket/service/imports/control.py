"""Begins the passes of an import, and finishes or abandons the import."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.compatibility import BucketCompatibility, compatibility_of
from rucket.model.buckets.configurations import ACL, OWNERSHIP
from rucket.model.errors import InvalidArgument, InvalidBucketState
from rucket.model.objects.imports import import_of
from rucket.service.admin.bucket_administration import ignore_acls, set_compatibility
from rucket.service.authorization.acl_modes import acl_mode
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.requests.placement import home_of, is_home_region
from rucket.service.imports.listing import stored_versions
from rucket.service.imports.uploads import abort_uploads_before
from rucket.service.s3.buckets import existing_bucket
from rucket.state.buckets.import_access import STALE_PASS
from rucket.state.commands import ChangeImport

if TYPE_CHECKING:
    from rucket.model.objects.imports import BucketModes, ImportControl, ImportState
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext


async def control_import(
    context: ServiceContext, bucket: BucketInfo, control: ImportControl
) -> ImportState:
    """Changes the state of a bucket's import, and returns the new state. Durable on return.

    Raises:
        InvalidArgument: The source is missing.
        InvalidBucketState: The state of the import or the deployment does not allow the change.
    """
    if not is_home_region(context.settings, bucket):
        home = home_of(context.settings, bucket)
        raise InvalidBucketState(f"Send the import to this bucket's home region, which is {home}.")
    is_begin = control.action == "begin"
    if is_begin and not (control.source and control.source.isprintable()):
        raise InvalidArgument("An import needs the name of its source.", ArgumentName="source")
    is_first_pass = is_begin and import_of(bucket).phase == "none"
    if is_first_pass and control.modes is not None:
        await _set_modes(context, bucket, control.modes)
    commit_id = new_commit_id(context)
    pass_id = commit_id.hex() if is_begin else control.pass_id
    command = ChangeImport(
        commit_id, bucket.bucket_id, bucket.name, control.action, control.source, pass_id
    )
    outcome = committed(await context.commits.commit(command))
    await abort_uploads_before(context, bucket, outcome.hlc)
    state = import_of(context.index.read(lambda rows: existing_bucket(rows, bucket.name)))
    if is_begin and state.pass_id != pass_id:
        raise InvalidBucketState(STALE_PASS.message)
    return state


async def _set_modes(context: ServiceContext, bucket: BucketInfo, modes: BucketModes) -> None:
    """Changes only an empty bucket, so the permission to import cannot affect existing objects."""
    is_default = context.settings.api.protects_new_buckets and acl_mode(bucket) == "disabled"
    is_configured = not is_default and not bucket.configurations.keys().isdisjoint((OWNERSHIP, ACL))
    if (is_configured and not modes.is_new) or (
        await stored_versions(context, bucket, "")
    ).versions:
        return
    old = compatibility_of(bucket)
    new = BucketCompatibility(
        old.strip_leading_slashes or modes.strips_slashes,
        old.expire_uploads or modes.expires_uploads,
    )
    if new != old:
        await set_compatibility(context, bucket, new)
    if modes.ignores_acls:  # This is last, because it makes a repeated request skip the bucket.
        await ignore_acls(context, bucket.name)
