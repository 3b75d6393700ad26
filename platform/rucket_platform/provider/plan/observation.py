"""Asks a region what it has of the things that a stack knows. Changes nothing."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final, Self

from rucket_platform.clients.admin import belongs_to_root
from rucket_platform.clients.boto_transport import send_through
from rucket_platform.clients.bucket_state import observe
from rucket_platform.clients.iam import IamClient
from rucket_platform.clients.limit_state import Limits
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import AdminApiError, ResourceRefused
from rucket_platform.provider.contents.bucket_routing import ROUTING_DEFAULTS
from rucket_platform.provider.contents.inventory import Inventory
from rucket_platform.provider.iam.attributes import Permissions, tags_of
from rucket_platform.provider.iam.group import IamGroupKind
from rucket_platform.provider.iam.oidc_provider import OidcProviderKind
from rucket_platform.provider.iam.policy import IamPolicyKind
from rucket_platform.provider.iam.role import IamRoleKind
from rucket_platform.provider.plan.ledger import Kind, thing
from rucket_platform.provider.plan.situation import Contents, Found
from rucket_platform.topology import IAM_PATH
from rucket_platform.topology.copies import CopyLink

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping

    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.clients.connection import Connection
    from rucket_platform.provider.iam.record import IamRecordKind
    from rucket_platform.provider.plan.ledger import Entry, Thing

IAM_KINDS: Final[Mapping[Kind, Callable[[Connection | None], IamRecordKind]]] = {
    Kind.GROUP: IamGroupKind,
    Kind.ROLE: IamRoleKind,
    Kind.POLICY: IamPolicyKind,
    Kind.OIDC_PROVIDER: OidcProviderKind,
}
_POLICY_USERS: Final = {"User": Kind.USER, "Group": Kind.GROUP, "Role": Kind.ROLE}
_NOT_PRINTED: Final = ("notifications", "replication", "logging")
"""These settings refer to targets or buckets, which may have left with their region."""


def read_contents(
    admin: AdminClient, entries: Iterable[Entry], unchanged: Collection[Thing]
) -> Contents:
    """Look up the entries. Those that are not `unchanged` are described in full.

    Raises:
        PlatformError: The region does not respond, or has not caught up.
    """
    with _Reader(admin) as reader:
        results = {it.thing: reader.find(it, in_full=it.thing not in unchanged) for it in entries}
    found = {key: result for key, result in results.items() if result is not None}
    return Contents(found, _is_joined(admin))


def _is_joined(admin: AdminClient) -> bool:
    try:
        status = admin.geo_status()
    except AdminApiError as error:
        if error.code != "InvalidRequest":
            raise
        return False
    if status.catch_up is not None:
        raise ResourceRefused(f"region {status.region} has not caught up")
    return status.is_joined and bool(status.peers)


class _Reader:
    def __init__(self, admin: AdminClient) -> None:
        self._admin, self._inventory = admin, Inventory(lambda: admin)
        self._clients = ExitStack()
        self._buckets: dict[str, dict[str, Any]] = {}

    def __enter__(self) -> Self:
        self._buckets = self._admin.buckets()
        return self

    def __exit__(self, *_: object) -> None:
        self._clients.close()

    # Most stacks need only some of these, and the first client of a service loads its whole model.

    @cached_property
    def _s3(self) -> Buckets:
        buckets = self._clients.enter_context(Buckets(self._admin.connection, attempt_count_max=1))
        send_through(buckets.client, self._admin.transport)
        return buckets

    @cached_property
    def _iam(self) -> IamClient:
        iam = self._clients.enter_context(IamClient(self._admin.connection))
        send_through(iam.client, self._admin.transport)
        return iam

    def find(self, entry: Entry, *, in_full: bool) -> Found | None:
        """Return None if the thing is absent, or if it belongs to someone else."""
        match entry.kind:
            case Kind.BUCKET:
                return self._find_bucket(entry, in_full=in_full)
            case Kind.ACCOUNT:
                return self._find_account(entry, in_full=in_full)
            case Kind.USER:
                return self._find_user(entry, in_full=in_full)
            case Kind.COPY_KEY:
                key = self._admin.find_service_key(copy_link(entry).access_key_id)
                return None if key is None else Found()
            case _:
                return self._find_record(entry, in_full=in_full)

    def _find_bucket(self, entry: Entry, *, in_full: bool) -> Found | None:
        if not belongs_to_root(usage := self._buckets.get(entry.name, {})):
            return None
        count = usage["object_count"] + usage.get("noncurrent_count", 0)
        found = Found(count, usage["size_bytes"] + usage.get("noncurrent_size_bytes", 0), count > 0)
        if not in_full:
            return found
        names = sorted({*entry.settings, "versioning"})
        with suppress(ResourceRefused):  # The bucket's policy can deny these requests.
            found = replace(found, has_versions=count > 0 or self._s3.has_versions(entry.name))
            settings = observe(self._s3, self._admin, entry.name, dict.fromkeys(names))
            present = _present({k: v for k, v in settings.items() if v != ROUTING_DEFAULTS.get(k)})
            found = replace(
                found,
                declaration={key: it for key, it in present.items() if key not in _NOT_PRINTED},
                absent_settings=tuple(name for name in entry.settings if name not in present),
            )
        return found

    def _find_account(self, entry: Entry, *, in_full: bool) -> Found | None:
        name = entry.name
        record = self._inventory.find_user(name)
        if record is None or record.source == "config":
            return None
        owned = (key for key, bucket in self._buckets.items() if bucket["owner"] == name)
        limits = self._limits(entry) if in_full else {}
        return Found(
            key_ids=record.access_key_ids,
            users=tuple((Kind.BUCKET, it) for it in owned),
            declaration={key: it for key, it in limits.items() if it not in (None, {})},
            absent_settings=tuple(key for key, it in limits.items() if it in (None, {})),
        )

    def _limits(self, entry: Entry) -> dict[str, Any]:
        limits = Limits.of_user(self._admin, entry.name, is_iam=entry.kind is Kind.USER)
        return limits.observe(entry.settings)

    def _find_user(self, entry: Entry, *, in_full: bool) -> Found | None:
        record = self._iam.find_user(entry.name)
        if record is None or record.path != IAM_PATH:
            return None
        if not in_full:
            return Found(key_ids=record.access_key_ids)
        permissions = Permissions(self._iam, "user", entry.name)
        fields = {
            "name": record.description["UserName"],
            "policy": record.policy,
            "policies": permissions.attached(),
            "boundary": permissions.boundary(record.description),
            "tags": tags_of(record.description),
            **self._limits(entry),
        }
        absent = tuple(name for name in entry.settings if not fields[name])
        return Found(
            key_ids=record.access_key_ids, declaration=_present(fields), absent_settings=absent
        )

    def _find_record(self, entry: Entry, *, in_full: bool) -> Found | None:
        kind = IAM_KINDS[entry.kind](None)
        if (record := kind.find_managed(self._iam, entry.name)) is None or not in_full:
            return None if record is None else Found()
        fields = kind.describe(self._iam, record)
        fields["url" if entry.kind is Kind.OIDC_PROVIDER else "name"] = record[kind.name_field]
        users = self._policy_users(record["Arn"]) if entry.kind is Kind.POLICY else ()
        return Found(users=users, declaration=_present(fields))

    def _policy_users(self, arn: str) -> tuple[Thing, ...]:
        return tuple(
            thing(kind, each[f"{word}Name"])
            for word, kind in _POLICY_USERS.items()
            for each in self._iam.list_all(
                "list_entities_for_policy", f"Policy{word}s", PolicyArn=arn
            )
        )


def copy_link(entry: Entry) -> CopyLink:
    """Return the link that the entry of a copy's key describes."""
    bucket, source, destination = entry.name.split("/")
    return CopyLink(bucket, source, destination)


def _present(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value}
