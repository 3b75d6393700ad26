"""Simulates the authorization of a request, using the same evaluator and condition values as a real
request.
"""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING
from urllib.parse import urlencode

import msgspec

from rucket.model.errors import InvalidArgument, NoSuchUser
from rucket.policy.actions import ACTIONS, ACTIONS_WITHOUT_VERSION, OBJECT_ACTIONS
from rucket.policy.requester import ANONYMOUS
from rucket.service.admin.user_names import stored_user_name
from rucket.service.authorization.decision import Decision, decide
from rucket.service.authorization.explanations import explain
from rucket.service.identity.policy_principals import with_draft_policy
from rucket.service.identity.principals import resolve_user
from rucket.service.identity.users import account_id_of, find_requester
from rucket.service.s3.buckets import existing_bucket
from rucket.service.sessions.revocation import user_id_of
from rucket.state.rows import find_object
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.version_aliases import resolve_version_id
from rucket.wire.http.request_target import parse_query
from rucket.wire.http.timestamps import format_basic
from rucket.wire.s3.protocol.body import NO_BODY
from rucket.wire.s3.protocol.operation import S3Request
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


class Simulation(msgspec.Struct, forbid_unknown_fields=True):
    """A simulated request.

    Attributes:
        user: the requester. Empty for an anonymous request.
        headers, query: extra headers and query parameters, for policy conditions that test them.
        policy: a policy to evaluate instead of the bucket's policy, or None.
    """

    action: str
    bucket: str
    key: str = ""
    version_id: str = ""
    user: str = ""
    source_ip: str = "127.0.0.1"
    secure_transport: bool = True
    headers: dict[str, str] = {}
    query: dict[str, str] = {}
    policy: str | None = None


def simulate(
    context: ServiceContext,
    simulation: Simulation,
    *,
    reads_object: bool = True,
    principal: Requester = ANONYMOUS,
) -> dict[str, object]:
    """Returns the authorization decision and its reason.

    Args:
        reads_object: whether the object's owner, ACL and tags are taken into account.
        principal: the requester, if the simulation names no user.

    Raises:
        InvalidArgument, NoSuchBucket, NoSuchUser, MalformedPolicy: the simulation is invalid.
    """
    names = {action.lower(): action for action in ACTIONS}
    action = names.get(simulation.action.lower())
    if action is None:
        raise InvalidArgument(
            f"The action {simulation.action} is not a bucket or object action. Use an action "
            "such as s3:GetObject."
        )
    if (action in OBJECT_ACTIONS) != bool(simulation.key):
        if action in OBJECT_ACTIONS:
            raise InvalidArgument(
                f"The action {action} applies to an object, so an object key is required."
            )
        raise InvalidArgument(
            f"The action {action} applies to a bucket, so an object key is not allowed."
        )
    request = _request(context, simulation, principal)
    access = access_of(request, action)
    with context.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, simulation.bucket)
        request.owner_accounts[bucket.owner_id] = account_id_of(
            context.settings, snapshot, bucket.owner_id
        )
        metadata = None
        targets_version = reads_object and action in OBJECT_ACTIONS - ACTIONS_WITHOUT_VERSION
        if targets_version:
            metadata = _find_object(snapshot, bucket, simulation)
    if simulation.policy is not None:
        bucket = with_draft_policy(context, bucket, simulation.policy)
    requester = request.requester
    if simulation.user and resolve_user(context, user_id_of(requester)) is None:
        return {
            "allowed": False,
            "decided_by": "user_disabled",
            "reason": "the user is disabled",
            "message": "The user is disabled, so all of its requests are refused.",
        }
    response = _explain(decide(access, bucket, metadata))
    if targets_version:
        response["object_exists"] = metadata is not None
    return response


def _request(context: ServiceContext, simulation: Simulation, requester: Requester) -> S3Request:
    """Builds the request as if it had just been signed with an Authorization header."""
    now_ms = context.clock.wall_ms()
    headers = {}
    if simulation.user:
        found = find_requester(context, stored_user_name(context, simulation.user))
        if found is None:
            raise NoSuchUser(
                f"There is no user {simulation.user}. Specify an IAM user as ACCOUNT/NAME."
            )
        requester = found
    if not requester.is_anonymous:
        headers = {"authorization": "AWS4-HMAC-SHA256", "x-amz-date": format_basic(now_ms)}
    try:
        address = ipaddress.ip_address(simulation.source_ip)
    except ValueError as error:
        raise InvalidArgument(
            f"The source address {simulation.source_ip} is not an IP address."
        ) from error
    version = {"versionId": simulation.version_id} if simulation.version_id else {}
    return S3Request(
        method="PUT" if simulation.action.lower() == "s3:putobject" else "",
        bucket=simulation.bucket,
        key=simulation.key or None,
        query=parse_query(urlencode(version | simulation.query).encode()),
        headers=headers | {name.lower(): value for name, value in simulation.headers.items()},
        requester=requester,
        body=NO_BODY,
        raw_path="",
        scheme="https" if simulation.secure_transport else "http",
        host="",
        request_id="",
        remote=f"[{address}]:0",
        received_ms=now_ms,
        region=context.settings.region,
        tls_version="TLSv1.3" if simulation.secure_transport else "",
    )


def _find_object(
    snapshot: Snapshot, bucket: BucketInfo, simulation: Simulation
) -> ObjectMetadata | None:
    if not simulation.version_id:
        return find_object(snapshot, bucket.bucket_id, simulation.key)
    version = resolve_version_id(snapshot, bucket, simulation.key, simulation.version_id)
    found = find_version(snapshot, bucket.bucket_id, simulation.key, version)
    return None if found is None else found[0]


def _explain(decision: Decision) -> dict[str, object]:
    name = decision.reason.name.lower()
    response: dict[str, object] = {
        "allowed": decision.is_allowed,
        "decided_by": name,
        "reason": decision.reason.value,
        "message": explain(name, decision.policy, decision.statement_name),
    }
    if decision.policy:
        response["policy"] = decision.policy
    if (statement := decision.statement) is not None:
        response["statement"] = {
            "number": statement.number,
            "sid": statement.sid,
            "effect": statement.effect.value,
        }
    if (grant := decision.grant) is not None:
        response["grant"] = {
            "permission": grant.permission,
            "grantee": grant.grantee_id or grant.group,
        }
    return response
