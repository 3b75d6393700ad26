"""Imported identities keep their keys and never gain a permission."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from rucket.model.errors import OperatingError
from tests.unit.importer.exports import SECRET, Server, iam_files, policy, statement, statuses
from tests.unit.state.applied_log import dump

_ALL = policy(statement("Allow", "*", "*"))
_KEEP = policy(statement("Deny", "DeleteObject", "data/keep/*"))
_READ = policy(statement("Allow", "GetObject", "data/*"), statement("Allow", "ListBucket", "data"))
_USER = {"secretKey": SECRET, "status": "enabled"}


def _key(parent: str = "ann", **more: Any) -> dict[str, Any]:
    return {
        "parent": parent,
        "secretKey": SECRET,
        "status": "on",
        "expiration": "1970-01-01T00:00:00Z",
        **more,
    }


def _team(**changes: Any) -> dict[str, Any]:
    """Returns an export in which a user may do everything except what her group denies."""
    contents = {
        "policies": {"all": _ALL, "keep": _KEEP},
        "users": {"ann": _USER},
        "groups": {"team": {"status": "enabled", "members": ["ann"]}},
        "user_mappings": {"ann": {"policy": "all"}},
        "group_mappings": {"team": {"policy": "keep"}},
        "svcaccts": {"backup": _key(sessionPolicy=_READ)},
    }
    return iam_files(**contents | changes)


def test_keys_work_with_their_restrictions_and_a_second_import_writes_nothing(server) -> None:
    assert set(statuses(server.run_import(_team())).values()) == {"created"}
    before = dump(server.setting.node.index)

    assert set(statuses(server.run_import(_team())).values()) == {"unchanged"}

    assert dump(server.setting.node.index) == before
    assert server.may("ann", "DELETE", "/data/other")
    assert not server.may("ann", "DELETE", "/data/keep/a")
    assert server.may("backup", "GET", "/data")
    assert not server.may("backup", "PUT", "/data/a")


def test_a_dry_run_writes_nothing_and_predicts_the_import(server) -> None:
    before = dump(server.setting.node.index)

    predicted = server.run_import(_team(), is_dry_run=True)

    assert dump(server.setting.node.index) == before
    assert predicted == server.run_import(_team())


def test_an_import_that_is_interrupted_at_any_request_is_safe_and_resumes(tmp_path: Path) -> None:
    with asyncio.Runner() as runner:
        for count in range(100):
            server = Server(runner, tmp_path)
            server.request("root", "PUT", "/data")
            server.requests_left = count
            try:
                server.run_import(_team())
            except OperatingError:
                server.requests_left = 10**6
            else:
                break
            assert not server.may("ann", "DELETE", "/data/keep/a")
            assert not server.may("backup", "PUT", "/data/a")
            assert all(item.is_imported for item in server.run_import(_team()).values())
            assert server.may("ann", "DELETE", "/data/other")
            assert not server.may("ann", "DELETE", "/data/keep/a")
    assert 10 < count < 99


@pytest.mark.parametrize(
    "policies",
    [
        {},
        {"keep": {"Statement": [{"Effect": "Deny"}]}},
        {"keep": policy(*(statement("Deny", "PutObject", f"data/{n}") for n in range(150)))},
        {"Keep": _READ, "keep": _KEEP},
    ],
    ids=["missing", "invalid", "too-large", "other-case"],
)
def test_nobody_is_imported_without_a_policy_that_applies_to_them(server, policies) -> None:
    results = statuses(server.run_import(_team(policies={"all": _ALL, **policies})))

    for name in ("group team", "user ann", "service account backup"):
        assert results[name] == "failed"
    assert not server.may("ann", "GET", "/data")


def test_an_unknown_condition_drops_an_allow_and_broadens_a_deny(server) -> None:
    unknown = {"Condition": {"StringEquals": {"jwt:groups": ["admins"]}}}
    document = policy(
        statement("Allow", "PutObject", "data/*"),
        statement("Allow", "ListBucket", "data", **unknown),
        statement("Deny", "PutObject", "data/keep/*", **unknown),
    )

    results = server.run_import(_team(policies={"all": document, "keep": _KEEP}))

    assert sum("jwt:groups" in note for note in results["policy all"].notes) == 2
    assert server.may("ann", "PUT", "/data/a")
    assert not server.may("ann", "GET", "/data")
    assert not server.may("ann", "PUT", "/data/keep/a")


@pytest.mark.parametrize(
    ("changes", "keys"),
    [
        ({"users": {"ann": {**_USER, "status": "disabled"}}}, ["ann", "backup"]),
        ({"svcaccts": {"backup": _key(status="off")}}, ["backup"]),
        (
            {
                "groups": {"team": {"status": "disabled", "members": ["ann"]}},
                "group_mappings": {"team": {"policy": "all"}},
                "user_mappings": {},
            },
            ["ann", "backup"],
        ),
    ],
    ids=["user", "service-account", "group"],
)
def test_what_is_disabled_stays_disabled(server, changes, keys) -> None:
    assert set(statuses(server.run_import(_team(**changes))).values()) == {"created"}
    assert set(statuses(server.run_import(_team(**changes))).values()) == {"unchanged"}

    assert not any(server.may(key, "GET", "/data") for key in keys)


@pytest.mark.parametrize(
    ("key", "status"),
    [
        (_key(expiration="2001-01-01T00:00:00Z"), "skipped"),
        (_key(expiration="soon"), "failed"),
        (_key(claims={"ldapUser": "uid=ann"}), "skipped"),
        (_key(claims={"sa-policy": "embedded-policy"}), "failed"),
        (_key(sessionPolicy={"Statement": [{"Effect": "Deny"}]}), "failed"),
        (_key(claims={"sa-policy": "embedded-policy"}, sessionPolicy=policy()), "failed"),
        (_key("someone"), "failed"),
        (_key("root"), "failed"),
    ],
)
def test_a_service_account_that_cannot_keep_its_limits_is_left_out(server, key, status) -> None:
    results = server.run_import(_team(svcaccts={"backup": key}), root_user="admin")

    assert statuses(results)["service account backup"] == status
    assert not server.may("backup", "GET", "/data")


def test_a_service_account_of_the_named_root_user_keeps_its_policy_and_expiration(server) -> None:
    key = _key("admin", sessionPolicy=_READ, expiration="2999-01-01T00:00:00.123456789Z")

    server.run_import(iam_files(svcaccts={"backup": key}), root_user="admin")

    assert server.may("backup", "GET", "/data")
    assert not server.may("backup", "PUT", "/data/a")
    assert b"2999-01-01" in server.request("root", "GET", "/_admin/v1/service-keys/backup").body


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({"policies": {"all": _ALL, "keep": _READ}}, "policy keep"),
        ({"group_mappings": {"team": {"policy": "all,keep"}}}, "group team"),
        ({"groups": {"team": {"status": "disabled", "members": ["ann"]}}}, "group team"),
        ({"groups": {}}, "user ann"),
        ({"users": {"ann": {**_USER, "secretKey": "another-secret"}}}, "user ann"),
        ({"users": {"ann": {**_USER, "status": "disabled"}}}, "user ann"),
        ({"users": {"Ann": _USER}}, "user Ann"),
        ({"svcaccts": {"backup": _key()}}, "service account backup"),
        (
            {"svcaccts": {"backup": _key(sessionPolicy=_READ, secretKey="another-secret")}},
            "service account backup",
        ),
    ],
)
def test_a_different_existing_record_is_reported_and_kept(server, changes, name) -> None:
    server.run_import(_team())
    before = dump(server.setting.node.index)

    assert statuses(server.run_import(_team(**changes)))[name] == "conflict"

    assert dump(server.setting.node.index) == before


def test_a_replaced_built_in_policy_is_not_mistaken_for_the_original(server) -> None:
    mappings = {"ann": {"policy": "readwrite"}}
    files = iam_files(policies={"readwrite": _READ}, users={"ann": _USER}, user_mappings=mappings)

    server.run_import(files)

    assert server.may("ann", "GET", "/data")
    assert not server.may("ann", "PUT", "/data/a")


def test_external_identities_and_unknown_files_are_named(server) -> None:
    mapping = {"uid=ann": {"policy": "all"}}

    results = server.run_import(iam_files(stsuser_mappings=mapping, future={}))

    assert statuses(results) == {
        "policy mapping uid=ann": "skipped",
        "file iam-assets/future.json": "skipped",
    }
