"""Listening for events, in an application with a fake log."""

import asyncio
import hashlib
import json
from collections import deque
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

import msgspec
import pytest

from rucket.model.records import NULL_VERSION, Content, Tombstone
from rucket.service.context import ApiBehavior
from rucket.service.notifications import live_events
from rucket.state.commands import MergeRemoval, MergeVersion
from rucket.wire.s3 import event_listening
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.support.polling import wait_until_async
from tests.unit.fakes import ALICE, BOB, NOW_MS
from tests.unit.in_process_client import HOST, Transfer
from tests.unit.jobs.delivery.notification_world import World
from tests.unit.state.applied_log import metadata
from tests.unit.wire.user_below import user_below

EVENTS = "events=s3:ObjectCreated:*&events=s3:ObjectRemoved:*"
ACTION = "s3:ListenBucketNotification"


@pytest.fixture(autouse=True)
def short_intervals(monkeypatch):
    monkeypatch.setattr(live_events, "POLL_INTERVAL_S", 0.002)
    monkeypatch.setattr(event_listening, "CHECK_INTERVAL_S", 0.01)


class Listener(Transfer):
    """A client that stops reading while `is_reading` is cleared."""

    def __init__(self):
        super().__init__(deque())
        self.is_reading = asyncio.Event()

    async def send(self, message):
        await super().send(message)
        await self.is_reading.wait()

    @property
    def lines(self):
        lines = self.answer().body.splitlines()
        assert b"0" not in lines, "the response must never look complete"
        return [json.loads(line) for line in lines if line.startswith(b"{")]

    @property
    def paths(self):
        records = [each["s3"] for line in self.lines for each in line["Records"] or ()]
        return [f"{each['bucket']['name']}/{each['object']['key']}" for each in records]

    async def until(self, path):
        self.is_reading.set()
        await wait_until_async(lambda: path in self.paths, path)
        return self.paths

    async def error(self):
        self.is_reading.set()
        await wait_until_async(lambda: self.answer().is_complete, "the end of the stream")
        return self.lines[-1]["Err"]


@asynccontextmanager
async def listening(client, target=f"/photos?{EVENTS}", headers=None):
    listener = Listener()
    task = asyncio.create_task(client.exchange("GET", target, listener, b"", headers or {}))
    try:
        await wait_until_async(lambda: listener.sent, "a response")
        yield listener
    finally:
        task.cancel()
        await asyncio.wait([task])


async def status_of(*arguments):
    async with listening(*arguments) as listener:
        return listener.answer().status


async def new_world(**settings):
    world = World(**settings)
    world.node.gateway = world.gateway
    await world.configure()
    return world


def statement(action=ACTION, resource="photos", effect="Allow"):
    return {"Effect": effect, "Action": action, "Resource": f"arn:aws:s3:::{resource}"}


async def test_a_listener_gets_the_matching_changes_that_took_effect_after_it_connected():
    world = await new_world()
    await world.put("a/old.jpg")
    async with listening(world.alice, f"/photos?{EVENTS}&prefix=a/&suffix=.jpg") as listener:
        await world.alice.request("DELETE", "/photos/a/missing.jpg")
        await world.put("a/x%20y.jpg", "b/1.jpg", "a/1.png", "a/z.jpg")

        assert await listener.until("photos/a/z.jpg") == ["photos/a/x y.jpg", "photos/a/z.jpg"]


@pytest.mark.parametrize(
    ("statements", "bucket", "status"),
    [
        ([statement()], "photos", 200),
        ([statement(resource="photos/*")], "photos", 200),
        ([statement("s3:ListenNotification", "*")], "", 200),
        ([statement(resource="*")], "", 403),
        ([statement("s3:*", "photos/mine/*")], "photos", 403),
        ([statement("s3:ListBucket")], "photos", 403),
        ([statement("s3:*", "*"), statement(effect="Deny")], "photos", 403),
        ([statement("s3:*", "*"), statement("s3:ListBucket", effect="Deny")], "photos", 403),
    ],
)
async def test_listening_needs_its_own_permission(statements, bucket, status):
    user = await user_below(await new_world())
    await user.may(*statements)

    assert await status_of(user.client, f"/{bucket}?{EVENTS}") == status


def listing_if(operator, key, value, effect="Allow"):
    return statement("s3:ListBucket", effect=effect) | {"Condition": {operator: {key: value}}}


EVERYTHING, OBJECTS = statement("s3:*", "*"), statement("s3:*", "photos/*")
OWN_FOLDER = listing_if("StringLike", "s3:prefix", "mine/*")
ONE_LEVEL = listing_if("StringNotEquals", "s3:delimiter", "/", "Deny")


@pytest.mark.parametrize(
    ("statements", "target", "status"),
    [
        ([OBJECTS], "photos?", 403),
        ([statement("s3:List*", "photos/*")], "photos?", 403),
        ([{"Effect": "Allow", "NotAction": "s3:ListBucket*", "Resource": "*"}], "photos?", 403),
        ([OBJECTS, OWN_FOLDER], "photos?", 403),
        ([OBJECTS, OWN_FOLDER], "photos?prefix=mine/&", 200),
        ([EVERYTHING, ONE_LEVEL], "photos?delimiter=/&", 403),
        ([EVERYTHING, statement("s3:ListAllMyBuckets", "*", "Deny")], "?", 403),
        ([OBJECTS, statement(resource="other")], "photos?", 403),
        ([OBJECTS, statement(resource="photos/*")], "photos?", 200),
    ],
)
async def test_a_wildcard_reveals_only_the_names_that_a_listing_would(statements, target, status):
    user = await user_below(await new_world())
    await user.may(*statements)

    assert await status_of(user.client, f"/{target}{EVENTS}") == status


async def test_a_public_bucket_policy_lets_nobody_listen():
    world = await new_world()
    user = await user_below(world)
    public = {"Effect": "Allow", "Principal": "*", "NotAction": "s3:DeleteObject"}
    public["Resource"] = ["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]
    document = json.dumps({"Version": "2012-10-17", "Statement": [public]}).encode()
    assert (await world.alice.request("PUT", "/photos?policy", document)).status == 204

    assert {await status_of(each) for each in (user.client, world.bob, world.nobody)} == {403}


NO_READING = statement("s3:GetObject", "vault/secret*", "Deny")
IF_TAGGED = {"Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}}


@pytest.mark.parametrize(
    ("statements", "expected"),
    [
        ([statement("s3:List*", "*")], ""),
        ([statement(["s3:List*", "s3:GetObject"], "*")], "diagnosis"),
        ([statement(["s3:List*", "s3:Get*"], "*")], "diagnosis legal-hold"),
        ([EVERYTHING], "diagnosis legal-hold alice"),
        ([EVERYTHING, NO_READING], "alice"),
        ([EVERYTHING, NO_READING | IF_TAGGED], "alice"),
        ([statement(resource="vault")], "diagnosis legal-hold alice"),
        ([statement(resource="vault"), NO_READING], "alice"),
    ],
)
async def test_an_event_has_only_the_details_that_the_listener_may_read(statements, expected):
    world = await new_world(api=ApiBehavior(require_lock_checksums=False))
    await world.alice.request("PUT", "/vault", b"", {"x-amz-bucket-object-lock-enabled": "true"})
    user = await user_below(world)
    await user.may(*statements)
    headers = {
        "x-amz-meta-note": "diagnosis",
        "x-amz-tagging": "class=secret",
        "x-amz-object-lock-legal-hold": "ON",
    }
    async with listening(user.client, f"/vault?{EVENTS}") as listener:
        await world.alice.request("PUT", "/vault/secret", b"x", headers)
        await listener.until("vault/secret")

        text = json.dumps(listener.lines)
        assert [w for w in ("diagnosis", "legal-hold", "alice") if w in text] == expected.split()


async def test_strangers_and_invalid_requests_are_refused():
    world = await new_world()

    assert await status_of(world.bob) == await status_of(world.nobody) == 403
    assert await status_of(world.nobody, f"/?{EVENTS}") == 403
    assert await status_of(world.alice, f"/missing?{EVENTS}") == 404
    assert await status_of(world.alice, "/photos?events=s3:ObjectAccessed:*") == 501
    for query in ("events=", "events=put", f"{EVENTS}&ping=0", "events=s3:ObjectTagging:*"):
        assert await status_of(world.alice, f"/photos?{query}") == 400


async def test_no_change_after_a_revocation_is_sent():
    world = await new_world()
    user = await user_below(world)
    await user.may(statement())
    async with listening(user.client) as listener:
        await world.put("before")
        await listener.until("photos/before")
        await user.may(statement("s3:GetObject"))
        await world.put("after")

        assert "AccessDenied" in await listener.error()
        assert listener.paths == ["photos/before"]


async def test_a_stream_outlives_its_signature_but_not_its_session():
    world = await new_world()
    form = b"Action=GetSessionToken&Version=2011-06-15&DurationSeconds=3600"
    credentials = SigningCredentials(ALICE.access_key_id, ALICE.secret_access_key, service="sts")
    request = SignedRequest("POST", b"/", b"", {"host": HOST})
    signature = sign_headers(request, credentials, NOW_MS, hashlib.sha256(form).hexdigest())
    issued = await world.nobody.request("POST", "/", form, signature)
    names = "AccessKeyId", "SecretAccessKey", "SessionToken"
    key, secret, token = (issued.xml.findtext(f".//{{*}}{name}") for name in names)
    user = replace(world.alice.user, access_key_id=key, secret_access_key=secret)
    client, headers = replace(world.alice, user=user), {"x-amz-security-token": token}
    async with listening(client, f"/photos?{EVENTS}&ping=10", headers) as listener:
        listener.is_reading.set()
        await world.put("a")
        await listener.until("photos/a")
        world.node.clock.now_ms += 3_000_000
        await wait_until_async(lambda: {"Records": None} in listener.lines, "a ping")
        world.node.clock.now_ms += 600_000

        assert "ExpiredToken" in await listener.error()


@pytest.mark.parametrize("bucket", ["", "photos"])
async def test_the_events_of_a_deleted_bucket_go_only_to_its_owner(bucket):
    world = await new_world()
    async with listening(world.alice, f"/{bucket}?{EVENTS}") as listener:
        for client, key in ((world.alice, "first"), (world.bob, "secret"), (world.alice, "next")):
            await client.request("PUT", "/photos")
            await client.request("PUT", f"/photos/{key}")
            await client.request("DELETE", f"/photos/{key}")
            assert (await client.request("DELETE", "/photos")).status == 204
        await world.configure()
        await world.put("last")

        keys = [path.removeprefix("photos/") for path in await listener.until("photos/last")]
        assert keys == ["first", "first", "next", "next", "last"]


async def test_a_remote_change_that_lost_a_conflict_is_not_reported():
    world = await new_world()

    async def put(key, hlc, region):
        commit_id = bytes([hlc]) * 16
        version = msgspec.structs.replace(
            metadata(), version_id=commit_id, hlc=hlc, home_region=region
        )
        await world.commit(MergeVersion(commit_id, 1, "photos", key, version, Content(b"x")))

    async def delete(key, hlc, region):
        tombstone = Tombstone(hlc, region)
        await world.commit(
            MergeRemoval(bytes([hlc]) * 16, 1, "photos", key, NULL_VERSION, tombstone)
        )

    await world.put("kept")
    await delete("deleted", 9, "asia")
    async with listening(world.alice) as listener:
        await put("kept", 1, "europe")
        await delete("kept", 2, "europe")
        await put("deleted", 3, "europe")
        await put("brief", 4, "europe")
        await delete("brief", 5, "europe")
        await world.put("last")

        assert await listener.until("photos/last") == ["photos/brief"] * 2 + ["photos/last"]


async def test_a_slow_listener_gets_an_error_and_delays_no_other(monkeypatch):
    monkeypatch.setattr(live_events, "BUFFER_BYTES_MAX", 2000)
    world = await new_world()
    async with listening(world.alice) as slow, listening(world.alice) as fast:
        for key in "abcd":
            await world.put(key)
            await fast.until(f"photos/{key}")

        assert "too slowly" in await slow.error()
        assert slow.paths == []


async def test_a_truncated_log_ends_the_stream_and_a_new_stream_works():
    world = await new_world()
    async with listening(world.alice) as listener:
        world.first_kept = len(world.entries) + 2
        await world.put("lost")
        assert "cannot follow" in await listener.error()
    async with listening(world.alice) as listener:
        await world.put("a")
        assert await listener.until("photos/a") == ["photos/a"]


async def test_listeners_have_their_own_limit_and_end_at_shutdown():
    world = await new_world(listeners_max=1, requests_in_flight_max=1)
    assert await status_of(world.alice) == 200
    async with listening(world.alice) as listener:
        await world.put("a")
        assert await status_of(world.alice) == 503
        world.gateway.singleton(live_events.LiveEvents).close()

        assert "shutting down" in await listener.error()


def for_prefix(rule, operator, value):
    return rule | {"Condition": {operator: {"s3:prefix": value}}}


OUTSIDE_HR = {"Effect": "Allow", "Action": ACTION, "NotResource": "arn:aws:s3:::photos/a/hr/*"}
EXACT_LISTING = listing_if("StringEquals", "s3:prefix", "a/")


@pytest.mark.parametrize(
    ("statements", "target", "hidden"),
    [
        ([statement(), statement("s3:*", "photos/a/hr/*", "Deny")], "photos?", "hr"),
        ([statement(), statement(ACTION, "photos/*.pdf", "Deny")], "photos?", "hr"),
        ([statement(), listing_if("StringLike", "s3:prefix", "a/hr/*", "Deny")], "photos?", "hr"),
        ([statement(), listing_if("StringEquals", "s3:prefix", "a/hr/", "Deny")], "photos?", "hr"),
        ([EVERYTHING, listing_if("StringLike", "s3:prefix", "a/hr/*", "Deny")], "?", "hr"),
        ([EVERYTHING, statement(ACTION, "photos/a/hr/*", "Deny")], "?", "hr"),
        ([for_prefix(statement(), "StringNotLike", "a/hr/*")], "photos?", "hr"),
        ([OUTSIDE_HR], "photos?", "hr"),
        ([OBJECTS, listing_if("StringNotLike", "s3:prefix", "a/hr/*")], "photos?", "hr"),
        ([for_prefix(statement(), "StringLike", "a/*")], "photos?prefix=a/&", "other"),
        ([for_prefix(statement(), "StringEquals", "a/")], "photos?prefix=a/&", "other"),
        ([statement(resource="photos/a/*")], "photos?prefix=a/&", "other"),
        ([statement(resource="photos/*.jpg")], "photos?suffix=.jpg&", "hr"),
        ([statement("s3:*", "photos/a/*"), EXACT_LISTING], "photos?prefix=a/&", "other"),
        (
            [statement(), EXACT_LISTING, listing_if("StringNotEquals", "s3:prefix", "a/", "Deny")],
            "photos?prefix=a/&",
            "other",
        ),
    ],
)
async def test_each_deny_and_prefix_limit_applies_to_every_key(statements, target, hidden):
    world = await new_world()
    user = await user_below(world)
    await user.may(*statements)
    keys = ["a/hr/dismissal.pdf", "other.jpg", "a/last.jpg"]
    async with listening(user.client, f"/{target}{EVENTS}") as listener:
        await world.put(*keys)

        expected = [f"photos/{key}" for key in keys if f"{hidden}/" not in key.replace(".", "/")]
        assert await listener.until("photos/a/last.jpg") == expected


@pytest.mark.parametrize(
    "grant", [statement(resource="photos/a/*"), for_prefix(statement(), "StringLike", "a/*")]
)
@pytest.mark.parametrize("prefix", ["", "a", "b/"])
async def test_a_grant_for_a_prefix_allows_no_wider_filter(grant, prefix):
    user = await user_below(await new_world())
    await user.may(grant)

    assert await status_of(user.client, f"/photos?prefix={prefix}&{EVENTS}") == 403


@pytest.mark.parametrize(
    "statements",
    [
        [statement(), statement("s3:*", "photos//hr/*", "Deny")],
        [OUTSIDE_HR | {"NotResource": "arn:aws:s3:::photos//hr/*"}],
    ],
)
async def test_a_restriction_with_a_leading_slash_hides_the_stripped_keys(statements):
    world = await new_world()
    change = b'{"strip_leading_slashes": true}'
    await world.root.request("PATCH", "/_admin/v1/buckets/photos/compatibility", change)
    user = await user_below(world)
    await user.may(*statements)
    async with listening(user.client) as listener:
        await world.put("/hr/dismissal", "/last")

        assert await listener.until("photos/last") == ["photos/last"]


async def test_a_deny_in_the_bucket_policy_hides_keys_from_the_owner():
    world = await new_world()
    denial = statement("s3:ListBucket", effect="Deny") | {"Principal": "*"}
    document = {"Statement": [for_prefix(denial, "StringLike", "hr/*")]}
    await world.alice.request("PUT", "/photos?policy", json.dumps(document).encode())
    async with listening(world.alice) as listener:
        await world.put("hr/dismissal", "last")

        assert await listener.until("photos/last") == ["photos/last"]


@pytest.mark.parametrize("is_revoked", [True, False])
async def test_a_go_client_gets_an_ending_that_it_can_report(is_revoked):
    world = await new_world()
    user = await user_below(world)
    await user.may(statement())
    headers = {"user-agent": "MinIO (linux; amd64) minio-go/v7.0.90 mc/RELEASE"}
    async with listening(user.client, f"/photos?{EVENTS}", headers) as listener:
        listener.is_reading.set()
        if is_revoked:
            await user.may(statement("s3:GetObject"))
            await world.put("after")
        else:
            world.gateway.singleton(live_events.LiveEvents).close()
        await wait_until_async(lambda: listener.answer().is_complete, "the end of the stream")

    body = listener.answer().body
    assert b'"Err"' not in body
    assert (b"AccessDenied" if is_revoked else b"shutting down") in body
    assert body.endswith(b"\r\n0\r\n\r\n") == is_revoked


async def test_a_user_with_all_listeners_yields_places_up_to_an_equal_share():
    world = await new_world(listeners_max=4)
    bob = replace(world.alice, user=BOB)
    await bob.request("PUT", "/other")
    other = f"/other?{EVENTS}"
    async with AsyncExitStack() as stack:
        first = [await stack.enter_async_context(listening(world.alice)) for _ in range(5)]
        second = [await stack.enter_async_context(listening(bob, other)) for _ in range(3)]

        assert [each.answer().status for each in first] == [200, 200, 200, 200, 503]
        assert [each.answer().status for each in second] == [200, 200, 503]
        assert "equal share" in await first[2].error()
        assert "equal share" in await first[3].error()
        await world.put("a")
        assert [await each.until("photos/a") for each in first[:2]] == [["photos/a"]] * 2
    assert await status_of(world.alice) == 200


async def test_other_requests_run_between_the_turns_of_many_listeners(monkeypatch):
    world = await new_world()
    counts, permitted = [0], event_listening.ListenerAccess.permitted

    def counted(access, request, events, snapshot):
        counts[-1] += len(events)
        return permitted(access, request, events, snapshot)

    async def count_per_iteration():
        while True:
            await asyncio.sleep(0)
            counts.append(0)

    monkeypatch.setattr(event_listening.ListenerAccess, "permitted", counted)
    monkeypatch.setattr(event_listening, "_TURN_S", 0)
    monkeypatch.setattr(event_listening, "_EVENTS_PER_STEP", 4)
    names = [str(number) for number in range(10)]
    async with AsyncExitStack() as stack:
        listeners = [await stack.enter_async_context(listening(world.alice)) for _ in range(8)]
        for listener in listeners:
            listener.is_reading.set()
        stack.callback(asyncio.create_task(count_per_iteration()).cancel)
        await world.put(*names)
        for listener in listeners:
            assert await listener.until("photos/9") == [f"photos/{name}" for name in names]

    assert max(counts) <= 4


@pytest.mark.parametrize("pattern", ["a/hr/*", "*.pdf"])
@pytest.mark.parametrize(
    ("grants", "denied"),
    [
        ([for_prefix(statement(), "StringEquals", "a/")], ACTION),
        ([statement(), EXACT_LISTING], "s3:ListBucket"),
        ([OBJECTS, EXACT_LISTING], "s3:ListBucket"),
    ],
)
async def test_a_denied_pattern_applies_below_a_prefix_that_is_granted_exactly(
    grants, denied, pattern
):
    world = await new_world()
    user = await user_below(world)
    await user.may(*grants, for_prefix(statement(denied, effect="Deny"), "StringLike", pattern))
    async with listening(user.client, f"/photos?prefix=a/&{EVENTS}") as listener:
        await world.put("a/hr/dismissal.pdf", "a/last.jpg")

        assert await listener.until("photos/a/last.jpg") == ["photos/a/last.jpg"]
