"""Rate limits, account quotas and compression choices through the admin API."""

import asyncio
import json
import random
import tomllib
from dataclasses import replace

import pytest

from rucket.config.declarations import read_declarations
from rucket.config.settings import Settings
from rucket.model.errors import ConfigurationError
from rucket.ports.index import Table
from rucket.service.admin import limits
from rucket.service.declarations.applying import apply_declarations, is_anything_missing
from rucket.service.identity import user_administration
from rucket.service.identity.user_administration import UserRequest
from rucket.state.iam.user_facts import LIMIT_KINDS
from rucket.state.regions.entities import kind_prefix
from rucket.state.rows import prefix_end
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, ROOT
from tests.unit.in_process_client import Client
from tests.unit.service.replicating_sites import settle
from tests.unit.wire.iam_client import Iam

_RATE = "read_requests_per_s"
_SETTINGS = {
    "buckets/data/rate-limits": (_RATE, 5),
    "buckets/data/compression": ("algorithm", "zstd"),
    "users/alice/rate-limits": (_RATE, 6),
    "users/team/rate-limits": (_RATE, 7),
    "accounts/alice/users/app/rate-limits": (_RATE, 8),
    "accounts/alice/rate-limits": (_RATE, 9),
    "accounts/team/rate-limits": (_RATE, 10),
    "accounts/alice/quota": ("max_objects", 0),
    "accounts/team/quota": ("max_bytes", 11),
}
"""A value for each setting. `alice` comes from the configuration, and `team` is stored."""


class _Admin:
    def __init__(self, site, gateway=None, user=ROOT):
        self.site, self.gateway = site, gateway or site.gateway
        self.client = Client(make_app(self.gateway), user)

    async def send(self, method, path, **fields):
        body = json.dumps(fields).encode() if method == "PUT" else b""
        response = await self.client.request(method, f"/_admin/v1/{path}", body)
        return response.status, json.loads(response.body or b"{}")

    async def ok(self, method, path, **fields):
        status, document = await self.send(method, path, **fields)
        assert status < 300, document
        return document

    async def error(self, method, path, **fields):
        status, document = await self.send(method, path, **fields)
        assert 400 <= status < 500, document
        return document["error"]["message"]

    async def set_all(self):
        for path, (field, value) in _SETTINGS.items():
            await self.ok("PUT", path, **{field: value})

    async def values(self):
        return {it: (key, (await self.ok("GET", it))[key]) for it, (key, _) in _SETTINGS.items()}


def _iam(site):
    return Iam(site.gateway, ALICE.access_key_id, ALICE.secret_access_key)


async def _store(sites, name=""):
    site = await sites.add(name)
    await Client(make_app(site.gateway), ALICE).request("PUT", "/data")
    await user_administration.create_user(site.gateway, UserRequest("team"), None)
    await _iam(site).CreateUser(UserName="app")
    return _Admin(site)


async def test_each_setting_is_stored_separately_and_removed(sites):
    admin = await _store(sites)

    await admin.set_all()
    assert await admin.values() == _SETTINGS
    for path in _SETTINGS:
        await admin.ok("DELETE", path)

    assert {value for _, value in (await admin.values()).values()} == {None}


async def test_an_omitted_rate_keeps_its_value_and_null_removes_it(sites):
    admin, path = await _store(sites), "accounts/team/rate-limits"
    await admin.ok("PUT", path, read_requests_per_s=1, write_requests_per_s=2)

    view = await admin.ok("PUT", path, read_requests_per_s=None, read_bytes_per_s=3)

    assert [value for key, value in view.items() if key.endswith("_per_s")] == [None, 2, 3, None]


@pytest.mark.parametrize("subject", ["bucket data", "user alice/app", "account team"])
async def test_concurrent_changes_to_different_rates_are_all_kept(sites, subject):
    site = (await _store(sites)).site

    class Slow:
        async def commit(self, command):
            await asyncio.sleep(0)
            return await site.gateway.commits.commit(command)

    gateway = replace(site.gateway, commits=Slow())
    await asyncio.gather(
        limits.change_rate_limits(gateway, *subject.split(), {_RATE: 1}),
        limits.change_rate_limits(gateway, *subject.split(), {"write_bytes_per_s": 2}),
    )

    view = limits.get_rate_limits(gateway, *subject.split())
    assert (view.read_requests_per_s, view.write_bytes_per_s) == (1, 2)


async def test_concurrent_changes_to_both_limits_of_a_bucket_quota_are_kept(sites):
    site = (await _store(sites)).site

    class Slow:
        async def commit(self, command):
            for _ in range(20):
                await asyncio.sleep(0)
            return await site.gateway.commits.commit(command)

    admin, path = _Admin(site, replace(site.gateway, commits=Slow())), "buckets/data/quota"
    await asyncio.gather(admin.ok("PUT", path, max_bytes=1), admin.ok("PUT", path, max_objects=2))

    view = await admin.ok("GET", path)
    assert (view["max_bytes"], view["max_objects"]) == (1, 2)


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("buckets/data/rate-limits", {}, "Specify at least one of read_requests_per_s"),
        ("buckets/data/rate-limits", {_RATE: 0}, "must be 1 to"),
        ("users/team/rate-limits", {_RATE: 2**64}, "read_requests_per_s"),
        ("users/team/rate-limits", {_RATE: 1.5}, "Expected `int"),
        ("users/team/rate-limits", {"reads": 1}, "unknown field `reads`"),
        ("users/app/rate-limits", {_RATE: 1}, "ACCOUNT/NAME"),
        ("accounts/team/users/app/rate-limits", {_RATE: 1}, "no IAM user named app"),
        ("accounts/team/quota", {"max_bytes": -1}, "max_bytes: the value must be 0 to"),
        ("buckets/absent/compression", {"algorithm": "zstd"}, "does not exist"),
        ("buckets/data/compression", {"algorithm": "gzip"}, "zstd or none, not 'gzip'"),
        ("buckets/data/compression", {"compress_encrypted": True}, "requires the compression"),
    ],
)
async def test_bad_input_is_refused(sites, path, fields, message):
    assert message in await (await _store(sites)).error("PUT", path, **fields)


async def test_turning_compression_off_withdraws_the_request_for_encrypted_objects(sites):
    admin, path = await _store(sites), "buckets/data/compression"
    await admin.ok("PUT", path, algorithm="zstd", compress_encrypted=True)
    assert (await admin.ok("PUT", path, algorithm="zstd"))["compress_encrypted"]

    await admin.ok("PUT", path, algorithm="none")

    assert not (await admin.ok("PUT", path, algorithm="zstd"))["compress_encrypted"]


async def test_a_tenant_cannot_change_its_limits_or_escape_them_by_a_rename(sites):
    admin = await _store(sites)
    await admin.set_all()

    for path in _SETTINGS:
        assert (await _Admin(admin.site, user=ALICE).send("DELETE", path))[0] == 403
    await _iam(admin.site).UpdateUser(UserName="app", NewUserName="Other")

    assert (await admin.ok("GET", "accounts/alice/users/other/rate-limits"))[_RATE] == 8


@pytest.mark.parametrize("region", ["", "eu"])
async def test_limits_are_deleted_with_their_holder(sites, region):
    admin = await _store(sites, region)
    await admin.set_all()
    site, alice = admin.site, Client(make_app(admin.site.gateway), ALICE)

    await _iam(site).DeleteUser(UserName="app")
    await user_administration.delete_user(site.gateway, "team")
    for method in ("DELETE", "PUT"):
        await alice.request(method, "/data")

    for kind in LIMIT_KINDS:
        prefix = kind_prefix(kind.number)
        assert len(site.index.scan(Table.ENTITIES, prefix, prefix_end(prefix), 9)) == 1
    listed = [(it.scope, it.name) for it in await _all_rates(site.gateway)]
    assert listed == [("account", "alice"), ("user", "alice")]
    assert site.problems() == []


async def _all_rates(gateway):
    views, after = limits.list_rate_limits(gateway)
    while after:
        more, after = limits.list_rate_limits(gateway, after)
        views += more
    return views


async def test_the_listings_continue_across_pages(sites, monkeypatch):
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 1)
    admin = await _store(sites)
    await admin.set_all()

    rates = sorted(each.read_requests_per_s for each in await _all_rates(admin.gateway))
    first = await admin.ok("GET", "account-quotas")
    second = await admin.ok("GET", f"account-quotas?after={first['next']}")

    assert rates == [5, 6, 7, 8, 9, 10]
    assert {it["account"] for it in first["quotas"] + second["quotas"]} == {"alice", "team"}
    assert "`after` is invalid" in await admin.error("GET", "rate-limits?after=x")


@pytest.mark.parametrize("seed", range(3))
async def test_the_last_of_concurrent_changes_wins_in_both_regions(sites, seed):
    chance = random.Random(seed)
    eu, us = await _store(sites, "eu"), _Admin(await sites.add("us"))
    await settle(eu.site, us.site)
    expected = await eu.values()

    for _ in range(30):
        admin, path = chance.choice((eu, us)), chance.choice([*_SETTINGS])
        field = _SETTINGS[path][0]
        value = chance.choice((None, "zstd", "none") if field == "algorithm" else (None, 1, 2))
        await admin.ok("PUT", path, **{field: value})
        expected[path] = field, value
        if chance.random() < 0.2:
            await admin.site.send((us if admin is eu else eu).site)
    await settle(eu.site, us.site)

    assert await eu.values() == await us.values() == expected


async def test_a_response_has_the_field_that_the_previous_command_line_requires(sites):
    admin = await _store(sites)

    assert (await admin.ok("GET", "users/team/rate-limits"))["outdated_regions"] == []


async def test_a_restore_brings_back_every_setting(sites):
    source, target = await _store(sites), _Admin(await sites.add())
    await source.set_all()

    await target.site.restore(source.site)

    assert await target.values() == _SETTINGS


def _declared(text):
    return read_declarations(Settings(**tomllib.loads(text)))


async def test_declared_limits_are_created_and_can_be_changed_but_not_removed(sites):
    declared = _declared("""
        [declare]
        buckets = [{name = "logs", compression = "zstd", rate_limits.read_bytes_per_s = "1KiB"}]
        users = [{name = "App", rate_limits.read_bytes_per_s = "1KiB"}]
        accounts = [{name = "root", quota_objects = 3, rate_limits.read_bytes_per_s = "1KiB"}]
    """)
    (account,) = declared.accounts
    declared = replace(declared, accounts=(replace(account, canonical_id=ROOT.canonical_id),))
    site = await sites.add()
    settings = replace(site.gateway.settings, declared=declared.by_name())
    admin = _Admin(site, replace(site.gateway, settings=settings))

    await apply_declarations(admin.gateway, declared)

    assert (await admin.ok("GET", "accounts/root/quota"))["max_objects"] == 3
    assert (await admin.ok("GET", "buckets/logs/compression"))["algorithm"] == "zstd"
    for holder in ("buckets/logs", "accounts/root", "accounts/root/users/app"):
        path = f"{holder}/rate-limits"
        assert (await admin.ok("GET", path))["read_bytes_per_s"] == 1024
        assert "is declared" in await admin.error("DELETE", path)
        await admin.ok("PUT", path, read_bytes_per_s=7)
    assert not is_anything_missing(admin.gateway, declared)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('declare.accounts = [{name = "nobody"}]', "no account with this name"),
        ('declare.buckets = [{name = "abc", compress_encrypted = true}]', "requires the compr"),
        ('declare.users = [{name = "a", rate_limits.read_requests_per_s = "1m"}]', "integer"),
    ],
)
def test_a_mistaken_declaration_is_refused(text, message):
    with pytest.raises((ConfigurationError, ValueError), match=message):
        _declared(text)
