"""Finds the users, keys and bucket settings that Rucket has, but an export lacks.

The import never deletes anything. Without this comparison, a key that was deleted on MinIO during
a migration would work again after the switch.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from rucket.importer.destination import parse_xml
from rucket.importer.report import Item, Status

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.importer.destination import Destination

_IAM_LISTINGS: Final[tuple[tuple[str, str, str, dict[str, str], str], ...]] = (
    ("user", "ListUsers", "UserName", {}, "mc admin user rm ALIAS {}"),
    ("group", "ListGroups", "GroupName", {}, "mc admin group rm ALIAS {}"),
    ("policy", "ListPolicies", "PolicyName", {"Scope": "Local"}, "mc admin policy rm ALIAS {}"),
)
_DELETE_POLICY: Final = "aws s3api delete-bucket-policy --bucket {}"
"""`mc anonymous set none` would keep the statements of a custom policy."""

_BUCKET_SETTINGS: Final = (
    ("lifecycle", "Rule", "mc ilm rule rm --all --force ALIAS/{}"),
    ("notification", "*", "mc event rm --force ALIAS/{}"),
    ("object-lock", "Rule", "mc retention clear --default ALIAS/{}"),
    ("tagging", "TagSet/Tag", "mc tag remove ALIAS/{}"),
)


class Surplus:
    """Compares Rucket with the items that an import of the current exports has reported."""

    def __init__(self, destination: Destination, items: Sequence[Item]) -> None:
        self._destination = destination
        # A skipped item, such as an expired key, has no effect on MinIO.
        self._exported = {
            (each.kind, each.name) for each in items if each.status is not Status.SKIPPED
        }

    def identities(self) -> Iterator[Item]:
        """Yields the surplus users, groups, policies and service keys."""
        for kind, action, element, parameters, command in _IAM_LISTINGS:
            for name in self._iam_names(action, element, parameters):
                yield from self._check(kind, name, command)
        for name in self._service_keys():
            yield from self._check("service account", name, "mc admin user svcacct rm ALIAS {}")

    def buckets(self) -> Iterator[Item]:
        """Yields the surplus buckets, and the surplus settings of the other buckets."""
        find = self._destination.find
        for element in parse_xml(find("/") or b"<Buckets/>").iterfind(".//Bucket/Name"):
            name = element.text or ""
            if ("bucket", name) not in self._exported:
                yield from self._check("bucket", name, "mc rb --force ALIAS/{}")
                continue
            if find(f"/{name}", policy="") is not None:
                yield from self._check("bucket policy", name, _DELETE_POLICY)
            for setting, path, command in _BUCKET_SETTINGS:
                document = find(f"/{name}", **{setting: ""})
                if document is not None and parse_xml(document).find(path) is not None:
                    yield from self._check(setting, name, command)
            if json.loads(find(f"/_admin/v1/buckets/{name}/quota") or b"{}").get("max_bytes"):
                yield from self._check("quota", name, "mc quota clear ALIAS/{}")

    def _check(self, kind: str, name: str, command: str) -> Iterator[Item]:
        if (kind, name) not in self._exported:
            note = (
                "Rucket has this item, but the export does not. If it was deleted on MinIO, run "
                f"`{command.format(name)}` against Rucket."
            )
            yield Item(kind, name, Status.SURPLUS, [note])

    def _iam_names(self, action: str, element: str, parameters: dict[str, str]) -> Iterator[str]:
        marker: dict[str, str] = {}
        while (page := self._destination.find_iam(action, **parameters, **marker)) is not None:
            yield from (each.text or "" for each in page.iterfind(f".//member/{element}"))
            if page.findtext(".//IsTruncated") != "true":
                return
            marker = {"Marker": page.findtext(".//Marker", "")}

    def _service_keys(self) -> Iterator[str]:
        after = ""
        while True:
            page = self._destination.read_json("/_admin/v1/service-keys", all="true", after=after)
            account = f"{self._destination.account_id}/"
            for key in page["service_keys"]:
                if key["user"] == "root" or key["user"].startswith(account):
                    yield key["access_key_id"]
            if not (after := page["next"]):
                return
