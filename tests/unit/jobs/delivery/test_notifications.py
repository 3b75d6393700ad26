"""Bucket notifications from the request to the message, with a fake log and fake targets."""

from __future__ import annotations

import json
from dataclasses import replace

import botocore.session
import pytest
from msgspec.structs import replace as replace_struct

from rucket.jobs.delivery import notification_cleanup
from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.model.buckets.notifications import EVENT_NAMES, NOTIFICATION
from rucket.model.errors import DeliveryFailedError
from rucket.model.records import Content
from rucket.ports.index import Table
from rucket.state.cluster_version import CLUSTER_VERSION
from rucket.state.commands import (
    MergeVersion,
    PutBucketConfiguration,
    RaiseClusterVersion,
)
from rucket.state.delivery.notification_streams import (
    saved_rules,
    skip_pending_notifications,
    target_positions,
)
from rucket.state.rows import find_bucket
from tests.unit.fakes import ALICE
from tests.unit.jobs.delivery.notification_world import (
    AWS_ARN,
    CREATED,
    HOOK,
    QUEUE,
    REMOVED,
    TOPIC,
    Sink,
    World,
    rule,
)
from tests.unit.jobs.lifecycle.lifecycle_observer import RecordedActions
from tests.unit.state.applied_log import metadata


async def test_a_message_names_the_requester_the_rule_and_the_object():
    world = World()
    await world.configure(rule(rule_id="thumbnails"))
    response = await world.alice.request("PUT", "/photos/a/red%20flower%2B%C3%A9.jpg", b"xyz")

    (record,) = (await world.delivered()).records

    assert record["eventName"] == "ObjectCreated:Put"
    assert record["userIdentity"] == {"principalId": ALICE.canonical_id}
    assert record["requestParameters"] == {"sourceIPAddress": "127.0.0.1"}
    assert record["responseElements"]["x-amz-request-id"] == response.headers["x-amz-request-id"]
    assert record["s3"]["configurationId"] == "thumbnails"
    assert record["s3"]["bucket"]["ownerIdentity"] == {"principalId": ALICE.canonical_id}
    described = record["s3"]["object"]
    assert (described["key"], described["size"]) == ("a/red+flower%2B%C3%A9.jpg", 3)


async def test_each_kind_of_change_has_the_name_that_s3_gives_it():
    world = World()
    await world.configure(rule(HOOK.arn, CREATED, REMOVED, "s3:ObjectTagging:*"))
    request = world.alice.request
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject"}
    policy = {"Statement": [{**statement, "Resource": "arn:aws:s3:::photos/*"}]}
    await request("PUT", "/photos?policy", json.dumps(policy).encode())
    form = (
        b'--b\r\nContent-Disposition: form-data; name="key"\r\n\r\nform\r\n'
        b'--b\r\nContent-Disposition: form-data; name="file"\r\n\r\nx\r\n--b--\r\n'
    )
    await world.nobody.request(
        "POST", "/photos", form, {"content-type": "multipart/form-data; boundary=b"}
    )
    await world.put("a")
    await request("PUT", "/photos/a", b"y", {"if-none-match": "*"})
    await request("PUT", "/photos/b", b"", {"x-amz-copy-source": "photos/a"})
    await request("PUT", "/photos/c?renameObject", b"", {"x-amz-rename-source": "photos/b"})
    await request("DELETE", "/photos/a?tagging")
    await request("DELETE", "/photos/missing")
    versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    await request("PUT", "/photos?versioning", versioning)
    await request("DELETE", "/photos/a")

    sink = await world.delivered()

    assert sink.events == [
        ("ObjectCreated:Post", "form"),
        ("ObjectCreated:Put", "a"),
        ("ObjectCreated:Copy", "b"),
        ("ObjectCreated:Copy", "c"),
        ("ObjectRemoved:Delete", "b"),
        ("ObjectTagging:Delete", "a"),
        ("ObjectRemoved:DeleteMarkerCreated", "a"),
    ]
    principals = [each["userIdentity"]["principalId"] for each in sink.records]
    assert principals == ["Anonymous", *[ALICE.canonical_id] * 6]


async def test_an_expiration_is_not_reported_as_a_removal():
    world = World()
    await world.configure(rule(HOOK.arn, REMOVED), rule(QUEUE.arn, "s3:LifecycleExpiration:*"))
    await world.put("old")
    lifecycle = (
        b"<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>"
        b"<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"
    )
    assert (await world.alice.request("PUT", "/photos?lifecycle", lifecycle)).status == 200
    world.node.clock.now_ms += 3 * 24 * 60 * 60 * 1000
    await LifecyclePass(world.gateway, RecordedActions()).run()

    sink = await world.delivered(QUEUE)

    assert sink.events == [("LifecycleExpiration:Delete", "old")]
    assert sink.records[0]["userIdentity"] == {"principalId": "s3.amazonaws.com"}
    assert "versionId" not in sink.records[0]["s3"]["object"]
    assert (await world.delivered(HOOK)).events == []


async def test_filters_are_url_encoded_for_aws_arns_and_literal_for_minio_arns():
    world = World()
    await world.configure(
        rule(HOOK.arn, prefix="a+b/", suffix=".jpg"), rule(AWS_ARN, Prefix="a+b/", Suffix=".png")
    )
    await world.put("a%2Bb/1.jpg", "a%20b/2.jpg", "a%2Bb/3.png", "a%20b/4.png", "c.jpg")

    assert (await world.delivered(HOOK)).keys == ["a%2Bb/1.jpg"]
    assert (await world.delivered(TOPIC)).keys == ["a+b/4.png"]


async def test_the_rules_at_the_time_of_an_event_decide_even_after_the_bucket_is_deleted():
    world = World()
    await world.configure(rule(prefix="a"))
    await world.put("a1", "b1")
    await world.configure(rule(prefix="b"))
    await world.put("a2", "b2")
    await world.configure()
    await world.put("a3", "b3")
    await world.configure(rule(HOOK.arn, REMOVED, suffix="3"))
    for key in ("a1", "b1", "a2", "b2", "a3", "b3"):
        await world.alice.request("DELETE", f"/photos/{key}")
    assert (await world.alice.request("DELETE", "/photos")).status == 204
    await world.configure(rule(HOOK.arn, CREATED, REMOVED), client=world.root)
    await world.upkeep(HOOK).step()
    assert saved_rules(world.index, b"", 100)

    assert (await world.delivered()).keys == ["a1", "b2", "a3", "b3"]

    await world.upkeep(HOOK).step()
    assert saved_rules(world.index, b"", 100) == []


async def test_a_target_that_is_down_delays_no_other_and_resumes_without_repeats():
    world, sink = World(), Sink()
    await world.configure(rule(HOOK.arn), rule(QUEUE.arn))
    await world.put("a", "b", "c")
    sink.accepted_max = 1
    delivery = world.delivery(sink)
    for _ in range(2):
        with pytest.raises(DeliveryFailedError):
            await world.drain(delivery)

    assert (await world.delivered(QUEUE)).keys == ["a", "b", "c"]
    assert (sink.counts["failed"], sink.age_s) == (2, 4)
    sink.accepted_max = 10
    await world.drain(delivery)
    assert (sink.keys, sink.age_s) == (["a", "b", "c"], 0)
    assert (await world.delivered()).keys == []


async def test_overlapping_rules_with_minios_wildcards_send_each_event_once():
    world = World()
    await world.configure(rule(prefix="a*"), rule(suffix="*.jpg"))
    await world.put("a.jpg", "a.txt", "b.jpg", "b.txt")

    assert (await world.delivered()).keys == ["a.jpg", "a.txt", "b.jpg"]


async def test_a_batch_never_has_two_messages_for_one_key():
    world = World()
    await world.configure(rule())
    await world.put("a", "b", "a", "c", "d", "e")

    sink = await world.delivered(batch_size_max=3)

    assert [len(batch) for batch in sink.batches] == [2, 3, 1]


async def test_a_loss_is_reported_during_the_outage_and_remembered_by_the_next_leader(caplog):
    world, sink = World(), Sink()
    await world.configure(rule())
    await world.put("lost", "kept")
    last_record = len(world.entries)
    sink.accepted_max = 0
    delivery = world.delivery(sink)
    with pytest.raises(DeliveryFailedError):
        await world.drain(delivery)
    world.first_kept = last_record
    with pytest.raises(DeliveryFailedError):
        await world.drain(delivery)
    lost_s = world.node.clock.now_ms / 1000

    assert sink.counts["lost"] == 1
    assert "are LOST" in caplog.text
    after = await world.delivered()
    assert (after.keys, after.last_loss_s) == (["kept"], lost_s)


async def test_a_bucket_whose_owner_lost_the_permission_sends_nothing(caplog):
    world = World()
    await world.configure(rule())
    await world.put("a")

    sink = await world.delivered(replace(HOOK, users=frozenset()))

    assert (sink.keys, sink.counts["refused"]) == ([], 1)
    assert "is not allowed to use the target" in caplog.text


async def test_changes_from_other_regions_are_left_to_those_regions():
    world = World()
    await world.configure(rule())
    version = replace_struct(metadata(), version_id=b"v" * 16, hlc=1)
    await world.commit(MergeVersion(b"m" * 16, 1, "photos", "remote", version, Content(b"x")))
    await world.put("local")

    assert (await world.alice.request("GET", "/photos")).texts("Contents/Key") == [
        "local",
        "remote",
    ]
    assert (await world.delivered()).keys == ["local"]


async def test_events_wait_for_an_undefined_target_until_it_is_defined():
    world = World()
    await world.configure(rule())
    await world.put("a")

    with pytest.raises(DeliveryFailedError, match="settings do not define"):
        await world.upkeep().step()

    assert (await world.delivered()).keys == ["a"]


async def test_an_undefined_target_without_rules_stops_retaining_the_log():
    world = World()
    await world.configure(rule())
    await world.put("a")
    await world.configure()

    await world.upkeep().step()

    assert target_positions(world.index) == {}


async def test_a_stale_leader_keeps_a_target_that_a_new_rule_uses(monkeypatch):
    class Behind:
        async def read_barrier(self):
            await world.configure(rule())

    monkeypatch.setattr(notification_cleanup, "END_AFTER_S", 0.0)
    world = World()
    await world.configure(rule())
    await world.configure()
    standalone, world.gateway = world.gateway, replace(world.gateway, cluster=Behind())
    cleanup, world.gateway = world.upkeep(), standalone

    await cleanup.step()

    assert target_positions(world.index)


async def test_a_restored_index_delivers_only_new_events():
    world = World()
    await world.configure(rule())
    await world.put("before")
    with world.index.transaction() as transaction:
        skip_pending_notifications(transaction)
    world.first_kept = len(world.entries) + 1
    await world.put("after")

    sink = await world.delivered()

    assert (sink.keys, sink.counts["lost"]) == (["after"], 0)


async def test_rules_from_a_finalized_region_take_effect_with_the_finalization():
    finalized, world = World(), World()
    await finalized.configure(rule())
    document = find_bucket(finalized.index, "photos").configurations[NOTIFICATION]
    with world.index.transaction() as transaction:
        transaction.put(Table.META, CLUSTER_VERSION, (4).to_bytes(2, "big"))
    await world.configure()
    photos = find_bucket(world.index, "photos").bucket_id, "photos"
    await world.commit(PutBucketConfiguration(b"c" * 16, *photos, NOTIFICATION, document))
    await world.put("before")

    await world.commit(RaiseClusterVersion(b"r" * 16, 5))
    await world.put("after")

    assert (await world.delivered()).keys == ["after"]


async def test_rules_are_read_back_with_stable_ids():
    world = World()
    rules = rule(rule_id="mine", prefix="a"), rule(AWS_ARN, prefix="b")
    await world.configure(*rules)
    first = await world.alice.request("GET", "/photos?notification")
    await world.configure(*rules)

    assert first.texts("QueueConfiguration/Queue") == [HOOK.arn, AWS_ARN]
    mine, generated = first.texts("QueueConfiguration/Id")
    assert (mine, len(generated)) == ("mine", 32)
    assert (await world.alice.request("GET", "/photos?notification")).body == first.body


async def test_an_account_sees_and_uses_only_the_targets_that_list_it():
    world = World()

    refused = await world.configure(rule(), client=world.bob)

    assert "Unable to validate the following destination" in refused.xml.findtext("Message")
    listed = await world.bob.request("GET", "/photos?notification-targets")
    assert listed.texts("Target/Arn") == [QUEUE.arn, TOPIC.arn]


@pytest.mark.parametrize(
    ("rules", "code", "message"),
    [
        ([rule("orders")], "InvalidArgument", "not well formed"),
        ([rule("arn:minio:sqs::orders:webhook")], "InvalidArgument", "Unable to validate"),
        ([rule("arn:aws:sqs:eu:1:PRIMARY")], "InvalidArgument", "Several targets"),
        ([rule(HOOK.arn, "s3:ObjectCreated:Foo")], "InvalidArgument", "not supported"),
        ([rule(HOOK.arn, "s3:Replication:*")], "NotImplemented", "does not send"),
        ([rule(HOOK.arn, "s3:ObjectAccessed:*")], "NotImplemented", "for reads"),
        ([rule(infix="a")], "InvalidArgument", "prefix or suffix"),
        ([rule(prefix="a", Prefix="b")], "InvalidArgument", "more than one prefix"),
        ([rule(suffix="é" * 513)], "InvalidArgument", "1024 bytes"),
        ([rule(AWS_ARN, prefix="a"), rule(AWS_ARN, prefix="ab")], "InvalidArgument", "ambiguously"),
        ([rule(suffix="jpg"), rule(AWS_ARN, suffix=".jpg")], "InvalidArgument", "ambiguously"),
        ([rule(), rule(AWS_ARN, "s3:ObjectCreated:Put")], "InvalidArgument", "ambiguously"),
        ([rule(rule_id="a"), rule(rule_id="b")], "InvalidArgument", "ambiguously"),
        ([rule(prefix="a/*/b")], "NotImplemented", "wildcard"),
        ([rule(rule_id="a"), rule(QUEUE.arn, rule_id="a")], "InvalidArgument", "Same ID"),
        ([rule(prefix=f"{n}/") for n in range(101)], "InvalidArgument", "at most 100"),
        (["<QueueConfiguration><Queue>q</Queue></QueueConfiguration>"], "MalformedXML", "Event"),
        (["<EventBridgeConfiguration/>"], "NotImplemented", "EventBridge"),
    ],
)
async def test_an_invalid_configuration_is_refused(rules, code, message):
    refused = await World().configure(*rules)

    assert refused.error_code == code
    assert message in refused.xml.findtext("Message")


async def test_event_names_are_those_of_the_s3_api():
    names = botocore.session.get_session().get_service_model("s3").shape_for("Event").enum
    world = World()

    statuses = {name: (await world.configure(rule(HOOK.arn, name))).status for name in names}

    assert set(EVENT_NAMES) <= set(names)
    assert [name for name, status in statuses.items() if status not in (200, 501)] == []
