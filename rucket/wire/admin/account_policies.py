"""Validates and simulates policies for users who have no admin permissions."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidArgument, MalformedPolicy, NoSuchUser
from rucket.policy.actions import IDENTITY_ACTIONS
from rucket.policy.bucket_policy import check_policy
from rucket.policy.identity_policy import ActionPatterns, check_identity_policy
from rucket.policy.requester import ANONYMOUS
from rucket.policy.trust_document import check_trust_policy
from rucket.service.authorization.decision import authorize_action
from rucket.service.authorization.simulation import with_role_session
from rucket.service.identity.users import find_requester
from rucket.service.s3.buckets import head_bucket
from rucket.wire.admin.account_access import access_to, is_permitted, permitted_bucket, requester_of
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.policy_simulation import Simulation, simulate
from rucket.wire.admin.routing import NO_ACTION, REQUEST, Deferral, RouteTable
from rucket.wire.iam.call import Call
from rucket.wire.iam.simulation import simulated_requester
from rucket.wire.iam.subjects import find_subject

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.policy.bucket_policy import BucketPolicy
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext

routes: Final = RouteTable()

_S3_ACTIONS: Final = frozenset(map(str.lower, IDENTITY_ACTIONS))
_WARNINGS_MAX: Final = 20


class PolicyCheck(msgspec.Struct, forbid_unknown_fields=True):
    """A policy to validate. A bucket policy also needs the name of its bucket."""

    type: str
    policy: str
    bucket: str = ""


class AccountSimulation(Simulation, forbid_unknown_fields=True):
    """A simulation that can name a role or a group of the account, instead of a user."""

    role: str = ""
    group: str = ""


@routes.add("POST /_admin/v1/account/policy/check", NO_ACTION, Deferral.ACCOUNT)
async def _check(_context: ServiceContext, request: Request) -> Response:
    """Validates a policy without storing it or reading any bucket."""
    payload = decode_document(await request.body(), PolicyCheck)
    if payload.type not in ("bucket", "identity", "trust"):
        raise InvalidArgument("The field `type` must be bucket, identity or trust.")
    if (payload.type == "bucket") != bool(payload.bucket):
        raise InvalidArgument(
            "The field `bucket` is required for a bucket policy, and is not allowed for "
            "other policy types."
        )
    try:
        warnings = _validate(payload)
    except MalformedPolicy as error:
        return json_response({"valid": False, "error": error.message, "warnings": []})
    return json_response({"valid": True, "error": "", "warnings": warnings})


def _validate(payload: PolicyCheck) -> list[str]:
    document = payload.policy.encode()
    if payload.type == "identity":
        return _unknown_actions(check_identity_policy(document))
    if payload.type == "trust":
        check_trust_policy(document)
        return []
    policy = check_policy(document, payload.bucket)
    if policy.is_public:
        return ["This policy makes the bucket public. Anyone can use the access that it allows."]
    return []


@routes.add("POST /_admin/v1/account/policy/simulate", "s3:GetBucketPolicy", Deferral.ACCOUNT)
async def _simulate(context: ServiceContext, request: Request) -> Response:
    """Simulates a request to one of the account's buckets."""
    payload = decode_document(await request.body(), AccountSimulation)
    bucket = permitted_bucket(context, request, payload.bucket, "s3:GetBucketPolicy")
    if payload.policy is not None:
        head_bucket(context, access_to(request, "s3:PutBucketPolicy"), bucket.name)
    principal = ANONYMOUS
    match payload.user, payload.role, payload.group:
        case "", "", "":
            pass
        case user, "", "":
            payload.user = _authorize_user(context, request, user)
        case "", role, "":
            principal = _authorize_record(context, request, "role", role)
        case "", "", group:
            principal = _authorize_record(context, request, "group", group)
        case _:
            raise InvalidArgument("Specify at most one of the fields `user`, `role` and `group`.")
    # The result would otherwise reveal whether the object exists.
    reads_object = is_permitted(request, bucket, "s3:ListBucket")
    return json_response(
        await context.index.resolve(
            simulate, context, payload, reads_object=reads_object, principal=principal
        )
    )


def _authorize_record(context: ServiceContext, request: Request, kind: str, name: str) -> Requester:
    """Returns a session of a role, or a user whose only policies are those of a group."""
    call = Call(request.scope[REQUEST], context, {"Action": "SimulatePrincipalPolicy"})
    if (subject := find_subject(call, kind, name)) is None:
        call.authorize(f"{kind}/{name}")
        raise NoSuchUser(f"Your account has no {kind} named {name}.")
    return with_role_session(simulated_requester(call, subject))


def _authorize_user(context: ServiceContext, request: Request, name: str) -> str:
    """Returns the full name of a user in the requester's account."""
    account_id = requester_of(request).account_id
    access = access_to(request, "iam:SimulatePrincipalPolicy")
    for full_name in (f"{account_id}/{name}", name):
        user = find_requester(context, full_name)
        if user is not None and user.account_id == account_id:
            resource = user.arn if user.identity else user.caller_arn
            if user.user_id != access.requester.user_id:
                tags = {
                    f"{prefix}/{key}": value
                    for prefix in ("aws:ResourceTag", "iam:ResourceTag")
                    for key, value in user.tags
                }
                authorize_action(access.with_values(tags), resource)
            return full_name
    authorize_action(access, f"arn:aws:iam::{account_id}:user/{name}")
    raise NoSuchUser(f"Your account has no user named {name}.")


def _unknown_actions(policy: BucketPolicy) -> list[str]:
    """Returns warnings for ``s3:`` actions that Rucket does not recognize (usually typos)."""
    texts = {
        text: None
        for statement in policy.statements
        if isinstance(statement.actions, ActionPatterns)
        for text in statement.actions.texts
        if text.lower().startswith("s3:") and text.lower() not in _S3_ACTIONS
    }
    return [
        (
            f"The action {text} does not match any S3 action that Rucket supports. Check the "
            "spelling."
        )
        for text in [*texts][:_WARNINGS_MAX]
        if not any(fnmatchcase(action, text.lower()) for action in _S3_ACTIONS)
    ]
