"""Deletes a user, group or role together with its access keys, memberships and policies.

IAM needs one request for each of these, and a deleted key cannot be restored. Every request is
therefore tried as a dry run before the first one is sent.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.console.api import ApiError, optional
from rucket.console.page import FormError
from rucket.console.pages.identity.holders import is_signed_in_as
from rucket.console.pages.identity.kinds import GROUP, ROLE, USER, all_records, entity_name
from rucket.console.pages.identity.permissions import attached_policies, inline_policies

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.pages.identity.kinds import EntityKind

_NAMES_SHOWN_MAX: Final = 10
_UNAVAILABLE: Final = "ServiceUnavailable"
_SERVICE_KEYS: Final = "/_admin/v1/service-keys"


class _Removal(NamedTuple):
    item: str
    action: str
    parameters: dict[str, str]


async def delete_holder(kind: EntityKind, page: Page) -> Response:
    """Deletes an entity. The first attempt also checks the permission for the deletion itself."""
    name = entity_name(page)
    if (kind is USER and is_signed_in_as(page, name)) or (
        kind is ROLE and f":assumed-role/{name.lower()}/" in page.user.arn.lower()
    ):
        raise FormError(f"You cannot delete the {kind.noun} that you are signed in as.")
    attempt = page.api.iam(f"Delete{kind.title}", **kind.selector(name))
    if await optional(attempt, "DeleteConflict") is None:
        await _delete_with_dependents(page, kind, name)
    return page.redirect(page.url(kind.path), toast=f"Deleted the {kind.noun} {name}.")


async def _delete_with_dependents(page: Page, kind: EntityKind, name: str) -> None:
    selector, removed = kind.selector(name), list[str]()
    is_checked = False
    try:
        removals = await _removals(page, kind, name)
        for _, action, parameters in removals:
            check = page.api.iam(action, DryRun=True, **parameters, **selector)
            await optional(check, "DryRunOperation", "NoSuchEntity")
        is_checked = True
        for item, action, parameters in removals:
            await optional(page.api.iam(action, **parameters, **selector), "NoSuchEntity")
            removed.append(item)
        await page.api.iam(f"Delete{kind.title}", **selector)
    except ApiError as error:
        outcome = f"The {kind.noun} {name} was not deleted, and nothing was changed."
        if is_checked:
            outcome = f"The deletion of {name} did not finish.{_describe(removed)}"
        if is_checked and error.code == _UNAVAILABLE and kind is not GROUP:
            outcome += await _withdraw(page, kind, name)
        error.explanation = f"{outcome} {error.explanation or error.message}"
        raise


async def _withdraw(page: Page, kind: EntityKind, name: str) -> str:
    """Ends the access of a user or role while an outage keeps its policies from being removed.

    Each of these requests takes effect in this region, although it gets 503.
    """
    api, selector = page.api, kind.selector(name)
    try:
        if kind is ROLE:
            selection = {"role_arn": (await api.iam("GetRole", **selector)).findtext(".//Arn")}
            revocation = api.admin("POST", "/_admin/v1/sessions/revoke", json=selection)
            await optional(revocation, _UNAVAILABLE)
            return " The sessions of the role were revoked, but the role can still be assumed."
        for key in await all_records(page, "ListAccessKeys", "AccessKeyMetadata", **selector):
            deletion = api.iam("DeleteAccessKey", AccessKeyId=key["AccessKeyId"], **selector)
            await optional(deletion, _UNAVAILABLE)
        query: dict[str, object] = {"user": f"{page.user.account_id}/{name}"}
        while True:
            listing = await api.admin("GET", _SERVICE_KEYS, query=query)
            for key in listing["service_keys"]:
                path = f"{_SERVICE_KEYS}/{key['access_key_id']}"
                await optional(api.admin("DELETE", path), _UNAVAILABLE)
            if not listing["next"]:
                break
            query["after"] = listing["next"]
        query.pop("after", None)
        remaining = await all_records(page, "ListAccessKeys", "AccessKeyMetadata", **selector)
        if (
            not remaining
            and not (await api.admin("GET", _SERVICE_KEYS, query=query))["service_keys"]
        ):
            return " All access keys and service keys of the user were deleted."
    except ApiError as error:
        if error.code == "NoSuchEntity":  # The last step has taken effect.
            return ""
    return f" The {kind.noun} may still have access in every region."


def _describe(removed: list[str]) -> str:
    hidden = removed[_NAMES_SHOWN_MAX:]
    items = ", ".join(removed[:_NAMES_SHOWN_MAX]) + (f" and {len(hidden)} more" if hidden else "")
    return f" It has already removed {items}." if removed else ""


async def _removals(page: Page, kind: EntityKind, name: str) -> list[_Removal]:
    """Lists what blocks a deletion.

    The policies come last, because removing a Deny could otherwise give someone more access.
    """
    selector, removals = kind.selector(name), list[_Removal]()

    def add(item: str, action: str, **parameters: str) -> None:
        removals.append(_Removal(item, action, parameters))

    if kind is USER:
        for key in await all_records(page, "ListAccessKeys", "AccessKeyMetadata", **selector):
            key_id = key["AccessKeyId"]
            add(f"the access key {key_id}", "DeleteAccessKey", AccessKeyId=key_id)
    elif kind is GROUP:
        for member in await all_records(page, "GetGroup", "Users", **selector):
            user = member["UserName"]
            if is_signed_in_as(page, user):
                raise FormError(
                    "You are a member of this group, so you could lose your permissions partway "
                    "through its deletion. Leave the group first, or ask another administrator."
                )
            add(f"the member {user}", "RemoveUserFromGroup", UserName=user)
    for policy in await attached_policies(page, kind, name):
        item = f"the attachment of {policy['PolicyName']}"
        add(item, f"Detach{kind.title}Policy", PolicyArn=policy["PolicyArn"])
    for inline in await inline_policies(page, kind, name):
        add(f"the inline policy {inline}", f"Delete{kind.title}Policy", PolicyName=inline)
    return removals
