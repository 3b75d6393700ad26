"""Translates the names that operators give for IAM users into the stored names."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import NoSuchUser
from rucket.service.admin.limits import find_account
from rucket.service.identity.users import account_id_of
from rucket.state.rows import qualified_user_name

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext


def resolve_account_id(context: ServiceContext, account: str) -> str:
    """Returns the ID of the account with this name or ID.

    An unknown account is returned unchanged, so that the caller can authorize the request before it
    reveals which accounts exist.
    """
    with context.index.snapshot() as snapshot:
        try:
            holder = find_account(context.settings, snapshot, account)
        except NoSuchUser:
            return account
        return account_id_of(context.settings, snapshot, holder.canonical_id)


def stored_user_name(context: ServiceContext, name: str) -> str:
    """Returns the stored name of the IAM user ``ACCOUNT/NAME``, and any other name unchanged."""
    account, slash, iam_name = name.partition("/")
    return qualified_user_name(resolve_account_id(context, account), iam_name) if slash else name
