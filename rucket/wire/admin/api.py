"""The JSON admin API.

``/_admin/v1`` manages users, access keys, permissions, bucket replication and devices.
``/_cluster`` manages the nodes of a cluster, and ``/_geo`` manages regions
(`rucket.wire.admin.geo`).

Before any code here runs, the application has verified the signature and the whole request body,
and it has called `AdminApi.authorize`. Errors have the form
``{"error": {"code": …, "message": …}}``.
"""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

import msgspec
from starlette.applications import Starlette
from starlette.responses import Response

from rucket.model.errors import InvalidArgument, MethodNotAllowed, NoSuchUser, S3Error
from rucket.ports.jobs import JobName
from rucket.service.admin import (
    bucket_administration,
    cluster_administration,
    cluster_secrets,
    device_administration,
    job_administration,
    master_keys,
)
from rucket.service.admin.device_safety import check_targets
from rucket.service.admin.failure_tolerance import current_tolerance
from rucket.service.admin.layout_plan import plan_layout
from rucket.service.admin.machine_devices import list_machine_devices
from rucket.service.admin.name_search import search_account_names
from rucket.service.admin.node_safety import Check
from rucket.service.admin.object_location import locate_object
from rucket.service.admin.redundancy_survey import find_lost_objects
from rucket.service.admin.replication_progress import report_targets
from rucket.service.admin.upgrades import finish_upgrade, get_upgrade
from rucket.service.authorization.admin_actions import (
    PAUSE_AUDIT_LOG,
    authorize_admin_action,
)
from rucket.service.bucket_replication.administration import retry_replication
from rucket.service.identity import user_administration
from rucket.service.identity.user_administration import NewAccessKey, UserRequest, UserView
from rucket.wire.admin import (
    account,
    account_policies,
    compatibility,
    events,
    geo,
    limits,
    monitoring,
    service_keys,
    sessions,
    setting_routes,
)
from rucket.wire.admin.documents import JSON, decode_document, json_response
from rucket.wire.admin.paging import page_query
from rucket.wire.admin.policy_simulation import Simulation, simulate
from rucket.wire.admin.routing import ACCESS, RouteTable, authorize_document, authorize_route
from rucket.wire.s3.protocol.error_document import message_of, status_of
from rucket.wire.s3.protocol.operation import S3Response

if TYPE_CHECKING:
    from starlette.requests import Request

    from rucket.ports.asgi import Message, Scope
    from rucket.ports.cluster import NodeWork
    from rucket.service.context import GatewayContext
    from rucket.wire.s3.protocol.operation import S3Request

routes: Final = RouteTable()

ADMIN_BUCKETS = frozenset({"_admin", "_cluster", "_geo"})
"""The first path segments of the admin API. They appear where a bucket name would, but they are not
valid bucket names.
"""

CLUSTER_STATUS_PATH = b"/_cluster/status"
"""The path of the status route. It is served from this node's local state, because it must work
when the cluster is unavailable.
"""

BODY_SIZE_BYTES_MAX = 64 * 1024


class _CreateUser(msgspec.Struct, forbid_unknown_fields=True):
    name: str
    display_name: str = ""
    email: str = ""
    canonical_id: str = ""
    access_key_id: str = ""
    secret_access_key: str = ""
    create_access_key: bool = True


class _UpdateUser(msgspec.Struct, forbid_unknown_fields=True):
    display_name: str | None = None
    email: str | None = None
    disabled: bool | None = None


class _ChangeBucketOwner(msgspec.Struct, forbid_unknown_fields=True):
    user: str


class _CreateAccessKey(msgspec.Struct, forbid_unknown_fields=True):
    access_key_id: str = ""
    secret_access_key: str = ""


class _AddNode(msgspec.Struct, forbid_unknown_fields=True):
    name: str
    address: str
    may_vote: bool = True
    dry_run: bool = False


class _Maintenance(msgspec.Struct, forbid_unknown_fields=True):
    duration_s: float


class _SetPaused(msgspec.Struct, forbid_unknown_fields=True):
    paused: bool


class _RetryReplication(msgspec.Struct, forbid_unknown_fields=True):
    all: bool = False


@routes.add("GET /_admin/v1/info", "admin:GetServerInfo")
async def _info(context: GatewayContext, _request: Request) -> Response:
    settings = context.settings
    started_at = datetime.fromtimestamp(settings.started_at_ms / 1000, UTC)
    return json_response(
        {
            "version": settings.version,
            "region": settings.region,
            "node_id": settings.node_id,
            "started_at": started_at.isoformat(timespec="milliseconds"),
        }
    )


@routes.add("GET /_cluster/status", "admin:GetClusterStatus")
async def _cluster_status(context: GatewayContext, _request: Request) -> Response:
    return json_response(await cluster_administration.get_cluster_view(context))


@routes.add("GET /_cluster/nodes", "admin:ListNodes")
@routes.add("POST /_cluster/nodes", "admin:AddNode")
async def _nodes(context: GatewayContext, request: Request) -> Response:
    if request.method == "GET":
        nodes = await cluster_administration.list_nodes(context)
        placement = cluster_administration.get_placement(context)
        node_objects = [
            {**msgspec.structs.asdict(node), "left": _backlog_object(node.work)} for node in nodes
        ]
        return json_response(
            {
                "nodes": node_objects,
                "placement": placement,
                "tolerance": await current_tolerance(context),
            }
        )
    payload = decode_document(await request.body(), _AddNode)
    change = await cluster_administration.add_node(
        context,
        payload.name,
        payload.address,
        may_vote=payload.may_vote,
        is_planned=payload.dry_run,
    )
    return json_response(change, status=200 if payload.dry_run else 201)


@routes.add("DELETE /_cluster/nodes/{name}", "admin:RemoveNode")
async def _node(context: GatewayContext, request: Request) -> Response:
    change = await cluster_administration.remove_node(
        context,
        request.path_params["name"],
        is_lost=_flag(request, "force"),
        is_planned=_flag(request, "dry_run"),
    )
    return json_response(change)


@routes.add("GET /_cluster/upgrade", "admin:GetUpgradeStatus")
@routes.add("POST /_cluster/upgrade", "admin:FinishUpgrade")
async def _upgrade(context: GatewayContext, request: Request) -> Response:
    """Reports the state of the upgrade to this release. A POST finalizes the upgrade."""
    operation = get_upgrade if request.method == "GET" else finish_upgrade
    return json_response(await operation(context))


@routes.add("POST /_cluster/nodes/{name}/maintenance", "admin:SetNodeMaintenance")
async def _maintenance(context: GatewayContext, request: Request) -> Response:
    name = request.path_params["name"]
    payload = decode_document(await request.body(), _Maintenance)
    until_ms = await cluster_administration.announce_maintenance(context, name, payload.duration_s)
    return json_response({"name": name, "maintenance_until_ms": until_ms})


@routes.add("GET /_cluster/objects", "admin:GetObjectLocation")
async def _object(context: GatewayContext, request: Request) -> Response:
    """Locates an object. The key is a query parameter because it can contain any character."""
    query = request.query_params
    if not (query.get("bucket") and query.get("key")):
        raise InvalidArgument("The bucket and key parameters are required.")
    location = await locate_object(context, query["bucket"], query["key"], query.get("version_id"))
    return json_response(location)


@routes.add("GET /_cluster/rebalance", "admin:GetRebalanceStatus")
@routes.add("POST /_cluster/rebalance", "admin:PauseRebalance")
async def _rebalance(context: GatewayContext, request: Request) -> Response:
    if request.method == "GET":
        rebalance = await cluster_administration.get_rebalance(context)
    else:
        payload = decode_document(await request.body(), _SetPaused)
        rebalance = await cluster_administration.pause_rebalance(context, is_paused=payload.paused)
    backlogs = {
        name: _backlog_object(work, is_counting=name in rebalance.counting)
        for name, work in rebalance.nodes.items()
    }
    return json_response({**msgspec.structs.asdict(rebalance), "left": backlogs})


@routes.add("GET /_cluster/ok-to-stop", "admin:CheckOkToStop")
async def _ok_to_stop(context: GatewayContext, request: Request) -> Response:
    return await _check_nodes(context, request, Check.STOP)


@routes.add("GET /_cluster/safe-to-destroy", "admin:CheckSafeToDestroy")
async def _safe_to_destroy(context: GatewayContext, request: Request) -> Response:
    check = Check.DESTROY_STRICTLY if _flag(request, "strict") else Check.DESTROY
    return await _check_nodes(context, request, check)


async def _check_nodes(context: GatewayContext, request: Request, check: Check) -> Response:
    cluster_administration.cluster_of(context)
    names = ",".join(request.query_params.getlist("nodes")).split(",")
    if not all(names):
        raise InvalidArgument("Specify the nodes to check, for example ?nodes=node-1,node-2.")
    return json_response(await check_targets(context, names, check))


@routes.add("GET /_cluster/layout", "admin:GetLayoutPlan")
async def _layout(context: GatewayContext, request: Request) -> Response:
    unit = request.query_params.get("fragments_per", "")
    return json_response(await plan_layout(context, unit))


@routes.add("GET /_cluster/lost-objects", "admin:ListLostObjects")
async def _lost_objects(context: GatewayContext, request: Request) -> Response:
    cluster_administration.cluster_of(context)
    try:
        start = bytes.fromhex(request.query_params.get("after", ""))
    except ValueError as error:
        raise InvalidArgument(
            "The parameter `after` is invalid. Use the `next` value from the previous response."
        ) from error
    return json_response(await find_lost_objects(context, start))


@routes.add("GET /_admin/v1/buckets", "admin:ListBuckets")
async def _buckets(context: GatewayContext, request: Request) -> Response:
    buckets, after = bucket_administration.list_buckets(
        context, request.query_params.get("after", "")
    )
    return json_response({"buckets": buckets, "next": after})


@routes.add("PUT /_admin/v1/buckets/{name}/owner", "admin:ChangeBucketOwner")
async def _change_bucket_owner(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body(), _ChangeBucketOwner)
    name = request.path_params["name"]
    return json_response(await bucket_administration.transfer_bucket(context, name, payload.user))


@routes.add("POST /_admin/v1/buckets/{name}/ignore-acls", "admin:IgnoreBucketAcls")
async def _ignore_acls(context: GatewayContext, request: Request) -> Response:
    name = request.path_params["name"]
    return json_response(await bucket_administration.ignore_acls(context, name))


@routes.add("GET /_admin/v1/devices", "admin:ListDevices")
async def _devices(context: GatewayContext, _request: Request) -> Response:
    if context.settings.is_one_machine:
        return json_response(await list_machine_devices(context))
    return json_response({"devices": await device_administration.list_devices(context)})


@routes.add("DELETE /_admin/v1/devices/{number:int}", "admin:ForgetDevice")
async def _device(context: GatewayContext, request: Request) -> Response:
    await device_administration.forget_device(context, request.path_params["number"])
    return Response(status_code=204)


@routes.add("POST /_admin/v1/devices/{number:int}/replace", "admin:ForgetDevice")
async def _replace(context: GatewayContext, request: Request) -> Response:
    await device_administration.replace_device(context, request.path_params["number"])
    return Response(status_code=204)


@routes.add("GET /_admin/v1/devices/{number:int}/losses", "admin:ListDeviceLosses")
async def _losses(context: GatewayContext, request: Request) -> Response:
    losses = await device_administration.find_losses(
        context, request.path_params["number"], request.query_params.get("after", "")
    )
    if losses is None:
        return json_response({"objects": [], "next": "", "others_have_copies": True})
    return json_response(
        {"objects": losses.objects, "next": losses.next, "others_have_copies": False}
    )


@routes.add("GET /_admin/v1/master-keys", "admin:ListMasterKeys")
async def _master_keys(context: GatewayContext, _request: Request) -> Response:
    return json_response(await master_keys.list_master_keys(context))


@routes.add("GET /_admin/v1/cluster-secrets", "admin:ListClusterSecrets")
async def _cluster_secrets(context: GatewayContext, _request: Request) -> Response:
    return json_response(await cluster_secrets.report_secrets(context))


@routes.add("GET /_admin/v1/jobs", "admin:ListJobs")
async def _jobs(context: GatewayContext, _request: Request) -> Response:
    return json_response(await job_administration.list_jobs(context))


@routes.add("POST /_admin/v1/jobs/{name}", "admin:PauseJob")
async def _job(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body(), _SetPaused)
    name = request.path_params["name"]
    if payload.paused and name == JobName.AUDIT:
        pausing = msgspec.structs.replace(request.scope[ACCESS], action=PAUSE_AUDIT_LOG)
        authorize_admin_action(context.settings, pausing)
    return json_response(
        await job_administration.set_job_paused(context, name, is_paused=payload.paused)
    )


@routes.add("POST /_admin/v1/jobs/{name}/start", "admin:StartJob")
async def _start_job(context: GatewayContext, request: Request) -> Response:
    await job_administration.run_job(context, request.path_params["name"])
    return Response(status_code=202)


@routes.add("POST /_admin/v1/policy/simulate", "admin:SimulatePolicy")
async def _simulate(context: GatewayContext, request: Request) -> Response:
    return json_response(
        await context.index.resolve(
            simulate, context, decode_document(await request.body(), Simulation)
        )
    )


@routes.add("GET /_admin/v1/replication/{bucket}", "admin:GetReplicationStatus")
async def _replication(context: GatewayContext, request: Request) -> Response:
    return json_response({"targets": await report_targets(context, request.path_params["bucket"])})


@routes.add("POST /_admin/v1/replication/{bucket}/retry", "admin:RetryReplication")
async def _retry_replication(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body() or b"{}", _RetryReplication)
    bucket = request.path_params["bucket"]
    targets = await retry_replication(context, bucket, compares_all=payload.all)
    return json_response({"targets": targets})


@routes.add("GET /_admin/v1/users", "admin:ListUsers")
async def _users(context: GatewayContext, request: Request) -> Response:
    if request.query_params.keys() & {"search", "after", "limit"}:
        return await _page_of_users(context, request)
    views = await user_administration.list_users(context)
    return json_response({"users": [_user_object(view) for view in views]})


async def _page_of_users(context: GatewayContext, request: Request) -> Response:
    names, after = await search_account_names(context, page_query(request))
    users = []
    for name in names:
        with suppress(NoSuchUser):  # The user was deleted during the search.
            users.append(_user_object(user_administration.get_user(context, name)))
    return json_response({"users": users, "next": after})


@routes.add("POST /_admin/v1/users", "admin:CreateUser")
async def _create_user(context: GatewayContext, request: Request) -> Response:
    payload = decode_document(await request.body(), _CreateUser)
    access_key: NewAccessKey | None = None
    if payload.create_access_key:
        access_key = user_administration.new_access_key(
            context, payload.access_key_id, payload.secret_access_key
        )
    elif payload.access_key_id or payload.secret_access_key:
        raise InvalidArgument(
            "The request specifies an access key, but create_access_key is false."
        )
    view = await user_administration.create_user(
        context,
        UserRequest(payload.name, payload.canonical_id, payload.display_name, payload.email),
        access_key,
    )
    return json_response({**_user_object(view), **_access_key_object(access_key)}, status=201)


@routes.add("GET /_admin/v1/users/{name}", "admin:GetUser")
@routes.add("PATCH /_admin/v1/users/{name}", "admin:UpdateUser")
@routes.add("DELETE /_admin/v1/users/{name}", "admin:DeleteUser")
async def _user(context: GatewayContext, request: Request) -> Response:
    name = request.path_params["name"]
    if request.method == "DELETE":
        await user_administration.delete_user(context, name)
        return Response(status_code=204)
    if request.method == "PATCH":
        payload = decode_document(await request.body(), _UpdateUser)
        view = await user_administration.update_user(
            context,
            name,
            payload.display_name,
            payload.email,
            is_disabled=payload.disabled,
        )
        return json_response(_user_object(view))
    return json_response(_user_object(user_administration.get_user(context, name)))


@routes.add("GET /_admin/v1/users/{name}/access-keys", "admin:ListAccessKeys")
@routes.add("POST /_admin/v1/users/{name}/access-keys", "admin:CreateAccessKey")
async def _access_keys(context: GatewayContext, request: Request) -> Response:
    name = request.path_params["name"]
    if request.method == "POST":
        payload = decode_document(await request.body() or b"{}", _CreateAccessKey)
        access_key = user_administration.new_access_key(
            context, payload.access_key_id, payload.secret_access_key
        )
        await user_administration.create_access_key(context, name, access_key)
        return json_response(_access_key_object(access_key), status=201)
    view = user_administration.get_user(context, name)
    return json_response({"access_keys": _user_object(view)["access_keys"]})


@routes.add("DELETE /_admin/v1/users/{name}/access-keys/{access_key_id}", "admin:DeleteAccessKey")
async def _access_key(context: GatewayContext, request: Request) -> Response:
    await user_administration.delete_access_key(
        context, request.path_params["name"], request.path_params["access_key_id"]
    )
    return Response(status_code=204)


ROUTES: Final = (
    *routes,
    *account.routes,
    *account_policies.routes,
    *compatibility.routes,
    *events.routes,
    *geo.routes,
    *limits.routes,
    *monitoring.routes,
    *service_keys.routes,
    *sessions.routes,
    *setting_routes.routes,
)
REQUIRED_ACTIONS: Final = {f"{each.method} {each.path_format}": each.action for each in ROUTES}
"""The action that each route declares, keyed by method and path template."""


class AdminApi:
    """Routes admin requests to their handlers."""

    def __init__(self, context: GatewayContext) -> None:
        self._context = context
        self._application = Starlette(
            routes=ROUTES,
            exception_handlers={S3Error: _render_error, 404: _no_such_path, 405: _wrong_method},
        )
        self._application.state.context = context

    def authorize(self, scope: Scope, request: S3Request) -> None:
        """See `authorize_route`."""
        authorize_route(self._context.settings, ROUTES, scope, request)

    async def handle(self, scope: Scope, body: bytes) -> S3Response:
        """Executes a request that has passed `authorize`."""
        authorize_document(self._context.settings, ROUTES, scope, body)
        exchange = _InProcessCall(body)
        await self._application(dict(scope), exchange.receive, exchange.send)
        return exchange.response


def error_response(error: S3Error) -> S3Response:
    """Formats an error as an admin API response."""
    return S3Response(
        status=status_of(error), headers=[("content-type", JSON)], body=_error_body(error)
    )


class _InProcessCall:
    """Passes a request to the admin router and collects the response."""

    def __init__(self, body: bytes) -> None:
        self._body = body
        self.response = S3Response(status=500)

    async def receive(self) -> Message:
        body, self._body = self._body, b""
        return {"type": "http.request", "body": body, "more_body": False}

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self.response.status = message["status"]
            self.response.headers = [
                (name.decode("latin-1"), value.decode("latin-1"))
                for name, value in message["headers"]
            ]
        else:
            assert isinstance(self.response.body, bytes)
            self.response.body += message.get("body", b"")


def _flag(request: Request, name: str) -> bool:
    text = request.query_params.get(name, "false")
    if text not in ("true", "false"):
        raise InvalidArgument(f"The parameter `{name}` is {text!r}, but must be true or false.")
    return text == "true"


def _user_object(view: UserView) -> dict[str, object]:
    return {
        "name": view.name,
        "canonical_id": view.canonical_id,
        "account_id": view.account_id,
        "display_name": view.display_name,
        "email": view.email,
        "source": "config" if view.is_configured else "api",
        "disabled": view.is_disabled,
        "access_keys": [{"access_key_id": key} for key in view.access_key_ids],
    }


def _backlog_object(
    work: NodeWork | None, *, is_counting: bool = False
) -> dict[str, int | None] | None:
    """Returns a node's backlog as a dictionary, for the `left` field of a response.

    The `work` and `nodes` fields also report the backlog, but as JSON arrays without field names.
    """
    if work is None:
        return None
    is_unknown = is_counting and not work.missing_blobs
    unknown = {"missing_blobs": None, "missing_bytes": None} if is_unknown else {}
    return msgspec.structs.asdict(work) | unknown


def _access_key_object(access_key: NewAccessKey | None) -> dict[str, str]:
    if access_key is None:
        return {}
    return {
        "access_key_id": access_key.access_key_id,
        "secret_access_key": access_key.secret_access_key,
    }


def _error_body(error: S3Error) -> bytes:
    return msgspec.json.encode({"error": {"code": error.code, "message": message_of(error)}})


async def _render_error(_request: Request, error: Exception) -> Response:
    assert isinstance(error, S3Error)
    return Response(_error_body(error), status_code=status_of(error), media_type=JSON)


async def _no_such_path(_request: Request, _error: Exception) -> Response:
    body = {
        "error": {"code": "NoSuchPath", "message": "The admin API has no endpoint at this path."}
    }
    return json_response(body, status=404)


async def _wrong_method(request: Request, _error: Exception) -> Response:
    return await _render_error(request, MethodNotAllowed())
