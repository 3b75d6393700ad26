"""Whose share of the concurrent requests a request uses."""

import asyncio
import hashlib
from collections import deque
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from rucket.model.errors import SlowDown
from rucket.service.overload.admission_queue import AdmissionQueue
from rucket.wire.app import make_app
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.fakes import ALICE, BOB, NOW_MS, ROOT, SETTINGS
from tests.unit.in_process_client import HOST, Client, Transfer
from tests.unit.wire.app_setting import Setting

LIMIT = 128
OPEN = 116


@asynccontextmanager
async def uploading(client, count, bucket="alice"):
    """Starts uploads that never end, and yields the number that were admitted."""
    transfers = [Transfer(deque([b"x"]), ends=False) for _ in range(count)]
    headers = {"expect": "100-continue"}
    tasks = [
        asyncio.create_task(client.exchange("PUT", f"/{bucket}/key", each, b"xx", headers))
        for each in transfers
    ]
    while not all(each.received_count or each.sent for each in transfers):
        await asyncio.sleep(0)
    try:
        yield sum(not each.sent for each in transfers)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


async def clients():
    application = make_app(
        Setting().node.with_settings(replace(SETTINGS, requests_in_flight_max=LIMIT))
    )
    found = [Client(application, user) for user in (ROOT, ALICE, BOB)]
    for client in found:
        await client.request("PUT", f"/{client.user.name}")
    return found


async def test_slow_uploads_of_one_user_leave_capacity_for_other_users_and_administrators():
    root, alice, bob = await clients()
    async with uploading(alice, LIMIT + 8) as count:
        assert count == OPEN
        assert (await alice.request("GET", "/")).error_code == "SlowDown"
        assert (await bob.request("GET", "/")).status == 200
        async with uploading(bob, LIMIT, "bob"), uploading(root, LIMIT, "root"):
            assert (await root.request("GET", "/")).error_code == "SlowDown"
            assert (await root.request("GET", "/_admin/v1/users")).status == 200
    assert (await alice.request("GET", "/")).status == 200


async def test_a_forged_signature_uses_neither_the_reserve_nor_the_named_users_share():
    root, alice, bob = await clients()
    nobody = Client(root.application, None)
    await bob.request("PUT", "/bob?acl", headers={"x-amz-acl": "public-read-write"})
    async with uploading(nobody, LIMIT, "bob") as count:
        assert count == OPEN
        for client, path in ((root, "/_admin/v1/users"), (alice, "/")):
            forger = replace(client, user=replace(client.user, secret_access_key="guessed"))
            assert (await forger.request("GET", path)).error_code == "SlowDown"
            assert (await client.request("GET", path)).status == 200


@pytest.mark.parametrize(("user", "status"), [(ROOT, 200), (ALICE, 503)])
async def test_only_an_administrator_is_served_beyond_the_connection_limit(user, status):
    root, _, _ = await clients()
    client = Client(root.application, user, is_one_too_many=True)

    assert (await client.request("GET", "/_admin/v1/users")).status == status


async def test_an_administrators_iam_request_gets_the_reserve_during_an_anonymous_flood():
    root, _, bob = await clients()
    nobody = Client(root.application, None)
    await bob.request("PUT", "/bob?acl", headers={"x-amz-acl": "public-read-write"})
    form = b"Action=CreateUser&UserName=new"
    signature = sign_headers(
        SignedRequest("POST", b"/", b"", {"host": HOST}),
        SigningCredentials(ROOT.access_key_id, ROOT.secret_access_key, service="iam"),
        NOW_MS,
        hashlib.sha256(form).hexdigest(),
    )
    async with uploading(nobody, LIMIT, "bob"):
        response = await nobody.request("POST", "/", form, signature)

    assert b"<UserName>new</UserName>" in response.body


async def test_a_shed_user_cannot_pass_its_refusals_to_a_key_that_it_names(monkeypatch):
    root, alice, bob = await clients()
    flooder = []

    async def enter(queue, user, **_):
        flooder[:] = flooder or [user]
        if user in flooder:
            raise SlowDown
        return await admit(queue, user)

    admit = AdmissionQueue.enter
    monkeypatch.setattr(AdmissionQueue, "enter", enter)
    monkeypatch.setattr(AdmissionQueue, "try_enter", lambda *_: None)
    monkeypatch.setattr(AdmissionQueue, "is_refusing", lambda _, user, __: user in flooder)
    headers = sign_headers(
        SignedRequest("GET", b"/", b"", {"host": HOST}),
        SigningCredentials(ALICE.access_key_id, ALICE.secret_access_key),
        NOW_MS,
        hashlib.sha256(b"").hexdigest(),
    )
    headers["authorization"] = headers["authorization"].replace(
        "Credential=", f"Credential={BOB.access_key_id}/, Credential="
    )

    assert (await alice.request("GET", "/")).status == 503
    assert (await Client(root.application, None).request("GET", "/", b"", headers)).status == 503
    assert (await bob.request("GET", "/")).status == 200
    monkeypatch.setattr(AdmissionQueue, "enter", admit)
    assert (await alice.request("GET", "/")).status == 503, "the flooder's own key is remembered"
