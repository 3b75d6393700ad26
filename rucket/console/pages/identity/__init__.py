"""The pages for users, groups, roles, policies, service keys and accounts."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.console.pages.identity import (
    access_keys,
    accounts,
    deletion,
    holders,
    listing,
    permissions,
    policies,
    policy_editor,
    service_keys,
)
from rucket.console.pages.identity.accounts import ACCOUNT
from rucket.console.pages.identity.kinds import GROUP, POLICY, ROLE, USER
from rucket.console.sections import NavItem, PageRoute, Section, get, post

if TYPE_CHECKING:
    from collections.abc import Iterator

_LISTED: Final = (USER, GROUP, ROLE, POLICY)
_HOLDERS: Final = (USER, GROUP, ROLE)


def _shared_routes() -> Iterator[PageRoute]:
    """Yields the routes whose handlers serve several kinds of entities."""
    for kinds, method, path, handler in (
        (_LISTED, get, "", listing.show_list),
        ((USER, GROUP, POLICY), get, "/choices", listing.show_choices),
        (_HOLDERS, get, "/detail", holders.show_holder),
        (_HOLDERS, post, "/delete", deletion.delete_holder),
        (_HOLDERS, post, "/attach", permissions.attach),
        (_HOLDERS, post, "/detach", permissions.detach),
        (_HOLDERS, get, "/inline", permissions.show_inline),
        (_HOLDERS, post, "/inline", permissions.save_inline),
        (_HOLDERS, post, "/inline/delete", permissions.delete_inline),
        ((USER, ROLE), post, "/boundary", permissions.set_boundary),
        ((USER, ROLE), post, "/boundary/delete", permissions.remove_boundary),
        ((USER, ROLE), post, "/tag", holders.add_tag),
        ((USER, ROLE), post, "/tag/delete", holders.remove_tag),
        ((USER, GROUP), post, "/membership", holders.add_membership),
        ((USER, GROUP), post, "/membership/delete", holders.remove_membership),
    ):
        for kind in kinds:
            yield method(kind.path + path, partial(handler, kind))


SECTION: Final = Section(
    routes=[
        *_shared_routes(),
        post(USER.path, holders.create_user),
        post(f"{USER.path}/status", holders.set_user_status),
        post(f"{USER.path}/key", access_keys.create_key),
        post(f"{USER.path}/key/status", access_keys.set_key_status),
        post(f"{USER.path}/key/delete", access_keys.delete_key),
        post(GROUP.path, holders.create_group),
        get(f"{ROLE.path}/edit", holders.show_role_form),
        post(f"{ROLE.path}/edit", holders.save_role),
        get(f"{POLICY.path}/detail", policies.show_policy),
        get(f"{POLICY.path}/edit", policies.show_policy_form),
        post(f"{POLICY.path}/edit", policies.save_policy),
        post(f"{POLICY.path}/delete", policies.delete_policy),
        post(f"{POLICY.path}/version", policies.activate_version),
        post(f"{POLICY.path}/version/delete", policies.delete_version),
        post("/identity/simulate", permissions.simulate),
        post("/identity/editor/check", policy_editor.check),
        post("/identity/editor/statement", policy_editor.add_statement),
        get(service_keys.PATH, service_keys.list_keys),
        get(f"{service_keys.PATH}/edit", service_keys.show_form),
        post(f"{service_keys.PATH}/edit", service_keys.save_key),
        post(f"{service_keys.PATH}/status", service_keys.set_key_status),
        post(f"{service_keys.PATH}/delete", service_keys.delete_key),
        get(ACCOUNT.path, accounts.list_accounts),
        post(ACCOUNT.path, accounts.create_account),
        get(f"{ACCOUNT.path}/detail", accounts.show_account),
        post(f"{ACCOUNT.path}/edit", accounts.save_account),
        post(f"{ACCOUNT.path}/delete", accounts.delete_account),
        post(f"{ACCOUNT.path}/key", accounts.create_key),
        post(f"{ACCOUNT.path}/key/delete", accounts.delete_key),
    ],
    actions=[
        *(f"iam:{verb}{kind.title}" for kind in _LISTED for verb in ("Create", "Delete")),
        *(
            f"iam:{verb}{kind.title}Policy"
            for kind in _HOLDERS
            for verb in ("Attach", "Detach", "Put", "Delete")
        ),
        *(
            f"iam:{name.format(kind.title)}"
            for kind in (USER, ROLE)
            for name in (
                "Tag{}",
                "Untag{}",
                "Put{}PermissionsBoundary",
                "Delete{}PermissionsBoundary",
            )
        ),
        *("iam:CreateAccessKey", "iam:UpdateAccessKey", "iam:DeleteAccessKey"),
        *("iam:AddUserToGroup", "iam:RemoveUserFromGroup", "iam:SimulatePrincipalPolicy"),
        *("iam:UpdateRole", "iam:UpdateAssumeRolePolicy", "iam:SetDefaultPolicyVersion"),
        *("iam:CreatePolicyVersion", "iam:DeletePolicyVersion"),
        *("admin:CreateUser", "admin:UpdateUser", "admin:DeleteUser", "admin:GetUserRateLimits"),
        *("admin:CreateAccessKey", "admin:DeleteAccessKey"),
    ],
    navigation=[
        *(
            NavItem(
                kind.plural,
                kind.path,
                icon=kind.icon,
                group="Identity",
                order=10 * number,
                action=f"iam:List{kind.plural}",
            )
            for number, kind in enumerate(_LISTED, start=1)
        ),
        NavItem(
            "Service keys",
            service_keys.PATH,
            icon="key-round",
            group="Identity",
            order=50,
            action="admin:ListServiceKeys",
        ),
        NavItem(
            ACCOUNT.plural,
            ACCOUNT.path,
            icon=ACCOUNT.icon,
            group="Identity",
            order=60,
            for_operators=True,
            action="admin:ListUsers",
        ),
    ],
)
