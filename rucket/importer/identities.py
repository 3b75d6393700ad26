"""Imports policies, groups, users and service accounts.

Any policy may contain a Deny statement, so leaving out a policy could grant extra access. A group
or user is therefore imported only if all of its policies and groups were imported. A user receives
its keys last, so an interrupted import never leaves a working key that lacks a restriction.
"""

from __future__ import annotations

import json
from collections import defaultdict
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote

from rucket.importer.losses import lost_permissions
from rucket.importer.policies import is_built_in, translate_identity_policy
from rucket.importer.report import NotImportedError, Status, conflict
from rucket.importer.service_accounts import check_importable, import_service_account
from rucket.service.identity.iam_validation import LONG_NAME, validate_parameter
from rucket.service.minio.policy_comparison import are_equal, encode
from rucket.service.minio.users import check_user
from rucket.state.iam.quotas import (
    ATTACHED_POLICIES_MAX,
    GROUPS_PER_USER_MAX,
    MANAGED_SIZE_MAX,
    policy_size,
)

if TYPE_CHECKING:
    from collections.abc import Container
    from xml.etree.ElementTree import Element

    from rucket.importer.archives import IamExport, PolicyMapping
    from rucket.importer.destination import Destination
    from rucket.importer.report import Item, Report

_MINIO: Final = "/minio/admin/v3"
_ENABLED: Final = "enabled"
_UNFINISHED_TAG: Final = "rucket-import-unfinished"
"""Marks a partially imported user, so that the next run can finish importing that user."""

_EXTERNAL: Final = (
    "These policies belong to an identity that MinIO does not store, such as an LDAP or OpenID "
    "Connect identity. Attach them to a role or to a new user: "
)


class IdentityImport:
    """Imports an IAM export into the root user's account.

    Args:
        root_user: The name of MinIO's root user, whose service accounts are given to Rucket's root
            user. The export does not contain that name.
        allows_unknown_expiry: Whether service accounts become permanent keys if the export lacks
            their expiration.
    """

    def __init__(
        self,
        export: IamExport,
        destination: Destination,
        report: Report,
        root_user: str | None,
        now_ms: int,
        *,
        allows_unknown_expiry: bool = False,
    ) -> None:
        self._export = export
        self._destination = destination
        self._report = report
        self._root_user = root_user
        self._now_ms = now_ms
        self._allows_unknown_expiry = allows_unknown_expiry
        self._documents: dict[str, dict[str, Any]] = {}
        self._policy_arns: dict[str, str] = {}
        self._groups: set[str] = set()
        self._users: set[str] = set()
        self._names: dict[tuple[str, str], str] = {}
        self._groups_of: defaultdict[str, set[str]] = defaultdict(set)
        for name, group in export.groups.items():
            for member in group.members or ():
                self._groups_of[member].add(name)

    def run(self) -> None:
        """Imports all items in dependency order."""
        export = self._export
        for kind, names, import_one in (
            ("policy", export.policies, self._import_policy),
            ("group", export.groups, self._import_group),
            ("user", export.users, self._import_user),
            ("service account", export.service_accounts, self._import_service_account),
        ):
            for name in sorted(names):
                with self._report.item(kind, name) as item:
                    import_one(item)
        self._skip_mappings(export.user_mappings, export.users)
        self._skip_mappings(export.group_mappings, export.groups)
        self._skip_mappings(export.external_mappings, ())
        for name in export.unknown_files:
            self._report.skip("file", name, "Rucket does not recognize this part of an IAM export.")

    def _skip_mappings(self, mappings: dict[str, PolicyMapping], known: Container[str]) -> None:
        for name, mapping in sorted(mappings.items()):
            if name not in known and mapping.names:
                self._report.skip("policy mapping", name, f"{_EXTERNAL}{', '.join(mapping.names)}.")

    def _import_policy(self, item: Item) -> None:
        destination, name = self._destination, item.name
        original = self._export.policies[name]
        if is_built_in(name, original):
            item.status = Status.UNCHANGED
            self._policy_arns[name] = f"arn:aws:iam::aws:policy/{name}"
            self._documents[name] = original
            return
        self._reserve_name(item)
        policy = translate_identity_policy(original, item.notes)
        if (size := policy_size(encode(policy))) > MANAGED_SIZE_MAX:
            raise _failed(
                f"The translated policy has {size} characters, and the limit is "
                f"{MANAGED_SIZE_MAX}. Split the policy on MinIO and export again."
            )
        arn = f"arn:aws:iam::{destination.account_id}:policy/{name}"
        found = destination.find_iam("GetPolicy", PolicyArn=arn)
        if found is None:
            document = encode(policy).decode()
            destination.write_iam("CreatePolicy", PolicyName=name, PolicyDocument=document)
        else:
            _check_same_name(found, "Policy", name)
            version = found.findtext(".//DefaultVersionId", "")
            documents = destination.iam_texts(
                "GetPolicyVersion", ".//Document", PolicyArn=arn, VersionId=version
            )
            if not any(are_equal(json.loads(unquote(each)), policy) for each in documents):
                raise conflict("different statements")
            item.status = Status.UNCHANGED
        self._policy_arns[name] = arn
        self._documents[name] = policy

    def _import_group(self, item: Item) -> None:
        destination, name = self._destination, item.name
        self._reserve_name(item)
        desired = self._arns_of(self._export.group_mappings.get(name))
        is_enabled = self._export.groups[name].status == _ENABLED
        found = destination.find_iam("GetGroup", GroupName=name, MaxItems="1")
        attached: set[str] = set()
        if found is None:
            destination.write_iam("CreateGroup", GroupName=name)
        else:
            _check_same_name(found, "Group", name)
            attached = self._attached("Group", name)
            was_enabled = destination.read_json(f"{_MINIO}/group", group=name)["status"] == _ENABLED
            has_members = found.find(".//Users/member") is not None
            # A group without members may be the result of an interrupted import.
            if (attached, was_enabled) == (desired, is_enabled):
                item.status = Status.UNCHANGED
            elif has_members or not attached <= desired or not was_enabled:
                raise conflict(
                    "different policies" if attached != desired else "a different status"
                )
        if item.status is Status.CREATED:
            for arn in sorted(desired - attached):
                destination.write_iam("AttachGroupPolicy", GroupName=name, PolicyArn=arn)
            if not is_enabled:
                destination.write(
                    "PUT", f"{_MINIO}/set-group-status", group=name, status="disabled"
                )
        self._groups.add(name)

    def _import_user(self, item: Item) -> None:
        destination, name = self._destination, item.name
        user = self._export.users[name]
        check_user(name, user.secret_key)
        self._reserve_name(item)
        desired, groups = self._arns_of(self._export.user_mappings.get(name)), self._groups_of[name]
        if missing := groups - self._groups:
            raise _failed(
                f"The user's group {min(missing)} was not imported. Fix that group first."
            )
        if len(groups) > GROUPS_PER_USER_MAX:
            raise _failed(
                f"The user is in {len(groups)} groups, but the limit is {GROUPS_PER_USER_MAX}."
            )
        found = destination.find_iam("GetUser", UserName=name)
        attached, joined = set[str](), set[str]()
        if found is None:
            tag = {"Tags.member.1.Key": _UNFINISHED_TAG, "Tags.member.1.Value": "true"}
            destination.write_iam("CreateUser", UserName=name, **tag)
        else:
            _check_same_name(found, "User", name)
            attached = self._attached("User", name)
            joined = destination.iam_texts("ListGroupsForUser", ".//GroupName", UserName=name)
            tags = destination.iam_texts("ListUserTags", ".//Key", UserName=name)
            is_unfinished = _UNFINISHED_TAG in tags and attached <= desired and joined <= groups
            if not is_unfinished:
                if (attached, joined) != (desired, groups):
                    raise conflict("different policies" if attached != desired else "other groups")
                self._compare_credentials(name)
                item.status = Status.UNCHANGED
        if item.status is Status.CREATED:
            self._finish_user(name, desired - attached, groups - joined)
        self._users.add(name)
        item.notes += lost_permissions(self._documents_of(name))

    def _documents_of(self, user: str) -> list[dict[str, Any]]:
        """Returns the policies of an imported user and of the user's enabled groups."""
        export = self._export
        groups = [each for each in self._groups_of[user] if export.groups[each].status == _ENABLED]
        mappings = [export.user_mappings.get(user), *map(export.group_mappings.get, groups)]
        return [self._documents[name] for each in mappings if each for name in each.names]

    def _finish_user(self, name: str, policy_arns: set[str], groups: set[str]) -> None:
        destination, user = self._destination, self._export.users[name]
        status = _ENABLED if user.status == _ENABLED else "disabled"
        if status != _ENABLED:
            destination.write("PUT", f"{_MINIO}/set-user-status", accessKey=name, status=status)
        for arn in sorted(policy_arns):
            destination.write_iam("AttachUserPolicy", UserName=name, PolicyArn=arn)
        for group in sorted(groups):
            destination.write_iam("AddUserToGroup", UserName=name, GroupName=group)
        key = {"secretKey": user.secret_key, "status": status}
        destination.write_encrypted(f"{_MINIO}/add-user", key, accessKey=name)
        destination.write_iam("UntagUser", UserName=name, **{"TagKeys.member.1": _UNFINISHED_TAG})

    def _compare_credentials(self, name: str) -> None:
        """Checks an existing user's status and key. A disabled user's secret cannot be verified."""
        destination, user = self._destination, self._export.users[name]
        is_enabled = user.status == _ENABLED
        status = destination.read_json(f"{_MINIO}/user-info", accessKey=name)["status"]
        if (status == _ENABLED) != is_enabled:
            raise conflict("a different status")
        key_ids = destination.iam_texts("ListAccessKeys", ".//AccessKeyId", UserName=name)
        if name not in key_ids or (
            is_enabled and not destination.accepts_key(name, user.secret_key)
        ):
            raise conflict("a different access key or secret key")

    def _import_service_account(self, item: Item) -> None:
        destination, account = self._destination, self._export.service_accounts[item.name]
        parent = account.parent
        check_importable(item.name, account, self._now_ms)
        if parent in self._users:
            owner = f"{destination.account_id}/{parent}"
        elif parent in self._export.users:
            raise _failed(
                f"The service account's owner, {parent}, was not imported. Fix that user first."
            )
        elif parent == self._root_user:
            owner = "root"
        else:
            raise _failed(
                f"The service account's owner, {parent}, is not in the export. If the owner is "
                f"MinIO's root user, pass --root-user {parent} to assign the service account to "
                "Rucket's root user."
            )
        import_service_account(
            destination, item, account, owner, allows_unknown_expiry=self._allows_unknown_expiry
        )
        user = self._export.users.get(parent)
        is_usable = account.status in ("on", _ENABLED) and (user is None or user.status == _ENABLED)
        is_comparable = item.status is Status.UNCHANGED and is_usable
        if is_comparable and not destination.accepts_key(item.name, account.secret_key):
            raise conflict("a different secret key")

    def _reserve_name(self, item: Item) -> None:
        """Rejects a name if it is invalid or differs from an earlier name only in case."""
        validate_parameter("The name", item.name, LONG_NAME)
        first = self._names.setdefault((item.kind, item.name.lower()), item.name)
        if first != item.name:
            raise _failed(
                f"The name differs from {first} only in capitalization, but names in Rucket are "
                "case-insensitive. Use another name on MinIO and export again."
            )

    def _arns_of(self, mapping: PolicyMapping | None) -> set[str]:
        names = [] if mapping is None else mapping.names
        for name in names:
            if name not in self._export.policies:
                raise _failed(
                    f"The attached policy {name} is not in the export. Create or detach that "
                    "policy on MinIO and export again."
                )
            if name not in self._policy_arns:
                raise _failed(
                    f"The attached policy {name} was not imported. Fix that policy first."
                )
        if len(names) > ATTACHED_POLICIES_MAX:
            raise _failed(
                f"There are {len(names)} attached policies, but the limit is "
                f"{ATTACHED_POLICIES_MAX}. On MinIO, combine some policies or move them to a "
                "group. Then export again."
            )
        return {self._policy_arns[name] for name in names}

    def _attached(self, kind: str, name: str) -> set[str]:
        """Returns the managed policies of an existing user or group.

        Reports a conflict if the user or group has inline policies.
        """
        parameters = {f"{kind}Name": name}
        if self._destination.iam_texts(
            f"List{kind}Policies", ".//PolicyNames/member", **parameters
        ):
            raise conflict("inline policies")
        return self._destination.iam_texts(
            f"ListAttached{kind}Policies", ".//PolicyArn", **parameters
        )


def _check_same_name(found: Element, kind: str, name: str) -> None:
    stored = found.findtext(f".//{kind}/{kind}Name", "")
    if stored != name:
        raise conflict(f"the name {stored}")


def _failed(reason: str) -> NotImportedError:
    return NotImportedError(Status.FAILED, reason)
