"""Parses and renders ACLs in their canned, grant header and XML forms.

Source: S3 API Reference, "PutBucketAcl", "PutObjectAcl" and "GetBucketAcl", and S3 User Guide,
"Access control list (ACL) overview".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rucket.model.errors import (
    InvalidArgument,
    InvalidRequest,
    MalformedACLError,
    MalformedXML,
    UnresolvableGrantByEmailAddress,
)
from rucket.policy.access_control_list import CANNED_ACLS, GRANTS_MAX, GROUPS, Grant
from rucket.policy.actions import FULL_CONTROL, READ, READ_ACP, WRITE, WRITE_ACP
from rucket.service.identity.users import display_name_of, find_canonical_id, is_user
from rucket.service.s3.new_objects import NO_ACL, RequestedAcl
from rucket.wire.xml.escaping import escape
from rucket.wire.xml.reader import Element, parse_document
from rucket.wire.xml.writer import document, user_elements

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.policy.access_control_list import AccessControlList
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

ACL_SIZE_BYTES_MAX = 64 * 1024
CANNED_HEADER = "x-amz-acl"
GRANT_HEADERS = {
    "x-amz-grant-read": READ,
    "x-amz-grant-write": WRITE,
    "x-amz-grant-read-acp": READ_ACP,
    "x-amz-grant-write-acp": WRITE_ACP,
    "x-amz-grant-full-control": FULL_CONTROL,
}
ACL_HEADERS = frozenset({CANNED_HEADER, *GRANT_HEADERS})
_PERMISSIONS = frozenset(GRANT_HEADERS.values())
_GRANTEE = re.compile(r'\s*(id|uri|emailAddress)\s*=\s*(?:"([^"]*)"|([^",\s]+))\s*', re.IGNORECASE)
_XSI_NAMESPACE = "http://www.w3.org/2001/XMLSchema-instance"


def acl_of_headers(headers: Mapping[str, str], context: ServiceContext) -> RequestedAcl:
    """Parses the ACL in a request's headers.

    Raises:
        InvalidRequest: the request has both a canned ACL and grants.
        InvalidArgument, UnresolvableGrantByEmailAddress: the canned ACL or a grantee is unknown.
    """
    canned = headers.get(CANNED_HEADER, "")
    grants = [(name, headers[name]) for name in GRANT_HEADERS if name in headers]
    if canned and canned not in CANNED_ACLS:
        raise InvalidArgument(ArgumentName=CANNED_HEADER, ArgumentValue=canned)
    if not grants:
        return RequestedAcl(canned) if canned else NO_ACL
    if canned:
        raise InvalidRequest("Specifying both Canned ACLs and Header Grants is not allowed")
    with context.index.snapshot() as snapshot:
        found = [
            read_grant(context, snapshot, GRANT_HEADERS[name], kind, grantee)
            for name, value in grants
            for kind, grantee in _grantees(name, value)
        ]
    return RequestedAcl(grants=tuple(found))


def _grantees(name: str, value: str) -> list[tuple[str, str]]:
    found = []
    for part in value.split(","):
        match = _GRANTEE.fullmatch(part)
        if match is None:
            raise InvalidArgument(
                "Argument format not recognized", ArgumentName=name, ArgumentValue=value
            )
        found.append((match[1].lower(), match[2] if match[2] is not None else match[3]))
    return found


def acl_of_document(body: bytes, context: ServiceContext, owner_id: str) -> RequestedAcl:
    """Parses an ACL document, which may have no grants.

    Raises:
        MalformedACLError: the document is invalid.
        AccessDenied, InvalidArgument, UnresolvableGrantByEmailAddress: the document names a
            different owner or an unknown user.
    """
    try:
        root = parse_document(body, "AccessControlPolicy", ACL_SIZE_BYTES_MAX)
        owner = root.children_named("Owner")
        declared_owner_id = owner[0].optional_text("ID") if owner else None
        grants = root.only_child("AccessControlList").children_named("Grant")
        parsed_grants = [
            (grant.required_text("Permission"), *_grantee(grant.only_child("Grantee")))
            for grant in grants
        ]
    except MalformedXML as error:
        raise MalformedACLError from error
    if len(parsed_grants) > GRANTS_MAX or any(
        item[0] not in _PERMISSIONS for item in parsed_grants
    ):
        raise MalformedACLError
    if declared_owner_id not in (None, owner_id):
        raise InvalidArgument(
            "Invalid id", ArgumentName="CanonicalUser/ID", ArgumentValue=declared_owner_id or ""
        )
    with context.index.snapshot() as snapshot:
        found = [read_grant(context, snapshot, *item) for item in parsed_grants]
    return RequestedAcl(grants=tuple(found))


def _grantee(element: Element) -> tuple[str, str]:
    """Returns the grantee's kind and name.

    The kind is taken from the child element, not from the type attribute.
    """
    for name, kind in (("ID", "id"), ("URI", "uri"), ("EmailAddress", "emailaddress")):
        if text := element.optional_text(name):
            return kind, text.strip()
    raise MalformedXML


def read_grant(
    context: ServiceContext, snapshot: Snapshot, permission: str, kind: str, grantee: str
) -> Grant:
    """Builds a grant for a grantee that is identified by ``id``, ``emailaddress`` or ``uri``.

    Raises:
        InvalidArgument, UnresolvableGrantByEmailAddress: the user or group does not exist.
    """
    if kind == "uri":
        if grantee not in GROUPS:
            raise InvalidArgument("Invalid group uri", ArgumentName="uri", ArgumentValue=grantee)
        return Grant(permission=permission, group=grantee)
    if kind == "emailaddress":
        found = find_canonical_id(context.settings, snapshot, grantee)
        if found is None:
            raise UnresolvableGrantByEmailAddress(EmailAddress=grantee)
        return Grant(permission=permission, grantee_id=found)
    if not is_user(context.settings, snapshot, grantee):
        raise InvalidArgument("Invalid id", ArgumentName="CanonicalUser/ID", ArgumentValue=grantee)
    return Grant(permission=permission, grantee_id=grantee)


def write_acl(context: ServiceContext, owner_id: str, acl: AccessControlList) -> bytes:
    """Renders an ACL as a response document."""
    with context.index.snapshot() as snapshot:
        names = {
            canonical_id: display_name_of(context.settings, snapshot, canonical_id)
            for canonical_id in {owner_id, *(grant.grantee_id for grant in acl.grants)}
            if canonical_id
        }
    grants = "".join(
        f'<Grant><Grantee xmlns:xsi="{_XSI_NAMESPACE}" xsi:type="'
        + (
            f'CanonicalUser">{_user(grant.grantee_id, names)}'
            if grant.grantee_id
            else f'Group"><URI>{escape(grant.group)}</URI>'
        )
        + f"</Grantee><Permission>{grant.permission}</Permission></Grant>"
        # List the owner's grant first, because some clients read only the first grant.
        for grant in sorted(acl.grants, key=lambda grant: grant.grantee_id != owner_id)
    )
    return document(
        "AccessControlPolicy",
        f"<Owner>{_user(owner_id, names)}</Owner><AccessControlList>{grants}</AccessControlList>",
    )


def _user(canonical_id: str, names: Mapping[str, str]) -> str:
    return user_elements(canonical_id, names.get(canonical_id, ""))
