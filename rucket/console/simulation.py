"""Runs both simulators through the server's authorization of real requests."""

from __future__ import annotations

import difflib
import re
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any, Final

from rucket.console.api import ApiError, optional
from rucket.console.page import FormError
from rucket.policy.actions import IDENTITY_ACTIONS, OBJECT_ACTIONS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.console.page import Page

_ACTIONS: Final = {action.lower(): action for action in IDENTITY_ACTIONS}
_OTHER_ACTION: Final = re.compile("(iam|sts|admin):[a-z0-9]+", re.IGNORECASE)
_LISTINGS: Final = ("s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads")
_PRINCIPAL: Final = re.compile(r"(?:arn:aws:iam::([0-9]{12}):)?(user|role|group)/(?:.*/)?([^/]+)")


def parse_action(text: str) -> str:
    """Returns an action with its service prefix. An S3 action must exist."""
    text = text.strip()
    if _OTHER_ACTION.fullmatch(text):
        return text
    name = text.lower() if ":" in text else f"s3:{text.lower()}"
    if name in _ACTIONS:
        return _ACTIONS[name]
    similar = difflib.get_close_matches(name, _ACTIONS, n=1, cutoff=0.9)
    advice = (
        f"Did you mean {_ACTIONS[similar[0]]}?"
        if similar
        else "Some operations use another action: HeadObject needs s3:GetObject, and "
        "ListObjectsV2 needs s3:ListBucket."
    )
    raise FormError(f"Policies have no action named {text}. {advice}", "action")


def describe_request(action: str, bucket: str, path: str, field: str) -> dict[str, Any]:
    """Returns the fields of a simulation. For a listing, the path is the prefix."""
    request: dict[str, Any] = {"action": action, "bucket": bucket}
    if action in _LISTINGS:
        return request | {"query": {"prefix": path, "delimiter": "/"}}
    if action in OBJECT_ACTIONS and not path:
        raise FormError(f"The action {action} applies to an object. Enter its key.", field)
    if action not in OBJECT_ACTIONS and path:
        raise FormError(f"The action {action} applies to a bucket. Remove {path}.", field)
    return request | {"key": path}


def describe_client(form: Mapping[str, str]) -> dict[str, Any]:
    """Returns the fields of a simulation that describe the client's connection."""
    text = form.get("source_ip", "").strip() or "127.0.0.1"
    try:
        return {"source_ip": str(ip_address(text)), "secure_transport": bool(form.get("tls"))}
    except ValueError as error:
        raise FormError("Enter one IP address, such as 192.0.2.7.", "source_ip") from error


async def simulate_request(page: Page, request: dict[str, Any], principal: str) -> dict[str, Any]:
    """Simulates a request by a user's name, ``role/NAME``, an ARN, or an anonymous client."""
    kind, name, account_id = "user", principal, page.user.account_id
    if found := _PRINCIPAL.fullmatch(principal):
        account_id, kind, name = found[1] or account_id, found[2], found[3]
    if account_id != page.user.account_id:
        if kind != "user":
            raise FormError(f"You can simulate only a {kind} of your own account.", "user")
        name = f"{account_id}/{name}"
    try:
        path = "/_admin/v1/account/policy/simulate"
        return dict(await page.api.admin("POST", path, json=request | {kind: name}))
    except ApiError as error:
        is_foreign = error.code in ("NoSuchUser", "AccessDenied")
        if not (is_foreign and kind == "user" and page.user.is_operator):
            raise
        # Administrators may also simulate the users and buckets of other accounts.
        user = f"{account_id}/{name}" if found and "/" not in name else name
        attempt = page.api.admin("POST", "/_admin/v1/policy/simulate", json=request | {kind: user})
        if (result := await optional(attempt, "AccessDenied", "NoSuchUser")) is None:
            raise
        return dict(result)
