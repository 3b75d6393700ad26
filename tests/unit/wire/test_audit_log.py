"""What the audit log records about requests and changes, and what it never loses."""

from __future__ import annotations

import json
from dataclasses import replace
from urllib.parse import urlencode

import pytest

from rucket.model.errors import CommitUnknownError, DeliveryFailedError
from rucket.state.commands import (
    Audited,
    ClearLeftovers,
    MalformedCommandError,
    decode_command,
    encode_command,
)
from tests.unit.fakes import ALICE, ROOT
from tests.unit.in_process_client import Client
from tests.unit.wire.audited_world import Sink, World
from tests.unit.wire.encryption_requests import SSE_C
from tests.unit.wire.key_callers import Caller, allow


async def test_a_record_says_who_did_what_from_where_and_which_policy_decided():
    world = World()
    statement = {"Sid": "NoBob", "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject"}
    policy = {"Statement": [{**statement, "Resource": "arn:aws:s3:::photos/*"}]}
    await world.alice.request("PUT", "/photos")
    await world.alice.request("PUT", "/photos/a%20b", b"x")
    await world.alice.request("PUT", "/photos?policy", json.dumps(policy).encode())

    refused = await world.bob.request("GET", "/photos/a%20b")

    record = (await world.requests())[-1]
    assert record["id"] == refused.headers["x-amz-request-id"]
    assert (record["actor"]["name"], record["actor"]["access_key_id"]) == ("bob", "BOBKEY")
    assert record["source"]["address"] == "127.0.0.1"
    assert (record["request"]["operation"], record["request"]["key"]) == ("GetObject", "a b")
    assert (record["decision"]["policy"], record["decision"]["statement"]) == (
        "bucket-policy",
        "NoBob",
    )
    assert (record["result"]["status"], record["result"]["error"]) == (403, "AccessDenied")


async def test_only_changes_that_took_effect_are_recorded_and_each_sink_gets_them():
    world = World()
    for client in (world.alice, world.alice, world.bob):
        await client.request("PUT", "/photos")
    await world.alice.request("PUT", "/photos/a", b"x")
    await world.root.request("POST", "/_admin/v1/users", b'{"name": "carol"}')

    changes = await world.changes()

    assert [(each["actor"]["name"], each["change"]["command"]) for each in changes] == [
        ("alice", "CreateBucket"),
        ("root", "PutUser"),
        ("root", "PutAccessKey"),
    ]
    assert changes[0]["request_id"] == (await world.requests())[0]["id"]
    assert await world.changes() == []
    assert await world.changes("webhook") == changes


async def test_a_change_is_sent_again_until_its_delivery_is_committed():
    world, sink = World(), Sink()
    await world.alice.request("PUT", "/photos")
    sink.is_down = True
    with pytest.raises(DeliveryFailedError):
        await world.delivery(sink).step()
    sink.is_down, world.node.commits.failure = False, CommitUnknownError("the leader has changed")
    with pytest.raises(CommitUnknownError):
        await world.delivery(sink).step()
    world.node.commits.failure = None

    assert len(sink.records) == 1
    assert await world.changes() == sink.records


async def test_no_record_contains_a_secret():
    world = World()
    secret = "chosen-secret-key"
    user = {"name": "carol", "secret_access_key": secret}
    await world.root.request("POST", "/_admin/v1/users", json.dumps(user).encode())
    await world.alice.request("PUT", "/photos")
    await world.alice.request("PUT", "/photos/a", b"x", SSE_C)
    await world.alice.request("GET", "/photos/a", b"", {"x-amz-security-token": secret})
    await Client(world.application, replace(ALICE, access_key_id=secret)).request("GET", "/")
    await world.nobody.request("GET", f"/photos/a?X-Amz-Signature={secret}&Signature={secret}")
    form = {"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": secret}
    await world.nobody.request("POST", "/", urlencode(form).encode())
    await world.nobody.request("POST", f"/?{urlencode(form)}")

    records = [*await world.requests(), *await world.changes()]

    assert len(records) == 11
    for hidden in (secret, ROOT.secret_access_key, *list(SSE_C.values())[1:], "Signature="):
        assert hidden not in json.dumps(records)


async def test_a_wrong_signature_is_not_attributed_to_the_owner_of_the_key():
    world = World()
    await Client(world.application, replace(ALICE, secret_access_key="guess")).request("GET", "/")

    (record,) = await world.requests()

    assert record["actor"] == {"type": "unauthenticated", "access_key_id": "ALICEKEY"}


async def test_a_full_queue_drops_and_counts_requests_but_no_changes():
    world = World(queue_bytes_max=2000)
    for number in range(10):
        assert (await world.alice.request("PUT", f"/bucket-{number}")).status == 200

    assert 0 < world.sink.dropped_count == 10 - len(await world.requests()) < 10
    assert len(await world.changes()) == 10


@pytest.mark.parametrize(
    ("scope", "statuses"), [("all", [200, 200, 403]), ("writes", [200, 403]), ("none", [])]
)
async def test_the_setting_selects_requests(scope, statuses):
    world = World(scope)
    await world.alice.request("PUT", "/photos")
    await world.alice.request("GET", "/photos")
    await world.bob.request("GET", "/photos")
    await world.nobody.request("GET", "/minio/health/live")

    assert [each["result"]["status"] for each in await world.requests()] == statuses
    assert len(await world.changes()) == 1


def test_readers_of_the_log_see_the_enclosed_command():
    command = ClearLeftovers(bytes(16))
    envelope = encode_command(Audited(bytes(16), encode_command(command), b"{}", ("file",)))

    assert decode_command(envelope) == command
    with pytest.raises(MalformedCommandError):
        decode_command(encode_command(Audited(bytes(16), envelope, b"{}", ())))


async def test_a_session_can_be_traced_back_to_the_service_key_that_obtained_it():
    world = World()
    gateway = world.gateway
    alice = Caller(gateway, ALICE.access_key_id, ALICE.secret_access_key, world.application)
    key = await alice.new_key(name="ci", policy=allow(["sts:*", "iam:CreateGroup"]))
    issued = await key.call("sts", "AssumeRole", RoleSessionName="build-7")
    await key.call("iam", "CreateGroup", GroupName="team")
    names = ("AccessKeyId", "SecretAccessKey", "SessionToken")
    key_id, secret, token = (issued.texts(f".//{{*}}{name}")[0] for name in names)
    await Caller(gateway, key_id, secret, world.application, token).send("GET", "/")

    requests, changes = await world.requests(), await world.changes()

    _, obtaining, _, using = requests
    assert obtaining["actor"]["access_key_id"] == key.key_id
    assert obtaining["actor"]["session"]["name"] == "ci"
    assert obtaining["issued"] == using["actor"]
    assert changes[-1]["request"]["parameters"] == {"GroupName": "team"}
    assert changes[-1]["decision"]["is_allowed"]
    for hidden in (key.secret, secret, token):
        assert hidden not in json.dumps([requests, changes])
