"""Shows, creates and edits users, groups and roles."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote

from rucket.console.api import ApiError
from rucket.console.inputs import parse_tag
from rucket.console.page import FormError
from rucket.console.pages.identity.access_keys import keys_of, show_secret
from rucket.console.pages.identity.kinds import (
    GROUP,
    ROLE,
    USER,
    all_records,
    attempt,
    details_text,
    entity_name,
    record_of,
    records_in,
    require_unchanged_details,
)
from rucket.console.pages.identity.listing import PAGE_SIZE
from rucket.console.pages.identity.permissions import attached_policies, inline_policies
from rucket.console.policy_text import for_editing, submitted_policy
from rucket.console.revisions import fields_text, require_revision, revision_of

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.pages.identity.kinds import EntityKind


_ROLE_FIELDS: Final = ("AssumeRolePolicyDocument", "Description", "MaxSessionDuration")


async def show_holder(kind: EntityKind, page: Page) -> Response:
    """Shows a user, group or role.

    If the signed-in user is not allowed to read the content of a card, that card shows an error
    instead.
    """
    name = entity_name(page)
    selector = kind.selector(name)
    paging: dict[str, Any] = {}
    if kind is GROUP:
        paging = {"Marker": page.query.get("marker"), "MaxItems": PAGE_SIZE}
    result, error = await attempt(page.api.iam(f"Get{kind.title}", **selector, **paging))
    element = None if result is None else result.find(kind.title)
    record = {} if element is None else record_of(element)
    context: dict[str, Any] = {
        "attached": await attempt(attached_policies(page, kind, name)),
        "inline": await attempt(inline_policies(page, kind, name)),
        "revision": revision_of(details_text(element)),
        "tags": [] if element is None else records_in(element, "Tags"),
    }
    if kind is USER:
        context["is_disabled"] = await _is_user_disabled(page, name)
        context["keys"] = await attempt(keys_of(page, name))
        context["groups"] = await attempt(
            all_records(page, "ListGroupsForUser", "Groups", **selector)
        )
    elif kind is GROUP:
        context["is_disabled"] = await _is_group_disabled(page, name)
        marker = None if result is None else result.findtext("Marker")
        context["members"] = [] if result is None else records_in(result, "Users")
        context["next_url"] = marker and page.url(f"{kind.path}/detail", name=name, marker=marker)
        context["first_url"] = kind.url(page, name) if paging["Marker"] else ""
    else:
        context["trust"] = for_editing(unquote(record.get("AssumeRolePolicyDocument", "")))
    return page.render(
        f"identity/{kind.noun}.html",
        kind=kind,
        name=record.get(f"{kind.title}Name", name),
        record=record,
        error=error,
        **context,
    )


async def _is_user_disabled(page: Page, name: str) -> bool:
    """Returns whether the user is disabled. IAM does not report this."""
    # No valid name sorts between this marker and the user's own name.
    after = f"{name.lower()[:-1]}{chr(max(ord(name.lower()[-1]) - 1, 1))}~"
    query = {"after": after, "limit": 1}
    listing, _ = await attempt(page.api.admin("GET", "/_admin/v1/account/users", query=query))
    users = listing["users"] if listing else []
    return any(user["disabled"] and user["name"].lower() == name.lower() for user in users)


async def _is_group_disabled(page: Page, name: str) -> bool:
    """Like `_is_user_disabled`, but for a group. Only administrators can see this state."""
    if not page.user.is_operator:
        return False
    try:
        group = await page.api.admin("GET", "/minio/admin/v3/group", query={"group": name})
    except ApiError as error:
        if error.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            raise
        return False
    return bool(group["status"] == "disabled")


async def create_user(page: Page) -> Response:
    """Creates a user, and shows the secret of its first access key if one is requested."""
    form = await page.form()
    name = form.get("name", "").strip()
    await page.api.iam("CreateUser", UserName=name)
    toast = f"Created the user {name}."
    if form.get("access_key"):
        try:
            return show_secret(page, await page.api.iam("CreateAccessKey", UserName=name), name)
        except ApiError as error:
            toast = f"Created the user {name}, but not its access key. {error.message}"
    return page.redirect(USER.url(page, name), toast=toast)


async def set_user_status(page: Page) -> Response:
    """Disables or enables a user."""
    name, is_disabled = entity_name(page), page.query.get("disabled") != "false"
    if is_disabled and is_signed_in_as(page, name):
        raise FormError("You cannot disable the user that you are signed in as.")
    if "/" in name:
        raise FormError("The URL is invalid. Return to the list of users and try again.")
    await page.api.admin(
        "PATCH", f"/_admin/v1/account/users/{name}", json={"disabled": is_disabled}
    )
    toast = f"{'Disabled' if is_disabled else 'Enabled'} the user {name}."
    return page.redirect(USER.url(page, name), toast=toast)


def is_signed_in_as(page: Page, name: str) -> bool:
    """Returns whether the session belongs to the IAM user with this name."""
    return page.user.arn.lower().endswith(f"/{name.lower()}") and ":user/" in page.user.arn


async def create_group(page: Page) -> Response:
    """Creates an empty group."""
    name = (await page.form()).get("name", "").strip()
    await page.api.iam("CreateGroup", GroupName=name)
    return page.redirect(GROUP.url(page, name), toast=f"Created the group {name}.")


async def show_role_form(page: Page) -> Response:
    """Shows the form for creating a role, or for editing the role named in the query."""
    name, record = page.query.get("name", ""), {}
    if name:
        record = record_of((await page.api.iam("GetRole", RoleName=name))[0])
    text = for_editing(unquote(record.get("AssumeRolePolicyDocument", "")))
    return page.render(
        "identity/role_form.html",
        kind=ROLE,
        name=name,
        record=record,
        text=text,
        revision=revision_of(fields_text(record, _ROLE_FIELDS)),
    )


async def save_role(page: Page) -> Response:
    """Creates a role, or updates only the changed fields of an existing role."""
    form = await page.form()
    trust = submitted_policy(form.get("policy", ""))
    settings = {
        "Description": form.get("description", "").replace("\r\n", "\n"),
        "MaxSessionDuration": form.get("duration_s", "3600"),
    }
    name = page.query.get("name", "")
    if not name:
        name = form.get("name", "").strip()
        await page.api.iam("CreateRole", RoleName=name, AssumeRolePolicyDocument=trust, **settings)
        return page.redirect(ROLE.url(page, name), toast=f"Created the role {name}.")
    record = record_of((await page.api.iam("GetRole", RoleName=name))[0])
    stored = for_editing(unquote(record["AssumeRolePolicyDocument"]))
    require_revision(fields_text(record, _ROLE_FIELDS), form.get("revision", ""))
    # Storing an unchanged trust policy would extend it to users that were recreated since.
    if trust != stored.replace("\r\n", "\n").strip():
        await page.api.iam("UpdateAssumeRolePolicy", RoleName=name, PolicyDocument=trust)
    if any(record.get(field, "") != value for field, value in settings.items()):
        await page.api.iam("UpdateRole", RoleName=name, **settings)
    return page.redirect(ROLE.url(page, name), toast="Saved the role.")


async def add_membership(kind: EntityKind, page: Page) -> Response:
    """Adds a user to a group, from either the user's page or the group's page."""
    choice = (await page.form()).get("choice", "").strip()
    user, group = _membership(kind, entity_name(page), choice)
    await page.api.iam("AddUserToGroup", UserName=user, GroupName=group)
    return page.redirect(kind.url(page, entity_name(page)), toast=f"Added {user} to {group}.")


async def remove_membership(kind: EntityKind, page: Page) -> Response:
    """Removes a user from a group."""
    user, group = _membership(kind, entity_name(page), page.query.get("other", ""))
    await page.api.iam("RemoveUserFromGroup", UserName=user, GroupName=group)
    return page.redirect(kind.url(page, entity_name(page)), toast=f"Removed {user} from {group}.")


def _membership(kind: EntityKind, name: str, other: str) -> tuple[str, str]:
    if not other:
        raise FormError(f"Choose a {'group' if kind is USER else 'user'}.")
    return (name, other) if kind is USER else (other, name)


async def add_tag(kind: EntityKind, page: Page) -> Response:
    """Sets a tag on a user or role."""
    form, name = await page.form(), entity_name(page)
    key, value = parse_tag(form.get("key", ""), form.get("value", ""), "value")
    await require_unchanged_details(page, kind, form.get("revision", ""))
    tag = {"Key": key, "Value": value}
    await page.api.iam(f"Tag{kind.title}", Tags=[tag], **kind.selector(name))
    return page.redirect(kind.url(page, name), toast="Saved the tag.")


async def remove_tag(kind: EntityKind, page: Page) -> Response:
    """Removes a tag from a user or role."""
    name = entity_name(page)
    await page.api.iam(
        f"Untag{kind.title}", TagKeys=[page.query.get("key", "")], **kind.selector(name)
    )
    return page.redirect(kind.url(page, name), toast="Removed the tag.")
