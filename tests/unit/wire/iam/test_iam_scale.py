"""The work of an IAM request does not grow with the size of the account."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.service.identity import iam as iam_users
from rucket.service.identity import iam_records
from rucket.service.identity.users import derived_account_id
from tests.unit.fakes import ALICE
from tests.unit.service.iam_population import populate
from tests.unit.wire.iam_client import Iam

if TYPE_CHECKING:
    import pytest

    from tests.unit.service.replicating_sites import Site, Sites

_ACCOUNT = derived_account_id(ALICE.canonical_id)
_POLICY = f"arn:aws:iam::{_ACCOUNT}:policy/policy-000000"
_CALLS: list[tuple[str, dict[str, Any]]] = [
    ("ListUsers", {"MaxItems": 2}),
    ("ListUsers", {"PathPrefix": "/none/"}),
    ("ListGroups", {"PathPrefix": "/none/"}),
    ("ListPolicies", {"MaxItems": 2, "Scope": "Local"}),
    ("ListPolicies", {"PolicyUsageFilter": "PermissionsBoundary"}),
    ("GetGroup", {"GroupName": "group-000000", "MaxItems": 2}),
    ("ListEntitiesForPolicy", {"PolicyArn": _POLICY, "MaxItems": 2}),
    ("GetPolicy", {"PolicyArn": _POLICY}),
    ("GetAccountSummary", {}),
    ("GetAccountAuthorizationDetails", {"MaxItems": 2}),
    ("CreateUser", {"UserName": "new"}),
    ("AddUserToGroup", {"UserName": "new", "GroupName": "group-000000"}),
    ("UpdateUser", {"UserName": "new", "NewUserName": "newer"}),
]


async def _rows_scanned(site: Site, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    iam, scan, counts = Iam(site.gateway), site.index.scan, []

    def counting_scan(*arguments: Any) -> Any:
        rows = scan(*arguments)
        counts[-1] += len(rows)
        return rows

    monkeypatch.setattr(site.index, "scan", counting_scan)
    for action, parameters in _CALLS:
        counts.append(0)
        await iam.call(action, **parameters)
    return counts


async def test_a_request_scans_as_many_rows_in_a_larger_account(
    sites: Sites, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(iam_records, "_EXAMINED_MAX", 4)
    monkeypatch.setattr(iam_users, "_USERS_PER_SLICE", 4)
    monkeypatch.setattr(iam_users, "_EXAMINED_BYTES_MAX", 1)
    small, large = await sites.add(), await sites.add()
    populate(small.index, ALICE.canonical_id, _ACCOUNT, 40, 8, 8)
    populate(large.index, ALICE.canonical_id, _ACCOUNT, 400, 24, 24)
    assert small.problems() == []

    counts = await _rows_scanned(small, monkeypatch)

    assert sum(counts) > 0
    assert await _rows_scanned(large, monkeypatch) == counts
