"""Simulates the authorization of a request, using the same evaluator and condition values as a real
request.
"""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING
from urllib.parse import urlencode

import msgspec

from rucket.model.configurations import POLICY
from rucket.model.errors import InvalidArgument, NoSuchUser
from rucket.model.version_ids import parse_version_id
from rucket.service.authorization.actions import ACTIONS, ACTIONS_WITHOUT_VERSION, OBJECT_ACTIONS
from rucket.service.authorization.bucket_policy import check_policy
from rucket.service.authorization.decision import Decision, decide
from rucket.service.authorization.explanations import explain
from rucket.service.authorization.requester import ANONYMOUS
from rucket.service.identity.users import account_id_of, find_requester
from rucket.service.s3.buckets import existing_bucket
from rucket.state.object_versions import find_version
from rucket.state.rows import find_object
from rucket.wire.http.request_target import parse_query
from rucket.wire.http.timestamps import format_basic
from rucket.wire.s3.protocol.body import NO_BODY
from rucket.wire.s3.protocol.operation import S3Request
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.gateway import ServiceContext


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
    gateway: ServiceContext, wanted: Simulation, *, reads_object: bool = True
) -> dict[str, object]:
    """Returns the authorization decision and its reason.

    Args:
        reads_object: whether the object's owner, ACL and tags are taken into account.

    Raises:
        InvalidArgument, NoSuchBucket, NoSuchUser, MalformedPolicy: the simulation is invalid.
    """
    names = {action.lower(): action for action in ACTIONS}
    action = names.get(wanted.action.lower())
    if action is None:
        raise InvalidArgument(
            f"The action {wanted.action} is not a bucket or object action. Use an action such as "
            "s3:GetObject."
        )
    if (action in OBJECT_ACTIONS) != bool(wanted.key):
        about = (
            "an object, so a key is required"
            if action in OBJECT_ACTIONS
            else "a bucket, so a key is not allowed"
        )
        raise InvalidArgument(f"The action {action} applies to {about}.")
    request = _request(gateway, wanted)
    access = access_of(request, action)
    with gateway.index.snapshot() as snapshot:
        bucket = existing_bucket(snapshot, wanted.bucket)
        request.owner_accounts[bucket.owner_id] = account_id_of(
            gateway.settings, snapshot, bucket.owner_id
        )
        metadata = None
        is_about_version = reads_object and action in OBJECT_ACTIONS - ACTIONS_WITHOUT_VERSION
        if is_about_version:
            metadata = _find_object(snapshot, bucket, wanted)
    if wanted.policy is not None:
        document = wanted.policy.encode()
        check_policy(document, bucket.name)
        configurations = {**bucket.configurations, POLICY: document}
        bucket = msgspec.structs.replace(bucket, configurations=configurations)
    response = _explain(decide(access, bucket, metadata))
    if is_about_version:
        response["object_exists"] = metadata is not None
    return response


def _request(gateway: ServiceContext, wanted: Simulation) -> S3Request:
    """Builds the request as if it had just been signed with an Authorization header."""
    now_ms = gateway.clock.wall_ms()
    requester, headers = ANONYMOUS, {}
    if wanted.user:
        found = find_requester(gateway, wanted.user)
        if found is None:
            raise NoSuchUser
        requester = found
        headers = {"authorization": "AWS4-HMAC-SHA256", "x-amz-date": format_basic(now_ms)}
    try:
        address = ipaddress.ip_address(wanted.source_ip)
    except ValueError as error:
        raise InvalidArgument(
            f"The source address {wanted.source_ip} is not an IP address."
        ) from error
    version = {"versionId": wanted.version_id} if wanted.version_id else {}
    return S3Request(
        method="PUT" if wanted.action.lower() == "s3:putobject" else "",
        bucket=wanted.bucket,
        key=wanted.key or None,
        query=parse_query(urlencode(version | wanted.query).encode()),
        headers=headers | {name.lower(): value for name, value in wanted.headers.items()},
        requester=requester,
        body=NO_BODY,
        raw_path="",
        scheme="https" if wanted.secure_transport else "http",
        host="",
        request_id="",
        remote=f"[{address}]:0",
        received_ms=now_ms,
        region=gateway.settings.region,
        tls_version="TLSv1.3" if wanted.secure_transport else "",
    )


def _find_object(
    snapshot: Snapshot, bucket: BucketInfo, wanted: Simulation
) -> ObjectMetadata | None:
    if not wanted.version_id:
        return find_object(snapshot, bucket.bucket_id, wanted.key)
    version = parse_version_id(wanted.version_id)
    found = find_version(snapshot, bucket.bucket_id, wanted.key, version)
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
