"""Service keys through the admin API, and what requests signed with them may do."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from rucket.ports.index import Table
from rucket.recovery.report import VerifyReport
from rucket.recovery.verify_index import IndexCheck
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.identity import iam
from rucket.service.identity.key_use import KeyUseRecorder
from rucket.service.identity.users import find_credentials, find_requester
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.changes import EntityChange
from rucket.state.credentials.key_uses import HOUR_MS
from rucket.state.credentials.service_keys import PROPERTIES, SERVICE_KEY, find_service_key
from rucket.wire.http.timestamps import format_iso8601
from tests.unit.fakes import ALICE, BOB, NOW_MS, ROOT, SETTINGS
from tests.unit.service.replicating_sites import Site, Sites, settle
from tests.unit.wire.key_callers import KEYS, Caller, allow, configured


async def iam_user(site: Site, account, name, policy) -> Caller:
    gateway = site.gateway
    user = await iam.create_iam_user(gateway, find_requester(gateway, account.name), name, "/")
    await iam.put_policy(gateway, user, "own", json.dumps(policy).encode())
    key = await iam.add_access_key(gateway, user)
    return Caller(gateway, key.access_key_id, key.secret_access_key)


async def test_a_key_has_the_rights_that_both_its_owner_and_its_policy_allow(sites: Sites):
    site = await sites.add()
    alice = configured(site, ALICE)
    for path in ("/photos", "/photos/a", "/secrets", "/secrets/a"):
        await alice.send("PUT", path)
    carol = await iam_user(site, ALICE, "carol", allow("s3:*", "arn:aws:s3:::photos/*"))
    reader, full = await carol.new_key(policy=allow("s3:GetObject")), await carol.new_key()
    of_account = await alice.new_key(policy=allow("s3:GetObject", "arn:aws:s3:::secrets/*"))
    requests = [("GET", "/photos/a"), ("PUT", "/photos/b"), ("GET", "/secrets/a")]

    assert [await reader.status(*each) for each in requests] == [200, 403, 403]
    assert [await full.status(*each) for each in requests] == [200, 200, 403]
    assert [await of_account.status(*each) for each in requests] == [403, 403, 200]
    assert (await of_account.call("iam", "CreateUser", UserName="x")).status == 403


async def test_a_key_cannot_escape_through_keys_or_sessions(sites: Sites):
    site = await sites.add()
    root = configured(site, ROOT)
    await root.send("PUT", "/photos")
    expiration = format_iso8601(site.gateway.clock.wall_ms() + HOUR_MS // 2)
    narrow = await root.new_key(policy=allow(["s3:ListBucket", "sts:*"]), expiration=expiration)
    for key in (narrow, await root.new_key(), await configured(site, ALICE).new_key()):
        assert await key.status("POST", KEYS, {}) == 403
        assert await key.status("PATCH", f"{KEYS}/{key.key_id}", {"policy": None}) == 403
    assert await narrow.status("GET", "/_admin/v1/users") == 403

    issued = await narrow.call("sts", "AssumeRole", Policy=json.dumps(allow("s3:*")))
    names = ("AccessKeyId", "SecretAccessKey", "SessionToken")
    key_id, secret, token = (issued.texts(f".//{{*}}{name}")[0] for name in names)
    session = Caller(site.gateway, key_id, secret, token=token)

    assert await session.status("GET", "/photos") == 200
    assert await session.status("PUT", "/photos/a") == 403
    assert await session.status("POST", KEYS, {}) == 403
    site.gateway.clock.now_ms += HOUR_MS // 2
    assert await narrow.status("GET", "/photos") == 403
    assert await session.status("GET", "/photos") in {400, 403}
    assert (await root.json("GET", f"{KEYS}/{narrow.key_id}"))["status"] == "expired"


async def test_users_manage_only_their_own_keys(sites: Sites):
    site = await sites.add()
    alice, bob, root = (configured(site, user) for user in (ALICE, BOB, ROOT))
    carol = await iam_user(site, ALICE, "carol", allow("*"))
    denied = await iam_user(site, ALICE, "dan", allow("admin:CreateServiceKey", effect="Deny"))
    operator = await iam_user(site, ROOT, "erin", allow("admin:CreateServiceKey"))
    of_alice, of_carol = await alice.new_key(), await carol.new_key()
    chosen = {"access_key_id": "CHOSEN", "secret_access_key": "chosen-secret"}

    for caller in (bob, carol):
        for method, body in (("GET", None), ("PATCH", {"disabled": True}), ("DELETE", None)):
            assert await caller.status(method, f"{KEYS}/{of_alice.key_id}", body) == 403
        assert await caller.status("POST", KEYS, {"user": "alice"}) == 403
        assert await caller.status("GET", f"{KEYS}?user=alice") == 403
        assert await caller.status("GET", f"{KEYS}?all=true") == 403
    assert await root.status("HEAD", KEYS) == 405
    assert await denied.status("POST", KEYS, {}) == 403
    assert await alice.status("POST", KEYS, chosen) == 403
    assert await operator.status("POST", KEYS, {"user": "root"}) == 403
    assert await operator.status("POST", KEYS, {"user": "bob"}) == 403
    assert await alice.status("DELETE", f"{KEYS}/{of_carol.key_id}") == 204
    assert await (await root.new_key(user="alice", **chosen)).status("GET") == 200
    assert await root.status("POST", KEYS, chosen) == 409
    assert await root.status("POST", "/_admin/v1/users", {"name": "x", **chosen}) == 409
    assert await root.status("POST", KEYS, {"access_key_id": carol.key_id}) == 409
    assert await root.status("POST", KEYS, {"access_key_id": bob.key_id}) == 409


async def test_changes_take_effect_at_once_and_a_recreated_user_inherits_nothing(sites: Sites):
    root = configured(await sites.add(), ROOT)
    user = {"name": "carol", "canonical_id": "c" * 64}
    await root.json("POST", "/_admin/v1/users", user)
    key = await root.new_key(user="carol", name="ci")
    for target, change, status in (
        (f"{KEYS}/{key.key_id}", {"disabled": True}, 403),
        (f"{KEYS}/{key.key_id}", {"disabled": False}, 200),
        (f"{KEYS}/{key.key_id}", {"policy": allow("s3:GetObject")}, 403),
        (f"{KEYS}/{key.key_id}", {"description": "only the description"}, 403),
        (f"{KEYS}/{key.key_id}", {"policy": None}, 200),
        ("/_admin/v1/users/carol", {"disabled": True}, 403),
        ("/_admin/v1/users/carol", {"disabled": False}, 200),
    ):
        await root.json("PATCH", target, change)
        assert await key.status("GET") == status, change

    await root.send("DELETE", "/_admin/v1/users/carol")
    await root.json("POST", "/_admin/v1/users", user)

    assert await key.status("GET") == 403
    assert (await root.json("GET", f"{KEYS}?user=carol"))["service_keys"] == []
    assert (await root.json("GET", f"{KEYS}/{key.key_id}"))["status"] == "orphaned"


@pytest.mark.parametrize(
    "fields",
    [
        {"name": "x" * 65},
        {"description": "a\nb"},
        {"policy": {}},
        {"policy": allow("s3:GetObject", "arn:aws:s3:::" + "x" * 5000)},
        {"expiration": "1970-01-01T00:00:00Z"},
        {"expiration": "2999-01-01T00:00:00"},
        {"access_key_id": "a/b"},
        {"secret_access_key": "short"},
    ],
)
async def test_an_invalid_key_changes_nothing(sites: Sites, fields):
    site = await sites.add()

    assert await configured(site, ROOT).status("POST", KEYS, fields) == 400
    assert site.index.scan(Table.ENTITIES, b"", None, 1) == []


@pytest.mark.parametrize("query", ["user=alice", "all=true"])
async def test_pages_contain_every_key_once_and_no_secret(sites: Sites, query):
    root = configured(await sites.add(), ROOT)
    for key_id in ("key", "key1", "key2", "key3", "key4"):
        await root.new_key(user="alice", access_key_id=key_id)
    await root.send("DELETE", f"{KEYS}/key2")

    pages = [await root.json("GET", f"{KEYS}?{query}&limit=1")]
    while after := pages[-1]["next"]:
        pages.append(await root.json("GET", f"{KEYS}?{query}&limit=1&after={after}"))

    listed = [key["access_key_id"] for page in pages for key in page["service_keys"]]
    assert listed == ["key", "key1", "key3", "key4"]
    assert "secret" not in json.dumps(pages)


async def test_a_sealed_key_works_after_a_restore_and_under_another_sealing_key(sites: Sites):
    eu, us, restored = await sites.add("eu"), await sites.add("us"), await sites.add()
    key = await (await iam_user(eu, ALICE, "carol", allow("s3:*"))).new_key()
    of_alice = await configured(eu, ALICE).new_key()
    other = replace(us.gateway, settings=replace(us.gateway.settings, sealing_key=bytes(32)))
    record = SERVICE_KEY.get(eu.index, of_alice.key_id)
    changes = [EntityChange(SERVICE_KEY.key(of_alice.key_id))]
    changes += [
        EntityChange(kind.key(of_alice.key_id, record.instance)) for kind in PROPERTIES.values()
    ]

    await restored.restore(eu)
    for change in changes:
        assert find_credentials(other, of_alice.key_id) is None
        batch = eu.batch_of([change])
        await IncomingChanges(other).apply(batch)

    assert await key.at(restored.gateway).status("GET") == 200
    assert await of_alice.at(other).status("GET") == 200
    assert key.secret.encode() not in repr(eu.index.scan(Table.ENTITIES, b"", None, 99)).encode()


async def test_a_later_change_in_another_region_undoes_no_restriction(sites: Sites):
    eu, us = await sites.add("eu"), await sites.add("us")
    here, there = configured(eu, ROOT), configured(us, ROOT)
    disabled, deleted = await here.new_key(), await here.new_key()
    await settle(eu, us)

    await here.json("PATCH", f"{KEYS}/{disabled.key_id}", {"disabled": True})
    await here.send("DELETE", f"{KEYS}/{deleted.key_id}")
    for key in (disabled, deleted):
        await there.json(
            "PATCH", f"{KEYS}/{key.key_id}", {"name": "x", "secret_access_key": "a-new-secret"}
        )
    await settle(eu, us)

    for site in (eu, us):
        assert find_service_key(site.index, disabled.key_id).is_disabled
        assert find_service_key(site.index, deleted.key_id) is None


async def test_the_last_use_is_written_once_an_hour_by_all_gateways_together(sites: Sites):
    eu, us = await sites.add("eu"), await sites.add("us")
    carol = await iam_user(eu, ALICE, "carol", allow("s3:*"))
    await settle(eu, us)
    clock, epoch = eu.gateway.clock, authorization_epoch(eu.index)

    async def shown(account=ALICE):
        await settle(eu, us)
        answer = await configured(eu, account).call(
            "iam", "GetAccessKeyLastUsed", AccessKeyId=carol.key_id
        )
        names = ("LastUsedDate", "ServiceName", "Region", "Code")
        return [text for name in names for text in answer.texts(f".//{{*}}{name}")]

    async def use(site, caller=carol):
        settings = replace(
            site.gateway.settings, region="us" if site is us else "eu", signing_regions="us-east-1"
        )
        restarted = replace(site.gateway, settings=settings)
        await caller.at(restarted).send("GET", "/")
        await restarted.singleton(KeyUseRecorder).flush()

    await use(eu, Caller(eu.gateway, carol.key_id, "a wrong secret"))
    assert await shown() == ["N/A", "N/A"]
    clock.now_ms = first_ms = (NOW_MS // HOUR_MS + 2) * HOUR_MS
    for _ in range(3):
        await use(eu)
        clock.now_ms += 600_000
    assert await shown() == [format_iso8601(first_ms), "s3", "eu"]
    clock.now_ms = first_ms + HOUR_MS
    await use(us)
    assert await shown() == [format_iso8601(first_ms + HOUR_MS), "s3", "us"]
    assert await shown(BOB) == ["NoSuchEntity"]
    assert authorization_epoch(eu.index) == epoch


@pytest.mark.parametrize(
    ("sealing_key", "count"), [(SETTINGS.sealing_key, 0), (bytes(32), 1)], ids=["same", "other"]
)
async def test_verify_reports_a_secret_that_it_cannot_decrypt(sites: Sites, sealing_key, count):
    site, report = await sites.add(), VerifyReport("data")
    await configured(site, ROOT).new_key()
    site.index.structure_problems = list

    IndexCheck(sealing_key, report, lambda *_: None).read(site.index)

    assert repr(report).count("the secret of service key") == count


async def test_an_account_can_see_the_last_use_of_its_own_key(sites: Sites):
    site = await sites.add()
    made = await configured(site, ROOT).json("POST", "/_admin/v1/users", {"name": "carol"})
    carol = Caller(site.gateway, made["access_key_id"], made["secret_access_key"])
    await carol.send("GET", "/")
    await site.gateway.singleton(KeyUseRecorder).flush()

    own, other = [
        await caller.call("iam", "GetAccessKeyLastUsed", AccessKeyId=carol.key_id)
        for caller in (carol, configured(site, BOB))
    ]

    assert (own.texts(".//{*}ServiceName"), other.status) == (["s3"], 404)
