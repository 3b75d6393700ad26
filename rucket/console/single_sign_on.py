"""Signing in through OpenID Connect, with the authorization code flow and PKCE.

The state, the nonce and the code verifier are kept in an encrypted cookie, so any node can finish a
sign-in. AssumeRoleWithWebIdentity verifies the ID token's signature, audience and expiry.

Source: OpenID Connect Core 1.0, section 3.1, RFC 7636 (PKCE) and RFC 9207 (the iss parameter).
"""

from __future__ import annotations

import hmac
import logging
import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urlencode

import msgspec

from rucket.console.api import ApiError
from rucket.console.sections import PageRoute
from rucket.console.session import LIFETIME_S_MAX
from rucket.console.sign_in import return_url, sign_in_form, start_session
from rucket.model.encoding.base64url import from_base64url
from rucket.model.encoding.decoders import json_decoder
from rucket.model.encoding.oauth import challenge_parameters
from rucket.model.identifiers.session_names import session_name_of
from rucket.ports.issuers import IssuerError

if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

    from starlette.responses import Response

    from rucket.console.options import SingleSignOn
    from rucket.console.page import Page

_CALLBACK_PATH: Final = "/sign-in/oidc/callback"
_COOKIE: Final = "oidc"
_ATTEMPT_LIFETIME_S: Final = 600
_NAME_LENGTH_MAX: Final = 64
_DURATION_LIMIT: Final = re.compile(r"DurationSeconds exceeds .* which is ([0-9]+) seconds")

_logger = logging.getLogger(__name__)


class _Attempt(msgspec.Struct, array_like=True):
    state: str
    nonce: str
    verifier: str
    next_url: str


class _Claims(msgspec.Struct):
    iss: str
    sub: str
    aud: str | list[str]
    nonce: str = ""
    preferred_username: str | None = None
    email: str | None = None


async def _begin(page: Page) -> Response:
    client, next_url = _client(page), return_url(page, page.query.get("next", ""))
    try:
        endpoint = await client.provider.authorization_endpoint()
    except IssuerError as error:
        return _issuer_failed(page, next_url, error)
    attempt = _Attempt(
        page.new_token(), page.new_token(), page.new_token() + page.new_token(), next_url
    )
    query = {
        "response_type": "code",
        "client_id": client.client_id,
        "redirect_uri": _redirect_uri(page),
        "scope": " ".join(client.scopes),
        "state": attempt.state,
        "nonce": attempt.nonce,
        **challenge_parameters(attempt.verifier),
    }
    separator = "&" if "?" in endpoint else "?"
    response = page.redirect(endpoint + separator + urlencode(query, quote_via=quote))
    page.site.cookies.write(page.request, response, _COOKIE, attempt, _ATTEMPT_LIFETIME_S)
    return response


async def _finish(page: Page) -> Response:
    client = _client(page)
    attempt = page.site.cookies.read(page.request, _COOKIE, _Attempt)
    if attempt is None or not _is_equal(page.query.get("state", ""), attempt.state):
        problem = "This sign-in has expired or was started in another browser. Sign in again."
        return sign_in_form(page, "", problem, HTTPStatus.BAD_REQUEST)
    try:
        id_token = await _redeem(page, client, attempt)
        claims = _checked_claims(id_token, client, attempt)
        name = (claims.preferred_username or claims.email or claims.sub)[:_NAME_LENGTH_MAX]
        session_name = session_name_of(msgspec.structs.asdict(claims))
        result = await _assume_role(page, client, id_token, session_name)
        response = start_session(page, result, attempt.next_url, name)
    except IssuerError as error:
        response = _issuer_failed(page, attempt.next_url, error)
    except ApiError as error:
        problem = error.explanation or error.message
        response = sign_in_form(page, attempt.next_url, problem, error.status)
    page.site.cookies.clear(page.request, response, _COOKIE)
    return response


async def _redeem(page: Page, client: SingleSignOn, attempt: _Attempt) -> str:
    query = page.query
    if query.get("iss", client.issuer) != client.issuer:
        raise _sign_in_error("The sign-in response came from an unexpected identity provider.")
    if "error" in query or not query.get("code"):
        reason = query.get("error_description") or query.get("error") or "no code was returned"
        raise _sign_in_error(f"The identity provider refused the sign-in: {reason[:300]}")
    form = {
        "grant_type": "authorization_code",
        "code": query["code"],
        "redirect_uri": _redirect_uri(page),
        "code_verifier": attempt.verifier,
    }
    return await client.provider.redeem(form)


def _checked_claims(id_token: str, client: SingleSignOn, attempt: _Attempt) -> _Claims:
    """Checks that a token was issued for this sign-in. The signature is not verified here."""
    try:
        payload = from_base64url(id_token.split(".")[1])
        claims = json_decoder(_Claims).decode(payload)
    except (IndexError, ValueError, msgspec.DecodeError) as error:
        raise IssuerError(f"the ID token is malformed: {error}") from error
    audiences = [claims.aud] if isinstance(claims.aud, str) else claims.aud
    is_for_console = claims.iss == client.issuer and client.client_id in audiences
    if not is_for_console or not _is_equal(claims.nonce, attempt.nonce):
        raise _sign_in_error(
            "The identity provider returned a token that was not issued for this sign-in attempt."
        )
    return claims


async def _assume_role(page: Page, client: SingleSignOn, id_token: str, name: str) -> Element:
    """Requests the longest session that the issuer's settings and the role allow."""
    duration_s = LIFETIME_S_MAX
    while True:
        try:
            return await page.api_of(None).sts(
                "AssumeRoleWithWebIdentity",
                SignIn="true",
                WebIdentityToken=id_token,
                RoleArn=client.role_arn or None,
                RoleSessionName=name,
                DurationSeconds=duration_s,
            )
        except ApiError as error:
            limit = _DURATION_LIMIT.search(error.message)
            if limit is None or int(limit[1]) >= duration_s:
                raise
            duration_s = int(limit[1])


def _client(page: Page) -> SingleSignOn:
    client = page.site.options.single_sign_on
    if client is None:
        raise ApiError(HTTPStatus.NOT_FOUND, "NotFound", "Single sign-on is not configured.")
    return client


def _redirect_uri(page: Page) -> str:
    host = page.request.headers.get("host", "")
    base = page.site.options.public_url or f"{page.request.scope['scheme']}://{host}"
    return base + _CALLBACK_PATH


def _is_equal(actual: str, expected: str) -> bool:
    return hmac.compare_digest(actual.encode(errors="replace"), expected.encode())


def _sign_in_error(reason: str) -> ApiError:
    return ApiError(HTTPStatus.FORBIDDEN, "SignInFailed", reason)


def _issuer_failed(page: Page, next_url: str, error: IssuerError) -> Response:
    _logger.warning("single sign-on to the console failed: %s", error)
    problem = (
        "The identity provider did not complete the sign-in. Try again, or ask an administrator "
        "to look up the reason in the server's log."
    )
    return sign_in_form(page, next_url, problem, HTTPStatus.BAD_GATEWAY)


ROUTES: Final = (
    PageRoute("GET", "/sign-in/oidc", _begin, is_public=True),
    PageRoute("GET", _CALLBACK_PATH, _finish, is_public=True),
)
