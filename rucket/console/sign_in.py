"""Signing in with an access key, and signing out."""

from __future__ import annotations

import logging
import re
from datetime import datetime
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket.console.api import Api, ApiError, optional
from rucket.console.csrf import require_token
from rucket.console.page import SESSION_COOKIE
from rucket.console.sections import PageRoute, post
from rucket.console.session import LIFETIME_S_MAX, Session, User
from rucket.wire.sigv4.signer import SigningCredentials

if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

    from starlette.responses import Response

    from rucket.console.page import Page

_FORM_COOKIE: Final = "sign-in"
_ACCESS_KEY_ID: Final = re.compile(r"[!-+\-.0-~]{1,128}")
_LOCAL_URL: Final = re.compile(r"/(?![/\\])[!-~]{0,1500}")
_WRONG_KEY_CODES: Final = frozenset({"InvalidClientTokenId", "SignatureDoesNotMatch"})
_WRONG_KEY: Final = "The access key or the secret key is wrong, or the key is not active."

_logger = logging.getLogger(__name__)


def return_url(page: Page, requested_url: str) -> str:
    """Returns the page to show after signing in, which is always a page of the console."""
    is_console_url = _LOCAL_URL.fullmatch(requested_url) and requested_url.startswith(page.url("/"))
    return requested_url if is_console_url else page.url("/")


def sign_in_form(
    page: Page, next_url: str, problem: str = "", status: int = HTTPStatus.OK, access_key: str = ""
) -> Response:
    """Responds with the sign-in page."""
    cookies = page.site.cookies
    token = cookies.read(page.request, _FORM_COOKIE, str) or page.new_token()
    response = page.render(
        "sign_in.html",
        status,
        token=page.mask_token(token),
        next_url=return_url(page, next_url),
        problem=problem,
        access_key=access_key,
    )
    cookies.write(page.request, response, _FORM_COOKIE, token, LIFETIME_S_MAX)
    return response


def start_session(page: Page, result: Element, next_url: str, federated_name: str = "") -> Response:
    """Stores the credentials from an STS response in the session cookie.

    Args:
        federated_name: the name of a user who has signed in through OpenID Connect.
    """
    arn = result.findtext(".//Arn", "")
    account_id = arn.split(":")[4]
    expiry = datetime.fromisoformat(result.findtext("Credentials/Expiration", ""))
    lifetime_s = min(int(expiry.timestamp()) - page.now_ms // 1000, LIFETIME_S_MAX)
    user = User(
        name=federated_name or result.findtext("UserName", ""),
        arn=arn,
        account_id=account_id,
        is_root=arn == f"arn:aws:iam::{account_id}:root",
        is_operator=account_id == page.site.options.operator_account_id(),
        is_federated=bool(federated_name),
        expires_ms=page.now_ms + lifetime_s * 1000,
        is_monitoring_only=result.tag == "GetMonitoringTokenResult",
    )
    session = Session(
        user,
        page.new_token(),
        result.findtext("Credentials/AccessKeyId", ""),
        result.findtext("Credentials/SecretAccessKey", ""),
        result.findtext("Credentials/SessionToken", ""),
    )
    if user.is_monitoring_only and not next_url.startswith(page.url("/operations")):
        next_url = ""
    response = page.redirect(return_url(page, next_url))
    page.site.cookies.write(page.request, response, SESSION_COOKIE, session, lifetime_s)
    return response


async def _show_form(page: Page) -> Response:
    return sign_in_form(page, page.query.get("next", ""))


async def _sign_in(page: Page) -> Response:
    form = await page.form()
    next_url, access_key = form.get("next", ""), form.get("access_key", "").strip()
    try:
        await require_token(page, page.site.cookies.read(page.request, _FORM_COOKIE, str))
        result = await _exchange(page, access_key, form.get("secret_key", "").strip())
    except ApiError as error:
        problem = error.explanation or error.message
        response = sign_in_form(page, next_url, problem, error.status, access_key[:128])
        if "RetryAfter" in error.details:
            response.headers["retry-after"] = error.details["RetryAfter"]
        return response
    return start_session(page, result, next_url)


async def _exchange(page: Page, access_key: str, secret_key: str) -> Element:
    """Exchanges a long-term key for temporary credentials.

    Raises:
        ApiError: the key is wrong, the client must wait, or the server cannot issue credentials.
    """
    client, throttle = page.request.client, page.site.throttle
    host = "" if client is None else client.host
    if wait_s := throttle.admit(host, access_key):
        raise ApiError(
            HTTPStatus.TOO_MANY_REQUESTS,
            "TooManyAttempts",
            f"Too many sign-ins have failed. Try again in {wait_s} s.",
            details={"RetryAfter": str(wait_s)},
        )
    if _ACCESS_KEY_ID.fullmatch(access_key):
        credentials = SigningCredentials(access_key, secret_key, page.region)
        api = Api(page.site.options, page.request.scope, credentials)
        try:
            result = await _request_session(api)
        except ApiError as error:
            if error.code not in _WRONG_KEY_CODES:
                throttle.refund(host, access_key)
                raise
        else:
            throttle.refund(host, access_key)
            return result
    _logger.warning("a sign-in to the console from %s failed", host or "an unknown address")
    raise ApiError(HTTPStatus.FORBIDDEN, "SignInFailed", _WRONG_KEY)


async def _request_session(api: Api) -> Element:
    """Requests a full session. During an outage, an operator gets a monitoring session instead."""
    try:
        return await api.sts("GetSignInToken")
    except ApiError as error:
        if error.code != "ServiceUnavailable":
            raise
        limited = await optional(api.sts("GetMonitoringToken"), "AccessDenied")
        if limited is None:
            raise
        return limited


async def _sign_out(page: Page) -> Response:
    toast = "You have signed out."
    try:
        await page.api.sts("SignOut")
    except ApiError as error:
        if not error.is_session_ended:
            _logger.warning("a console session could not be revoked at sign-out: %s", error)
            toast = (
                "You have signed out of this browser. The server could not revoke the session, so "
                "a copy of its cookie would work until the session expires."
            )
    response = page.redirect(page.url("/sign-in"), toast)
    page.site.cookies.clear(page.request, response, SESSION_COOKIE)
    return response


ROUTES: Final = (
    PageRoute("GET", "/sign-in", _show_form, is_public=True),
    PageRoute("POST", "/sign-in", _sign_in, is_public=True),
    post("/sign-out", _sign_out),
)
