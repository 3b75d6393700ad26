"""The content of the session cookie."""

from __future__ import annotations

from typing import Final

import msgspec

LIFETIME_S_MAX: Final = 12 * 3600


class User(msgspec.Struct, frozen=True, array_like=True):
    """The signed-in user.

    These fields affect only what the pages display. The APIs decide what is allowed.

    Attributes:
        is_root: whether the user is the root user of an account.
        is_operator: whether the user belongs to the account of the server's root user.
        is_federated: whether the user signed in through OpenID Connect.
        expires_ms: the time at which the session ends.
        is_monitoring_only: whether the user signed in during an outage, with a limited session.
    """

    name: str
    arn: str
    account_id: str
    is_root: bool
    is_operator: bool
    is_federated: bool
    expires_ms: int
    is_monitoring_only: bool = False


class Session(msgspec.Struct, frozen=True, array_like=True):
    """A user with temporary credentials. The secret of the user's own access key is never kept."""

    user: User
    csrf_token: str
    access_key_id: str
    temporary_secret: str
    session_token: str

    def __repr__(self) -> str:
        return f"Session({self.access_key_id})"
