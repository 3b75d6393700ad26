"""The user-related subset of the IAM API, and the STS GetCallerIdentity call that most tools make.

::

    POST /            Action=CreateUser&UserName=backup&Version=2010-05-08

Parameters are form-encoded and responses are XML. The signature covers the hash of the body, which
is not sent in a header. Rucket has no groups, roles or identity providers, so their lists are empty
and they cannot be created. Source: IAM API Reference, and AWS Security Token Service API Reference,
"GetCallerIdentity".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeAlias
from urllib.parse import quote

from rucket.model.errors import (
    AccessDenied,
    InvalidAccessKeyId,
    InvalidAction,
    InvalidClientTokenId,
    MissingAuthenticationToken,
    NoSuchEntity,
    S3Error,
    ValidationError,
)
from rucket.model.hlc import physical_ms_of
from rucket.service.authorization.bucket_policy import Effect
from rucket.service.authorization.identity_policy import decide_by_policies
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.authorization.policy_conditions import ExtendedContext
from rucket.service.identity import iam
from rucket.wire.http.headers import parse_number
from rucket.wire.http.request_target import parse_query
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.s3.protocol.error_document import message_of, status_of
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.xml.escaping import escape

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from rucket.model.records import IamUser, User
    from rucket.service.gateway import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

BODY_SIZE_BYTES_MAX: Final = 64 * 1024
LIMIT_MAX: Final = 1000

_IAM: Final = "https://iam.amazonaws.com/doc/2010-05-08/"
_STS: Final = "https://sts.amazonaws.com/doc/2011-06-15/"
_WHO_AM_I: Final = "GetCallerIdentity"
_LIMIT: Final = 100
_POLICY_VERSION: Final = "v1"
_EVERYWHERE: Final = ("Action", "Version")
_SENDERS_STATUS_MAX: Final = 499

Value: TypeAlias = "str | bool | dict[str, Value] | list[Value]"
"""A value to render as XML. A dict becomes named elements, and a list becomes members."""


class _Call:
    """An IAM request in progress."""

    def __init__(
        self, request: S3Request, gateway: ServiceContext, parameters: Mapping[str, str]
    ) -> None:
        self.gateway = gateway
        self.requester = request.requester
        self._request = request
        self._parameters = parameters
        self.action = parameters.get("Action", "")

    def text(self, name: str, default: str | None = None) -> str:
        """Returns a parameter, which is required unless it has a default."""
        value = self._parameters.get(name) or default
        if value is None:
            raise ValidationError(f"The request must contain the parameter {name}.")
        return value

    def authorize(self, resource: str) -> None:
        """Checks that the requester may perform this action on a resource in the account.

        Raises:
            AccessDenied: no policy allows the action, or a policy denies it.
        """
        identity = self.requester.identity
        if identity is None:
            return
        action = f"iam:{self.action}"
        arn = f"arn:aws:iam::{self.requester.account_id}:{resource}"
        known = ExtendedContext(
            access_of(self._request, action).known,
            "iam:policyarn",
            self._parameters.get("PolicyArn"),
        )
        statement = decide_by_policies(identity.policies, action, arn, known)
        if statement is None or statement.effect is Effect.DENY:
            raise AccessDenied(
                f"User: {self.requester.arn} is not authorized to perform: {action} on resource: "
                f"{arn}"
            )

    def user(self) -> tuple[User, IamUser]:
        """Authorizes and returns the user that the request names, which defaults to the requester.

        Raises:
            AccessDenied: see `authorize`.
            NoSuchEntity: the user does not exist.
        """
        is_root = self.requester.identity is None
        name = self.text("UserName", "" if is_root else self.requester.name)
        if not name:
            raise ValidationError("UserName is missing. This API cannot modify the account root.")
        user = iam.find_iam_user(self.gateway, self.requester.account_id, name)
        if user is None or user.iam is None:
            self.authorize(f"user/{name}")
            raise NoSuchEntity(f"The user with name {name} cannot be found.")
        self.authorize(f"user{user.iam.path}{user.iam.name}")
        return user, user.iam


# --- users
async def _create_user(call: _Call) -> Value:
    name, path = call.text("UserName"), call.text("Path", "/")
    call.authorize(f"user{path}{name}")
    user = await iam.create_iam_user(call.gateway, call.requester, name, path)
    return {"User": _user(call, user)}


async def _get_user(call: _Call) -> Value:
    requester = call.requester
    if requester.identity is None and not call.text("UserName", ""):
        return {
            "User": {
                "Path": "/",
                "UserName": requester.name,
                "UserId": requester.account_id,
                "Arn": f"arn:aws:iam::{requester.account_id}:root",
                "CreateDate": format_iso8601(0),
            }
        }
    user, _ = call.user()
    return {"User": _user(call, user)}


async def _list_users(call: _Call) -> Value:
    path_prefix = call.text("PathPrefix", "/")
    call.authorize(f"user{path_prefix}")
    page = await iam.list_iam_users(
        call.gateway,
        call.requester.account_id,
        path_prefix=path_prefix,
        after=call.text("Marker", ""),
        limit=_limit(call),
    )
    users = [_user(call, user) for user in page.users]
    return {"Users": [*users], **_rest(page.next_after)}


async def _update_user(call: _Call) -> Value:
    user, known = call.user()
    if call.text("NewUserName", ""):
        raise InvalidAction(
            "Renaming users is not supported. Create a new user and delete this user."
        )
    if path := call.text("NewPath", ""):
        call.authorize(f"user{path}{known.name}")
        await iam.move_iam_user(call.gateway, user, path)
    return {}


# --- access keys
async def _create_access_key(call: _Call) -> Value:
    user, known = call.user()
    made = await iam.add_access_key(call.gateway, user)
    return {
        "AccessKey": {
            "UserName": known.name,
            "AccessKeyId": made.access_key_id,
            "Status": "Active",
            "SecretAccessKey": made.secret_access_key,
            "CreateDate": format_iso8601(call.gateway.clock.wall_ms()),
        }
    }


async def _list_access_keys(call: _Call) -> Value:
    user, known = call.user()
    return {
        "AccessKeyMetadata": [
            {
                "UserName": known.name,
                "AccessKeyId": key.access_key_id,
                "Status": "Inactive"
                if key.access_key_id in known.inactive_access_key_ids
                else "Active",
                "CreateDate": format_iso8601(physical_ms_of(key.created_hlc)),
            }
            for key in iam.access_keys_of(call.gateway, user)
        ],
        **_rest(None),
    }


async def _update_access_key(call: _Call) -> Value:
    user, _ = call.user()
    status = call.text("Status")
    if status not in ("Active", "Inactive"):
        raise ValidationError("Status has to be Active or Inactive.")
    key_id = call.text("AccessKeyId")
    await iam.switch_access_key(call.gateway, user, key_id, is_active=status == "Active")
    return {}


# --- policies
async def _put_user_policy(call: _Call) -> Value:
    user, _ = call.user()
    document = call.text("PolicyDocument").encode()
    await iam.put_policy(call.gateway, user, call.text("PolicyName"), document)
    return {}


async def _get_user_policy(call: _Call) -> Value:
    _, known = call.user()
    name = call.text("PolicyName")
    if name not in known.policies:
        raise NoSuchEntity(f"The user policy with name {name} cannot be found.")
    document = quote(known.policies[name], safe="")
    return {"UserName": known.name, "PolicyName": name, "PolicyDocument": document}


async def _list_user_policies(call: _Call) -> Value:
    _, known = call.user()
    return {"PolicyNames": [*sorted(known.policies)], **_rest(None)}


async def _list_attached_user_policies(call: _Call) -> Value:
    _, known = call.user()
    return {
        "AttachedPolicies": [
            {"PolicyName": arn.rpartition("/")[2], "PolicyArn": arn}
            for arn in known.managed_policies
        ],
        **_rest(None),
    }


async def _list_policies(call: _Call) -> Value:
    call.authorize("policy/")
    managed = [] if call.text("Scope", "All") == "Local" else list(MANAGED_POLICIES)
    return {"Policies": [_policy(arn) for arn in managed], **_rest(None)}


async def _get_policy(call: _Call) -> Value:
    arn = call.text("PolicyArn")
    call.authorize("policy/")
    if arn not in MANAGED_POLICIES:
        raise NoSuchEntity(f"Policy {arn} was not found.")
    return {"Policy": _policy(arn)}


async def _get_policy_version(call: _Call) -> Value:
    arn, version_id = call.text("PolicyArn"), call.text("VersionId")
    call.authorize("policy/")
    if arn not in MANAGED_POLICIES or version_id != _POLICY_VERSION:
        raise NoSuchEntity(f"Policy {arn} version {version_id} does not exist.")
    return {
        "PolicyVersion": {
            "Document": quote(MANAGED_POLICIES[arn], safe=""),
            "VersionId": version_id,
            "IsDefaultVersion": True,
        }
    }


def _changing(
    change: Callable[..., Awaitable[None]], *parameters: str
) -> Callable[[_Call], Awaitable[Value]]:
    """Builds an operation that updates a user from `parameters` and returns an empty result."""

    async def answer(call: _Call) -> Value:
        user, _ = call.user()
        await change(call.gateway, user, *map(call.text, parameters))
        return {}

    return answer


def _nothing(name: str) -> Callable[[_Call], Awaitable[Value]]:
    """Builds an operation that returns an empty list."""

    async def answer(call: _Call) -> Value:
        call.authorize("*")
        return {name: [], **_rest(None)}

    return answer


async def _groups_of_user(call: _Call) -> Value:
    call.user()
    return {"Groups": [], **_rest(None)}


async def _who_am_i(call: _Call) -> Value:
    requester = call.requester
    return {
        "Arn": requester.caller_arn,
        "UserId": requester.user_id,
        "Account": requester.account_id,
    }


_PAGING: Final = "MaxItems Marker"

_OPERATIONS: Final[dict[str, tuple[Callable[[_Call], Awaitable[Value]], str]]] = {
    "AttachUserPolicy": (_changing(iam.attach_policy, "PolicyArn"), "UserName PolicyArn"),
    "CreateAccessKey": (_create_access_key, "UserName"),
    "CreateUser": (_create_user, "UserName Path"),
    "DeleteAccessKey": (_changing(iam.remove_access_key, "AccessKeyId"), "UserName AccessKeyId"),
    "DeleteUser": (_changing(iam.delete_iam_user), "UserName"),
    "DeleteUserPolicy": (_changing(iam.delete_policy, "PolicyName"), "UserName PolicyName"),
    "DetachUserPolicy": (_changing(iam.detach_policy, "PolicyArn"), "UserName PolicyArn"),
    _WHO_AM_I: (_who_am_i, ""),
    "GetPolicy": (_get_policy, "PolicyArn"),
    "GetPolicyVersion": (_get_policy_version, "PolicyArn VersionId"),
    "GetUser": (_get_user, "UserName"),
    "GetUserPolicy": (_get_user_policy, "UserName PolicyName"),
    "ListAccessKeys": (_list_access_keys, f"UserName {_PAGING}"),
    "ListAttachedUserPolicies": (_list_attached_user_policies, f"UserName {_PAGING}"),
    "ListGroups": (_nothing("Groups"), f"PathPrefix {_PAGING}"),
    "ListGroupsForUser": (_groups_of_user, f"UserName {_PAGING}"),
    "ListOpenIDConnectProviders": (_nothing("OpenIDConnectProviderList"), ""),
    "ListPolicies": (_list_policies, f"Scope {_PAGING}"),
    "ListRoles": (_nothing("Roles"), f"PathPrefix {_PAGING}"),
    "ListUserPolicies": (_list_user_policies, f"UserName {_PAGING}"),
    "ListUsers": (_list_users, f"PathPrefix {_PAGING}"),
    "PutUserPolicy": (_put_user_policy, "UserName PolicyName PolicyDocument"),
    "UpdateAccessKey": (_update_access_key, "UserName AccessKeyId Status"),
    "UpdateUser": (_update_user, "UserName NewPath NewUserName"),
}
"""The handler and the accepted parameters of each action."""

UNKNOWN: Final = "UnknownAction"
OPERATIONS: Final = _OPERATIONS.keys() | {UNKNOWN}


def operation_of(form: Mapping[str, str]) -> str:
    """Returns the name in `OPERATIONS` that identifies a request in logs and metrics."""
    action = form.get("Action", "")
    return action if action in _OPERATIONS else UNKNOWN


def read_form(body: bytes) -> dict[str, str]:
    """Parses the parameters of a request.

    Raises:
        ValidationError: the body is not a valid form.
    """
    try:
        return dict(parse_query(body))
    except S3Error as error:
        raise ValidationError("The body isn't a form of percent-encoded UTF-8.") from error


async def answer(
    request: S3Request, gateway: ServiceContext, form: Mapping[str, str]
) -> S3Response:
    """Executes an IAM or STS request.

    Raises:
        S3Error: the request failed.
    """
    if request.requester.is_anonymous:
        raise MissingAuthenticationToken
    call = _Call(request, gateway, form)
    if call.action not in _OPERATIONS:
        raise InvalidAction(f"The operation {call.action or 'without a name'} is not supported.")
    run, parameters = _OPERATIONS[call.action]
    if unknown := {name.partition(".")[0] for name in form} - {*parameters.split(), *_EVERYWHERE}:
        # Reject unknown parameters. Ignoring a permissions boundary, for example, would create an
        # unrestricted user.
        raise ValidationError(f"{call.action} does not support the parameter {min(unknown)}.")
    result = _element(f"{call.action}Result", await run(call))
    metadata = _element("ResponseMetadata", {"RequestId": request.request_id})
    namespace = _STS if call.action == _WHO_AM_I else _IAM
    return _document(200, f"{call.action}Response", namespace, result, metadata)


def error_response(error: S3Error, request_id: str) -> S3Response:
    """Formats an error as an IAM error response."""
    if isinstance(error, InvalidAccessKeyId):
        error = InvalidClientTokenId()
    status = status_of(error)
    said: Value = {
        "Type": "Sender" if status <= _SENDERS_STATUS_MAX else "Receiver",
        "Code": error.code,
        "Message": message_of(error),
    }
    identity = _element("RequestId", request_id)
    return _document(status, "ErrorResponse", _IAM, _element("Error", said), identity)


def _document(status: int, name: str, namespace: str, *parts: str) -> S3Response:
    body = f'<{name} xmlns="{namespace}">{"".join(parts)}</{name}>'.encode()
    return S3Response(status=status, headers=[("content-type", "text/xml")], body=body)


def _element(name: str, value: Value) -> str:
    if isinstance(value, bool):
        value = str(value).lower()
    if isinstance(value, str):
        content = escape(value)
    elif isinstance(value, dict):
        content = "".join(_element(inner, found) for inner, found in value.items())
    else:
        content = "".join(_element("member", item) for item in value)
    return f"<{name}>{content}</{name}>"


def _user(call: _Call, user: User) -> Value:
    assert user.iam is not None, "the root isn't below itself"
    path, name = user.iam.path, user.iam.name
    return {
        "Path": path,
        "UserName": name,
        "UserId": user.canonical_id,
        "Arn": f"arn:aws:iam::{call.requester.account_id}:user{path}{name}",
        "CreateDate": format_iso8601(physical_ms_of(user.created_hlc)),
    }


def _policy(arn: str) -> Value:
    return {
        "PolicyName": arn.rpartition("/")[2],
        "Arn": arn,
        "Path": "/",
        "DefaultVersionId": _POLICY_VERSION,
        "IsAttachable": True,
    }


def _limit(call: _Call) -> int:
    limit = parse_number(call.text("MaxItems", str(_LIMIT)))
    if limit is None or not 1 <= limit <= LIMIT_MAX:
        raise ValidationError(f"MaxItems has to be a number from 1 to {LIMIT_MAX}.")
    return limit


def _rest(next_after: str | None) -> dict[str, Value]:
    if next_after is None:
        return {"IsTruncated": False}
    return {"IsTruncated": True, "Marker": next_after}
