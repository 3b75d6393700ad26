"""The ``admin:`` action that each route of the admin API requires.

The built-in policies rely on the verb at the start of each action name. An action that changes
nothing and reveals no secret starts with Get, List, Check or Simulate, and no other action does.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec.structs import replace
from starlette.datastructures import QueryParams
from starlette.routing import Match, Route

from rucket.model.errors import AccessDenied, S3Error
from rucket.service.authorization.admin_actions import authorize_admin_action, is_in_root_account
from rucket.wire.admin.documents import decode_document
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from starlette.routing import BaseRoute

    from rucket.ports.asgi import Scope
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceSettings
    from rucket.wire.s3.protocol.operation import S3Request

_TABLE: Final = """
    GET     /_admin/v1/info                                       GetServerInfo
    GET     /_admin/v1/users                                      ListUsers
    POST    /_admin/v1/users                                      CreateUser
    GET     /_admin/v1/users/{name}                               GetUser
    PATCH   /_admin/v1/users/{name}                               UpdateUser
    DELETE  /_admin/v1/users/{name}                               DeleteUser
    GET     /_admin/v1/users/{name}/access-keys                   ListAccessKeys
    POST    /_admin/v1/users/{name}/access-keys                   CreateAccessKey
    DELETE  /_admin/v1/users/{name}/access-keys/{access_key_id}   DeleteAccessKey
    GET     /_admin/v1/service-keys                               ListServiceKeys
    POST    /_admin/v1/service-keys                               CreateServiceKey
    GET     /_admin/v1/service-keys/{access_key_id}               GetServiceKey
    PATCH   /_admin/v1/service-keys/{access_key_id}               UpdateServiceKey
    DELETE  /_admin/v1/service-keys/{access_key_id}               DeleteServiceKey
    GET     /_admin/v1/buckets                                    ListBuckets
    PUT     /_admin/v1/buckets/{name}/owner                       ChangeBucketOwner
    POST    /_admin/v1/buckets/{name}/ignore-acls                 IgnoreBucketAcls
    GET     /_admin/v1/buckets/{name}/compatibility               GetBucketCompatibility
    PATCH   /_admin/v1/buckets/{name}/compatibility               SetBucketCompatibility
    GET     /_admin/v1/buckets/{name}/quota                       GetBucketQuota
    PUT     /_admin/v1/buckets/{name}/quota                       SetBucketQuota
    DELETE  /_admin/v1/buckets/{name}/quota                       SetBucketQuota
    GET     /_admin/v1/quotas                                     ListBucketQuotas
    POST    /_admin/v1/policy/simulate                            SimulatePolicy
    GET     /_admin/v1/replication/{bucket}                       GetReplicationStatus
    POST    /_admin/v1/replication/{bucket}/retry                 RetryReplication
    GET     /_admin/v1/devices                                    ListDevices
    DELETE  /_admin/v1/devices/{number}                           ForgetDevice
    GET     /_admin/v1/devices/{number}/losses                    ListDeviceLosses
    POST    /_admin/v1/devices/{number}/replace                   ForgetDevice
    GET     /_admin/v1/overview                                   GetOverview
    GET     /_admin/v1/problems                                   ListProblems
    GET     /_admin/v1/history                                    GetHistory
    GET     /_admin/v1/master-keys                                ListMasterKeys
    GET     /_admin/v1/jobs                                       ListJobs
    POST    /_admin/v1/jobs/{name}                                PauseJob
    POST    /_admin/v1/jobs/{name}/start                          StartJob
    GET     /_admin/v1/set-aside-events                           ListSetAsideEvents
    GET     /_admin/v1/set-aside-events/{target}                  ListSetAsideEvents
    POST    /_admin/v1/set-aside-events/{target}/retry            RetrySetAsideEvents
    POST    /_admin/v1/set-aside-events/{target}/discard          DiscardSetAsideEvents
    POST    /_admin/v1/sessions/revoke                            RevokeSessions
    GET     /_cluster/status                                      GetClusterStatus
    GET     /_cluster/nodes                                       ListNodes
    POST    /_cluster/nodes                                       AddNode
    DELETE  /_cluster/nodes/{name}                                RemoveNode
    POST    /_cluster/nodes/{name}/maintenance                    SetNodeMaintenance
    GET     /_cluster/upgrade                                     GetUpgradeStatus
    POST    /_cluster/upgrade                                     FinishUpgrade
    GET     /_cluster/rebalance                                   GetRebalanceStatus
    POST    /_cluster/rebalance                                   PauseRebalance
    GET     /_cluster/objects                                     GetObjectLocation
    GET     /_cluster/ok-to-stop                                  CheckOkToStop
    GET     /_cluster/safe-to-destroy                             CheckSafeToDestroy
    GET     /_cluster/lost-objects                                ListLostObjects
    GET     /_cluster/layout                                      GetLayoutPlan
    GET     /_geo/status                                          GetRegionStatus
    GET     /_geo/verify                                          GetRegionComparison
    POST    /_geo/verify                                          CompareRegions
    POST    /_geo/resolve                                         ResolveRegionGaps
    POST    /_geo/join                                            JoinRegions
    GET     /_geo/conflicts                                       ListConflicts
    POST    /_geo/conflicts/restore                               RestoreConflict
    GET     /_geo/buckets/{name}                                  GetBucketPlacement
    PUT     /_geo/buckets/{name}                                  SetBucketPlacement
"""

_ACCOUNT_TABLE: Final = """
    GET     /_admin/v1/account/buckets                            s3:ListBucket
    GET     /_admin/v1/account/buckets/{name}                     s3:ListBucket
    GET     /_admin/v1/account/buckets/{name}/history             s3:ListBucket
    GET     /_admin/v1/account/features                           none
    GET     /_admin/v1/account/users                              iam:ListUsers
    PATCH   /_admin/v1/account/users/{name}                       iam:UpdateAccessKey
    POST    /_admin/v1/account/policy/check                       none
    POST    /_admin/v1/account/policy/simulate                    s3:GetBucketPolicy
"""
"""The routes that any signed-in user may call. Each handler authorizes the action listed here."""

REQUIRED_ACTIONS: Final = {
    f"{method} {path}": prefix + action
    for prefix, table in (("admin:", _TABLE), ("", _ACCOUNT_TABLE))
    for method, path, action in map(str.split, table.strip().splitlines())
}
"""The action that each route requires, keyed by method and path template."""

ACCOUNT_PATH: Final = "/_admin/v1/account"
REQUEST: Final = "rucket.request"
"""The ASGI scope key that holds the `S3Request` for routes under `ACCOUNT_PATH`."""

SERVICE_KEYS_PATH: Final = "/_admin/v1/service-keys"
ACCESS: Final = "rucket.access"
"""The ASGI scope key that holds the `Access` of a request. For service keys, the route's handler
authorizes the request, because only the handler knows who owns the key.
"""

_BUCKET_IN_DOCUMENT: Final = frozenset({"admin:ResolveRegionGaps", "admin:RestoreConflict"})
_NOT_AN_ADMINISTRATOR: Final = (
    "You do not have permission to use the admin API. Use the root user's credentials, "
    "or grant this admin action to a user or role in the root user's account."
)


class _BucketDocument(msgspec.Struct):
    bucket: str


def authorize_route(
    settings: ServiceSettings, routes: Sequence[BaseRoute], scope: Scope, request: S3Request
) -> None:
    """Checks that the requester may use the route that `scope` selects.

    If no action is defined for a request, for example because its path is unknown, only the root
    user may send it.

    Raises:
        AccessDenied: The request is not allowed.
    """
    action, bucket = _action_of(routes, scope)
    is_signed = not request.requester.is_anonymous
    if action is None:
        if not request.requester.is_root:
            raise AccessDenied(_NOT_AN_ADMINISTRATOR)
    elif is_signed and scope["path"].startswith(f"{ACCOUNT_PATH}/"):
        scope[REQUEST] = replace(request, bucket=None, key=None)
    else:
        scope[ACCESS] = access = access_of(request, action)
        is_deferred = scope["path"].startswith(SERVICE_KEYS_PATH) or action in _BUCKET_IN_DOCUMENT
        if not (is_signed and is_deferred):
            _authorize(settings, access, bucket)


def authorize_document(settings: ServiceSettings, scope: Scope, body: bytes) -> None:
    """Completes `authorize_route` for a route whose bucket is named in the request body.

    Raises:
        AccessDenied: The request is not allowed.
    """
    access: Access | None = scope.get(ACCESS)
    if access is not None and access.action in _BUCKET_IN_DOCUMENT:
        try:
            bucket = decode_document(body, _BucketDocument).bucket
        except S3Error:
            bucket = ""  # The handler reports the error to a requester who may use any bucket.
        _authorize(settings, access, bucket)


def _authorize(settings: ServiceSettings, access: Access, bucket: str) -> None:
    try:
        authorize_admin_action(settings, access, bucket)
    except AccessDenied:
        if is_in_root_account(settings, access.requester):
            raise
        raise AccessDenied(_NOT_AN_ADMINISTRATOR) from None


def _action_of(routes: Sequence[BaseRoute], scope: Scope) -> tuple[str | None, str]:
    """Returns the action that the request's route requires, and the bucket that it may concern.

    Routes and parameters are parsed just as the router parses them, so both values always belong to
    the handler that will run.
    """
    for route in routes:
        match, found = route.matches(dict(scope))
        if isinstance(route, Route) and match is Match.FULL:
            named = found["path_params"] or QueryParams(scope["query_string"])
            bucket = named.get("name" if "{name}" in route.path_format else "bucket", "")
            return REQUIRED_ACTIONS.get(f"{scope['method']} {route.path_format}"), bucket
    return None, ""
