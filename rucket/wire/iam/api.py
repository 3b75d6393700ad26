"""Dispatches IAM and STS requests, and encodes their responses.

::

    POST /            Action=CreateUser&UserName=backup&Version=2010-05-08

Parameters are form-encoded and responses are XML. The signature covers the hash of the body, but
clients do not send that hash in a header. Each module of this package contributes a table of
operations.

Source: IAM API Reference, and AWS Security Token Service API Reference.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.model.errors import (
    ExpiredToken,
    InvalidAccessKeyId,
    InvalidAction,
    InvalidClientTokenId,
    InvalidToken,
    MissingAuthenticationToken,
    S3Error,
    ValidationError,
)
from rucket.model.messages.confirmation_messages import NamedRequest
from rucket.wire.http.request_target import parse_query
from rucket.wire.iam import (
    absent_features,
    access_keys,
    account,
    caller_access,
    caller_identity,
    groups,
    oidc_providers,
    permissions,
    policies,
    roles,
    simulation,
    sts,
    tags,
    users,
)
from rucket.wire.iam.call import IAM, Call
from rucket.wire.s3.protocol.error_document import message_of, status_of
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.xml.escaping import escape

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.service.context import ServiceContext
    from rucket.wire.iam.call import Operation, Value
    from rucket.wire.s3.protocol.operation import S3Request

BODY_SIZE_BYTES_MAX: Final = 512 * 1024
"""The request body size limit.

It is large enough for the longest policy that AWS accepts, even with every character
percent-encoded.
"""

_PARAMETERS_MAX: Final = 4096
_COMMON_PARAMETERS: Final = ("Action", "Version")
_CLIENT_ERROR_STATUS_MAX: Final = 499

_OPERATIONS: Final[dict[str, Operation]] = {
    **absent_features.OPERATIONS,
    **access_keys.OPERATIONS,
    **account.OPERATIONS,
    **caller_access.OPERATIONS,
    **caller_identity.OPERATIONS,
    **groups.OPERATIONS,
    **oidc_providers.OPERATIONS,
    **permissions.OPERATIONS,
    **policies.OPERATIONS,
    **roles.OPERATIONS,
    **simulation.OPERATIONS,
    **sts.OPERATIONS,
    **tags.OPERATIONS,
    **users.OPERATIONS,
}

UNKNOWN: Final = "UnknownAction"
OPERATIONS: Final = _OPERATIONS.keys() | {UNKNOWN}
IAM_OPERATIONS: Final = {name for name, each in _OPERATIONS.items() if each.namespace == IAM}
"""The operations that do not belong to STS."""

QUERIES_WITHOUT_QUORUM: Final = frozenset({b"Action=GetCallerAccess", b"Action=GetMonitoringToken"})
"""The query strings of the operations that a node may serve from its last known state.

`read_form` ensures that the body does not select another operation.
"""


def is_sts_query(raw_query: bytes) -> bool:
    """Returns whether a query string names an STS operation. Some clients call STS with GET."""
    action = (b"&" + raw_query).partition(b"&Action=")[2].partition(b"&")[0].decode("latin-1")
    return action in _OPERATIONS and action not in IAM_OPERATIONS


def operation_of(form: Mapping[str, str]) -> str:
    """Returns the name in `OPERATIONS` that identifies a request in logs and metrics."""
    action = form.get("Action", "")
    return action if action in _OPERATIONS else UNKNOWN


def read_form(body: bytes, raw_query: bytes = b"") -> dict[str, str]:
    """Parses the parameters of a request. MinIO clients send them in the query.

    Raises:
        ValidationError: the body is not a valid form, or repeats a parameter of the query.
    """
    if body.count(b"&") >= _PARAMETERS_MAX:
        raise ValidationError(f"A request may have at most {_PARAMETERS_MAX} parameters.")
    try:
        in_body, in_query = dict(parse_query(body)), dict(parse_query(raw_query))
    except S3Error as error:
        raise ValidationError(
            "The request body is not valid URL-encoded form data in UTF-8."
        ) from error
    if not in_query.keys().isdisjoint(in_body):
        raise ValidationError(
            "A parameter appears in both the query string and the request body. Send it only once."
        )
    return in_query | in_body


async def handle(
    request: S3Request, context: ServiceContext, form: Mapping[str, str], access_key_id: str = ""
) -> S3Response:
    """Executes an IAM or STS request.

    Raises:
        S3Error: the request failed.
    """
    call = Call(request, context, form, access_key_id)
    operation = _OPERATIONS.get(call.action)
    if request.requester.is_anonymous and not (operation and operation.is_anonymous):
        raise MissingAuthenticationToken
    if operation is None:
        raise InvalidAction(f"The operation {call.action or 'without a name'} is not supported.")
    accepted = {*operation.parameters.split(), *_COMMON_PARAMETERS}
    if unknown := {name.partition(".")[0] for name in form} - accepted:
        # Reject unknown parameters. Ignoring a permissions boundary, for example, would create an
        # unrestricted user.
        raise ValidationError(f"{call.action} does not support the parameter {min(unknown)}.")
    return _success(request, call.action, await operation.run(call))


def named_by(
    request: S3Request, form: Mapping[str, str]
) -> tuple[NamedRequest | None, S3Response | None]:
    """Returns what a request names unless it only reads, and the response of a deletion."""
    action = operation_of(form)
    if action not in IAM_OPERATIONS or action.startswith(("Get", "List", "Simulate")):
        return None, None
    names = tuple(form[name].lower() for name in form if name not in _COMMON_PARAMETERS)
    is_deletion = action.startswith(("Delete", "Detach", "Remove"))
    named = NamedRequest(action, request.requester.account_id, names)
    return named, _success(request, action, {}) if is_deletion else None


def _success(request: S3Request, action: str, value: Value) -> S3Response:
    result = _element(f"{action}Result", value)
    metadata = _element("ResponseMetadata", {"RequestId": request.request_id})
    return _document(200, f"{action}Response", _OPERATIONS[action].namespace, result, metadata)


async def run(call: Call) -> Value:
    """Authorizes and executes an operation on behalf of another API.

    Returns the unencoded result.
    """
    return await _OPERATIONS[call.action].run(call)


def error_response(error: S3Error, request_id: str, operation_name: str = "") -> S3Response:
    """Builds an error response, using the XML namespace of the operation that failed."""
    if isinstance(error, InvalidAccessKeyId):
        error = InvalidClientTokenId()
    elif isinstance(error, InvalidToken):
        error = InvalidClientTokenId(error.message)
    # S3 reports an expired session with status 400, but IAM and STS report it with 403.
    status = HTTPStatus.FORBIDDEN.value if isinstance(error, ExpiredToken) else status_of(error)
    operation = _OPERATIONS.get(operation_name)
    namespace = IAM if operation is None else operation.namespace
    fields: Value = {
        "Type": "Sender" if status <= _CLIENT_ERROR_STATUS_MAX else "Receiver",
        "Code": error.code,
        "Message": message_of(error),
    }
    request_id_element = _element("RequestId", request_id)
    return _document(
        status, "ErrorResponse", namespace, _element("Error", fields), request_id_element
    )


def _document(status: int, name: str, namespace: str, *parts: str) -> S3Response:
    body = f'<{name} xmlns="{namespace}">{"".join(parts)}</{name}>'.encode()
    # A cache could otherwise store the credentials in the response to a GET request.
    headers = [("content-type", "text/xml"), ("cache-control", "no-store")]
    return S3Response(status=status, headers=headers, body=body)


def _element(name: str, value: Value) -> str:
    if isinstance(value, bool):
        value = str(value).lower()
    if isinstance(value, str):
        content = escape(value)
    elif isinstance(value, dict):
        content = "".join(_element(child_name, child) for child_name, child in value.items())
    elif isinstance(value, tuple):
        content = "".join(_element("entry", {"key": key, "value": text}) for key, text in value)
    else:
        content = "".join(_element("member", item) for item in value)
    return f"<{name}>{content}</{name}>"
