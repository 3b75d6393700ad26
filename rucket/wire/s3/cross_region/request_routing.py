"""Chooses the region that executes a request, so that a client always sees its own changes.

::

    GET, HEAD of an object   HomeRegion ──> the home region, or this region after a pull if the home
                                            region may lack a local change
                             LocalFirst, Any ──> other regions, if the object is missing here
    with Object Lock: delete a version, or change its retention or legal hold
                             push the versions ──> the home region decides ──> pull the result
    part of an upload        the region that created the upload (`upload_routing`)
    list of uploads          this region and all responsive regions (`merged_uploads`)
    change in place, copy,   this region, after it has fetched the newest version from the
    move, rename             reachable regions, or a named version that is missing here

Conditional writes are routed when they are committed (`rucket.service.geo.requests.coordination`).
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.errors import (
    NoSuchKey,
    NoSuchVersion,
    OperatingError,
    RegionUnreachableError,
    S3Error,
    ServiceUnavailable,
)
from rucket.model.messages.key_messages import ObjectRef
from rucket.model.names import check_object_key
from rucket.model.objects.imports import IMPORT
from rucket.ports.asgi import IS_FORWARDED
from rucket.ports.tasks import for_each_concurrently
from rucket.service.geo.key_state import may_lack_changes, tombstones_of
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.geo.requests.placement import home_of, is_read_here_first, placement_of
from rucket.service.geo.requests.required_regions import ask_required
from rucket.service.s3.version_lookup import look_up_version
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version
from rucket.wire.s3.cross_region.forwarding import (
    buffer_body,
    buffer_response,
    forward,
    forward_if_responsive,
    region_unreachable_error,
)
from rucket.wire.s3.cross_region.upload_routing import (
    UPLOAD_OPERATIONS,
    copy_source_of,
    regions_of_upload,
    respond_from_upload_region,
)
from rucket.wire.s3.objects.leading_slashes import resolve_deletions
from rucket.wire.s3.objects.object_request import (
    OBJECT_DOCUMENT_SIZE_BYTES_MAX,
    requested_version,
    with_resolved_version,
)
from rucket.wire.s3.protocol.copy_source import parse_copy_source
from rucket.wire.xml.reader import DELETE_SIZE_BYTES_MAX, read_delete

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import Route, S3Request, S3Response

_PUSHES_MAX: Final = 8
_READS: Final = frozenset({"GetObject", "HeadObject"})
_DELETES: Final = frozenset({"DeleteObject", "DeleteObjects"})
_LOCK_CHANGES: Final = frozenset({"PutObjectRetention", "PutObjectLegalHold"})
_HOME_OPERATIONS: Final = _DELETES | _LOCK_CHANGES
_COPIES: Final = frozenset({"CopyObject", "UploadPartCopy"})
_CHANGES: Final = frozenset(
    {"PutObjectTagging", "DeleteObjectTagging", "PutObjectAcl", "PutObjectMetadata", *_LOCK_CHANGES}
)
_TRANSFERS: Final = frozenset({"CloneObject", "MoveObject"})
_NEWEST_VERSION_OPERATIONS: Final = _CHANGES | _COPIES | _TRANSFERS | {"RenameObject"}


async def execute_in_responsible_region(
    exchange: Exchange, request: S3Request, context: ServiceContext, route: Route
) -> S3Response:
    """Executes an operation in the responsible region, which is usually this region."""
    may_forward = not exchange.scope.get(IS_FORWARDED)
    if may_forward and route.name == "ListMultipartUploads":
        from rucket.wire.s3.cross_region.merged_uploads import list_all_uploads  # noqa: PLC0415 -- only regions load it

        return await list_all_uploads(exchange, request, context, route)
    if may_forward and route.name in UPLOAD_OPERATIONS:
        if regions := await context.index.resolve(regions_of_upload, request, context, route):
            return await respond_from_upload_region(exchange, request, context, route, regions)
    elif (may_forward and route.name in _READS) or route.name in _HOME_OPERATIONS:
        bucket = _find_bucket(context, request.bucket or "")
        if bucket is not None and route.name in _READS:
            return await _read(exchange, request, context, route, bucket)
        if bucket is not None and _needs_home_region(request, context, route, bucket):
            if not may_forward:
                verb = "deleted" if route.name in _DELETES else "changed"
                raise ServiceUnavailable(
                    f"The home region of this bucket is changing. Nothing was {verb}. Try again."
                )
            return await _execute_in_home_region(exchange, request, context, route, bucket)
    coordinator = coordinator_of(context)
    if coordinator is not None and (needed := await _needed_objects(request, context, route)):
        fetches = coordinator.fetches
        # The region that forwards a lock change has already sent the newest version.
        is_prepared = not may_forward and route.name in _LOCK_CHANGES
        needs_newest = route.name in _NEWEST_VERSION_OPERATIONS and not is_prepared
        fetch = fetches.fetch_newest if needs_newest else fetches.fetch_if_missing

        async def require(place: tuple[str, ObjectRef]) -> None:
            found = _find_bucket(context, place[0])
            if found is not None and not await fetch(found, place[1]):
                raise _in_transit_error()

        await for_each_concurrently(context.tasks, needed, require, len(needed))
        request = await with_resolved_version(request, context)
    return await route.run(request, context)


def _in_transit_error() -> ServiceUnavailable:
    return ServiceUnavailable(
        "This object is still being replicated to this region. Nothing was changed. Try again "
        "later."
    )


def _find_bucket(context: ServiceContext, name: str) -> BucketInfo | None:
    return context.index.read(lambda snapshot: find_bucket(snapshot, name))


def _requested_object(request: S3Request) -> ObjectRef:
    return ObjectRef(request.key or "", requested_version(request))


async def _needed_objects(
    request: S3Request, context: ServiceContext, route: Route
) -> list[tuple[str, ObjectRef]]:
    """Returns the existing objects that a write depends on, each with the name of its bucket."""
    bucket_name = request.bucket or ""
    if route.name in _COPIES or route.name in _TRANSFERS:
        if (source := await copy_source_of(request, context)) is None:
            return []
        if route.name in _TRANSFERS:  # These operations promise not to replace an object.
            return [source, (bucket_name, ObjectRef(request.key or ""))]
        return [source]
    with suppress(S3Error):  # The operation reports invalid requests.
        if (
            route.name in _CHANGES
            or route.name == "RestoreObject"
            or _is_alias(request, context, route)
        ):
            return [(bucket_name, _requested_object(request))]
        if route.name == "RenameObject":
            keys: list[str] = [
                parse_copy_source(request.headers.get("x-amz-rename-source", "")).key
            ]
            if any(name.startswith("if-") for name in request.headers):
                keys.append(request.key or "")
            return [(bucket_name, ObjectRef(key)) for key in keys]
    return []


def _is_alias(request: S3Request, context: ServiceContext, route: Route) -> bool:
    """Returns whether a deletion may name an imported version, which must be here to be found."""
    if route.name != "DeleteObject" or "versionId" not in request.query:
        return False
    bucket = _find_bucket(context, request.bucket or "")
    return bucket is not None and IMPORT in bucket.configurations


async def _read(
    exchange: Exchange,
    request: S3Request,
    context: ServiceContext,
    route: Route,
    bucket: BucketInfo,
) -> S3Response:
    home, reads = home_of(context.settings, bucket), placement_of(bucket).reads
    if reads == "Nearest" or (reads == "HomeRegion" and home == context.settings.region):
        return await route.run(request, context)
    ref = _requested_object(request)
    if not is_read_here_first(context.settings, bucket):
        is_ahead = await context.index.look_up(
            lambda snapshot: may_lack_changes(snapshot, home, bucket, ref)
        )
        if coordinator_of(context) is None or not is_ahead:
            body = await buffer_body(exchange, request)
            return await forward(exchange, context, home, body.raw)
        await _pull(context, home, bucket, [ref])
        return await route.run(await with_resolved_version(request, context), context)
    try:
        return await route.run(request, context)
    except (NoSuchKey, NoSuchVersion) as error:
        # Other regions may not have received a deletion yet.
        is_deleted = await context.index.look_up(
            lambda snapshot: tombstones_of(snapshot, bucket.name, ref)
        )
        if error.delete_marker_id is not None or is_deleted:
            raise
        other_regions = (
            [name for name in context.peer_regions if name != home] if reads == "Any" else []
        )
        found = await _read_from_other_regions(exchange, request, context, [home, *other_regions])
        if found is None:
            raise
        return found


async def _read_from_other_regions(
    exchange: Exchange, request: S3Request, context: ServiceContext, regions: list[str]
) -> S3Response | None:
    """Returns the response from the first reachable region that has the object, or None."""
    body = await buffer_body(exchange, request)
    for name in regions:
        if name not in context.peer_regions:
            continue
        response = await forward_if_responsive(exchange, context, name, body.raw)
        if response is None:
            continue
        if response.status != HTTPStatus.NOT_FOUND:
            return response
        with suppress(RegionUnreachableError):
            await buffer_response(response)
    return None


def _needs_home_region(
    request: S3Request, context: ServiceContext, route: Route, bucket: BucketInfo
) -> bool:
    """Returns whether a request must be forwarded to the bucket's home region.

    Only the home region knows about every retention and legal hold. Nothing is committed here
    first, so a request that the home region refuses or never receives has no effect.
    """
    affects_versions = route.name != "DeleteObject" or "versionId" in request.query
    is_home_remote = home_of(context.settings, bucket) != context.settings.region
    return is_home_remote and affects_versions and OBJECT_LOCK in bucket.configurations


async def _execute_in_home_region(
    exchange: Exchange,
    request: S3Request,
    context: ServiceContext,
    route: Route,
    bucket: BucketInfo,
) -> S3Response:
    home = home_of(context.settings, bucket)
    is_deletion, is_single = route.name in _DELETES, route.name != "DeleteObjects"
    size_bytes_max = DELETE_SIZE_BYTES_MAX if is_deletion else OBJECT_DOCUMENT_SIZE_BYTES_MAX
    body = await buffer_body(exchange, request, size_bytes_max)
    refs = (
        [_requested_object(request)]
        if is_single
        else await _listed_objects(context, bucket, body.document)
    )
    coordinator = coordinator_of(context)
    if coordinator is not None:
        if not is_deletion and not await coordinator.fetches.fetch_newest(bucket, refs[0], home):
            raise _in_transit_error()
        # The home region would report success for a version that it has not received yet.
        keys = coordinator.keys
        push = partial(keys.push, bucket_name=bucket.name, refs=refs)
        named = {ref.key for ref in refs if ref.version is not None or not is_deletion}
        for _ in range(_PUSHES_MAX):
            try:
                gone = await ask_required(context, keys.peers[home], push)
            except OperatingError as error:
                raise region_unreachable_error(home) from error
            await _refuse_undecided(context, home, bucket, [it for it in gone if it.key in named])
            # The deletion of the newest version may have uncovered one that the home lacks.
            if is_deletion or not gone:
                break
        else:
            raise _in_transit_error()
    response = await buffer_response(await forward(exchange, context, home, body.raw))
    if response.status < HTTPStatus.MULTIPLE_CHOICES:
        if exchange.meter is not None and _has_allowed_key(response):
            exchange.meter.authorized(bucket.name)
        await _pull(context, home, bucket, refs)
    return response


def _has_allowed_key(response: S3Response) -> bool:
    """Returns whether a buffered response to DeleteObjects shows that a deletion was allowed."""
    body = response.body
    return isinstance(body, bytes) and (b"<Deleted>" in body or b"<Error>" not in body)


async def _refuse_undecided(
    context: ServiceContext, home: str, bucket: BucketInfo, gone: list[ObjectRef]
) -> None:
    """Refuses a request for a version that the home region lacks and has no tombstone for.

    The home region would report a successful deletion, but the version would remain here.
    """
    if gone:
        await _pull(context, home, bucket, gone)
    for ref in gone:
        if await context.index.look_up(find_version, bucket.bucket_id, ref.key, ref.version):
            raise ServiceUnavailable(
                f"The home region {home} may have deleted a requested version long ago. Nothing "
                "was changed. An operator must keep or delete it with `rucket geo resolve`."
            )


async def _listed_objects(
    context: ServiceContext, bucket: BucketInfo, document: bytes
) -> list[ObjectRef]:
    """Returns the valid entries of a DeleteObjects request. The home region reports errors for the
    invalid entries.
    """
    refs = []
    for item in await resolve_deletions(context, bucket.name, read_delete(document).objects):
        with suppress(S3Error):
            check_object_key(item.key)
            version = await look_up_version(context, bucket.name, item.key, item.version_id)
            refs.append(ObjectRef(item.key, version))
    return refs


async def _pull(
    context: ServiceContext, home: str, bucket: BucketInfo, refs: list[ObjectRef]
) -> None:
    coordinator = coordinator_of(context)
    if coordinator is None:
        return
    keys = coordinator.keys
    try:
        await keys.pull(keys.peers[home], bucket.name, refs)
    except OperatingError as error:
        raise region_unreachable_error(home) from error
