"""The STS operations that issue temporary credentials.

Source: AWS Security Token Service API Reference. Requests that specify no role behave as they do in
MinIO. GetSignInToken, GetMonitoringToken and SignOut are Rucket's own operations.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

import msgspec

from rucket.model.errors import InvalidAction, ValidationError
from rucket.service.identity.users import find_requester, is_known_account
from rucket.service.sessions import assume_role, sign_in
from rucket.service.sessions.issuing import DURATION_S_MIN, ROLE_DURATION_S_MAX
from rucket.service.sessions.session_requests import SessionRequest
from rucket.service.sessions.tokens import LIFETIME_S_MAX, WebOrigin, packed_percent
from rucket.service.sessions.web_identity import assume_role_with_web_identity
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_by_name
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.iam.call import STS, Operation
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.service.sessions.issuing import IssuedSession
    from rucket.wire.iam.call import Call, Value

_WEB_TOKEN_LENGTH_MAX: Final = 20_000
_ROLE_ARN: Final = re.compile(r"arn:aws:iam::[0-9]*:role/[!-~]{1,1024}")
_NAME: Final = re.compile(r"[A-Za-z0-9_+=,.@-]+")
_PLACEHOLDER_ARN: Final = re.compile(r"arn:(?!aws)[!-~]{1,1024}")
"""Matches a placeholder ARN such as ``arn:xxx:xxx:xxx:xxxx``. MinIO clients send such a value
because the SDKs require a RoleArn.
"""

_SESSION: Final = "RoleArn RoleSessionName DurationSeconds Policy PolicyArns"
_MFA: Final = "SerialNumber TokenCode"
_WEB_TOKENS: Final = "WebIdentityToken WebIdentityAccessToken WebIdentityRefreshToken"
"""The accepted token parameters. minio-go sends every token that it has, but only WebIdentityToken
is used.
"""

_NO_SAML: Final = (
    "Rucket does not support SAML. Connect your identity provider through OpenID Connect, and use "
    "AssumeRoleWithWebIdentity."
)
_NO_LDAP: Final = (
    "Rucket does not connect to LDAP. Put an OpenID Connect provider in front of the directory, "
    "and use AssumeRoleWithWebIdentity."
)
_NO_SNS: Final = "Rucket does not support SNS. To receive events, configure bucket notifications."

UNSUPPORTED_ACTIONS: Final = {
    **dict.fromkeys(
        "AssumeRoleWithSAML CreateSAMLProvider DeleteSAMLProvider GetSAMLProvider "
        "UpdateSAMLProvider ListSAMLProviderTags TagSAMLProvider UntagSAMLProvider".split(),
        _NO_SAML,
    ),
    **dict.fromkeys(
        "CreateTopic DeleteTopic GetTopicAttributes SetTopicAttributes ListTopics Publish "
        "PublishBatch Subscribe Unsubscribe ConfirmSubscription ListSubscriptions "
        "ListSubscriptionsByTopic GetSubscriptionAttributes SetSubscriptionAttributes".split(),
        _NO_SNS,
    ),
    "AssumeRoleWithLDAPIdentity": _NO_LDAP,
    "GetFederationToken": "Rucket does not support GetFederationToken. Use AssumeRole without a "
    "role to narrow your own permissions.",
}
"""The actions that are deliberately not supported, each with its alternative."""


def reject_unsupported_action(action: str) -> None:
    """Refuses an action in `UNSUPPORTED_ACTIONS`.

    Call this before authentication. Some of these actions belong to SNS, and a request signed for
    that service would fail authentication instead of getting this more helpful error.

    Raises:
        InvalidAction: The action is deliberately not supported.
    """
    if action in UNSUPPORTED_ACTIONS:
        raise InvalidAction(f"{action} is not available. {UNSUPPORTED_ACTIONS[action]}")


async def _get_session_token(call: Call) -> Value:
    request = SessionRequest(duration_s=_duration_s(call, LIFETIME_S_MAX))
    issued = await assume_role.get_session_token(call.context, _caller(call), request)
    return {"Credentials": _credentials(issued)}


async def _get_sign_in_token(call: Call) -> Value:
    duration_s = _duration_s(call, ROLE_DURATION_S_MAX) or ROLE_DURATION_S_MAX
    return _sign_in_result(await sign_in.get_sign_in_token(call.context, _caller(call), duration_s))


async def _get_monitoring_token(call: Call) -> Value:
    return _sign_in_result(await sign_in.get_monitoring_token(call.context, _caller(call)))


def _sign_in_result(issued: IssuedSession) -> Value:
    return {
        "Credentials": _credentials(issued),
        "Arn": issued.requester.caller_arn,
        "UserName": issued.requester.name,
    }


async def _sign_out(call: Call) -> Value:
    await sign_in.sign_out(call.context, _caller(call))
    return {}


async def _assume_role(call: Call) -> Value:
    request = _session_request(call)
    run = assume_role.assume_role if request.role_arn else assume_role.narrow
    return _assume_role_result(await run(call.context, _caller(call), request))


async def _assume_role_with_web_identity(call: Call) -> Value:
    request, token = _session_request(call), call.text("WebIdentityToken")
    if len(token) > _WEB_TOKEN_LENGTH_MAX:
        raise ValidationError(
            f"WebIdentityToken may have at most {_WEB_TOKEN_LENGTH_MAX} characters."
        )
    access = access_of(call.request, f"sts:{call.action}")
    issued = await assume_role_with_web_identity(call.context, access, token, request)
    if call.optional("SignIn") == "true":
        # The audience cannot identify the console, because `rucket login` may share its client ID.
        signed_in = msgspec.structs.replace(call.request, requester=issued.requester)
        sign_in.authorize_sign_in(access_of(signed_in, "sts:GetSignInToken"))
    origin = issued.claims.origin
    assert isinstance(origin, WebOrigin)
    return {
        **_assume_role_result(issued),
        "SubjectFromWebIdentityToken": origin.subject,
        "Provider": origin.issuer,
        "Audience": origin.audience,
    }


def _caller(call: Call) -> assume_role.Caller:
    if any(call.text(name, "") for name in _MFA.split()):
        raise ValidationError(
            "Rucket does not support MFA devices. Require MFA at your OpenID Connect provider."
        )
    access = access_of(call.request, f"sts:{call.action}")
    token = call.request.headers.get("x-amz-security-token")
    return assume_role.Caller(access, call.access_key_id, token)


def _duration_s(call: Call, limit_s: int) -> int:
    if not call.text("DurationSeconds", ""):
        return 0
    return call.number("DurationSeconds", DURATION_S_MIN, limit_s, 0)


def _is_placeholder(call: Call, role_arn: str) -> bool:
    """Returns whether a RoleArn is only there to satisfy an SDK.

    An ARN in a local account is not a placeholder, even if its role is missing. Otherwise, deleting
    or misspelling a narrow role would produce sessions with all of the caller's permissions. The
    same applies to any text that ends with the name of a role in the caller's account, however
    malformed the rest is.
    """
    settings, is_conventional = call.context.settings, _PLACEHOLDER_ARN.fullmatch(role_arn)
    if not (is_conventional or settings.api.placeholder_roles):
        return False
    account_id = call.request.requester.account_id
    if _ends_with_role(call, role_arn):
        return False
    if is_conventional:
        return True
    found = re.search("[0-9]{12}", role_arn)
    if found is None:
        return True
    return found[0] != account_id and not call.context.index.read(
        lambda snapshot: is_known_account(settings, snapshot, found[0])
    )


def _ends_with_role(call: Call, text: str) -> bool:
    context, requester = call.context, call.request.requester
    owners: list[Requester | None] = [requester]
    if requester.is_anonymous:  # A web identity belongs to the account of its issuer.
        owners = [find_requester(context, it.account) for it in context.settings.issuers.values()]
    text = unquote(text)
    # In the ARN of a session, the session's name follows the role's name.
    names = _NAME.findall(text)[-2 if "assumed-role/" in text else -1 :]
    with context.index.snapshot() as snapshot:
        return any(
            find_by_name(snapshot, owner.account_id, RecordType.ROLE, name)
            for name in names
            for owner in filter(None, owners)
        )


def _session_request(call: Call) -> SessionRequest:
    settings = call.context.settings
    # Each operation later applies the limit of its own role, issuer or setting.
    issuer_limits_s = (issuer.max_session_s for issuer in settings.issuers.values())
    limit_s = max(ROLE_DURATION_S_MAX, settings.api.max_session_s, *issuer_limits_s)
    role_arn = call.text("RoleArn", "")
    if _is_placeholder(call, role_arn):
        role_arn = ""
    elif role_arn and _ROLE_ARN.fullmatch(role_arn) is None:
        raise ValidationError("RoleArn must have the form arn:aws:iam::ACCOUNT_ID:role/NAME.")
    policies, tags = call.structures("PolicyArns"), call.structures("Tags")
    if any(policy.keys() != {"arn"} for policy in policies):
        raise ValidationError("Every member of PolicyArns must have the field arn.")
    if any(tag.keys() != {"Key", "Value"} for tag in tags):
        raise ValidationError("Every member of Tags must have the fields Key and Value.")
    if call.optional("Policy") == "":
        # A client that failed to build its policy must not get unrestricted credentials.
        raise ValidationError(
            "The Policy parameter is empty. Send a policy document, or omit the parameter."
        )
    return SessionRequest(
        role_arn=role_arn,
        name=call.text("RoleSessionName", ""),
        duration_s=_duration_s(call, limit_s),
        policy=call.text("Policy", ""),
        policy_arns=tuple(policy["arn"] for policy in policies),
        external_id=call.text("ExternalId", ""),
        source_identity=call.text("SourceIdentity", ""),
        tags=tuple((tag["Key"], tag["Value"]) for tag in tags),
        transitive_keys=tuple(call.members("TransitiveTagKeys")),
    )


def _assume_role_result(issued: IssuedSession) -> dict[str, Value]:
    requester = issued.requester
    result: dict[str, Value] = {
        "Credentials": _credentials(issued),
        "AssumedRoleUser": {"Arn": requester.caller_arn, "AssumedRoleId": requester.user_id},
        "PackedPolicySize": str(packed_percent(len(issued.sealed.token))),
    }
    if issued.claims.source_identity:
        result["SourceIdentity"] = issued.claims.source_identity
    return result


def _credentials(issued: IssuedSession) -> Value:
    return {
        "AccessKeyId": issued.claims.links[-1].access_key_id,
        "SecretAccessKey": issued.sealed.secret_access_key,
        "SessionToken": issued.sealed.token,
        "Expiration": format_iso8601(issued.claims.expires_ms),
    }


OPERATIONS: Final = {
    "AssumeRole": Operation(
        _assume_role, f"{_SESSION} {_MFA} ExternalId SourceIdentity Tags TransitiveTagKeys", STS
    ),
    "AssumeRoleWithWebIdentity": Operation(
        _assume_role_with_web_identity, f"{_SESSION} {_WEB_TOKENS} SignIn", STS, is_anonymous=True
    ),
    "GetMonitoringToken": Operation(_get_monitoring_token, "", STS),
    "GetSessionToken": Operation(_get_session_token, f"DurationSeconds {_MFA}", STS),
    "GetSignInToken": Operation(_get_sign_in_token, "DurationSeconds", STS),
    "SignOut": Operation(_sign_out, "", STS),
}
