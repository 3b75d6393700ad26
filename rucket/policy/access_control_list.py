"""Access control lists (ACLs), which grant permissions on a bucket or object.

Source: S3 User Guide, "Access control list (ACL) overview", "Canned ACL".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import Configuration, decode_configuration
from rucket.policy.actions import FULL_CONTROL, READ, READ_ACP, WRITE

if TYPE_CHECKING:
    from rucket.policy.requester import Requester

ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"
AUTHENTICATED_USERS = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers"
LOG_DELIVERY = "http://acs.amazonaws.com/groups/s3/LogDelivery"
GROUPS = frozenset({ALL_USERS, AUTHENTICATED_USERS, LOG_DELIVERY})
GRANTS_MAX = 100

_PUBLIC_GROUPS = frozenset({ALL_USERS, AUTHENTICATED_USERS})


class Grant(Configuration, frozen=True):
    """A permission and its grantee, which is either a canonical user ID or a group URI."""

    permission: str
    grantee_id: str = ""
    group: str = ""


class AccessControlList(Configuration, frozen=True):
    """An ordered list of grants."""

    grants: tuple[Grant, ...] = ()

    def grant_to(
        self, requester: Requester, permission: str, *, ignores_public: bool
    ) -> Grant | None:
        """Returns a grant that gives the requester a permission, if any.

        Public grants are skipped if `ignores_public` is set.
        """
        for grant in self.grants:
            if grant.permission not in (permission, FULL_CONTROL):
                continue
            if grant.grantee_id:
                if grant.grantee_id == requester.canonical_id and not requester.is_anonymous:
                    return grant
            elif grant.group == LOG_DELIVERY:
                if requester.service:
                    return grant
            elif not ignores_public and (
                grant.group == ALL_USERS
                or (grant.group == AUTHENTICATED_USERS and not requester.is_anonymous)
            ):
                return grant
        return None

    @property
    def is_public(self) -> bool:
        """Whether any grant is to a public group."""
        return any(grant.group in _PUBLIC_GROUPS for grant in self.grants)


CANNED_ACLS = frozenset(
    """
    private public-read public-read-write authenticated-read aws-exec-read bucket-owner-read
    bucket-owner-full-control log-delivery-write
    """.split()
)


def canned_acl(name: str, owner_id: str, bucket_owner_id: str) -> AccessControlList:
    """Expands a canned ACL. Group grants come before the owner's grant."""
    groups = {
        "public-read": [Grant(permission=READ, group=ALL_USERS)],
        "public-read-write": [
            Grant(permission=READ, group=ALL_USERS),
            Grant(permission=WRITE, group=ALL_USERS),
        ],
        "authenticated-read": [Grant(permission=READ, group=AUTHENTICATED_USERS)],
        "log-delivery-write": [
            Grant(permission=WRITE, group=LOG_DELIVERY),
            Grant(permission=READ_ACP, group=LOG_DELIVERY),
        ],
    }.get(name, [])
    grants = [*groups, Grant(permission=FULL_CONTROL, grantee_id=owner_id)]
    if name in ("bucket-owner-read", "bucket-owner-full-control") and owner_id != bucket_owner_id:
        permission = READ if name == "bucket-owner-read" else FULL_CONTROL
        grants.append(Grant(permission=permission, grantee_id=bucket_owner_id))
    return AccessControlList(grants=tuple(grants))


def stored_acl(stored: bytes | None, owner_id: str) -> AccessControlList:
    """Decodes a stored ACL. If none is stored, only the owner has access, with full control."""
    if stored is None:
        return AccessControlList(grants=(Grant(permission=FULL_CONTROL, grantee_id=owner_id),))
    return decode_configuration(AccessControlList, stored)
