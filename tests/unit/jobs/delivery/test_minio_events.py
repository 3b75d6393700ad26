"""The events of a target with MinIO's format."""

from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from tests.unit.jobs.delivery.notification_world import (
    CREATED,
    HOOK,
    QUEUE,
    REMOVED,
    Sink,
    World,
    rule,
)
from tests.unit.jobs.lifecycle.lifecycle_observer import RecordedActions


async def delivered(world, target=HOOK):
    sink = Sink()
    await world.drain(world.minio_jobs(sink, target)[0])
    return sink


async def test_an_event_describes_the_object_as_it_was_written():
    world = World()
    await world.configure(rule())
    headers = {"content-type": "video/mp4", "x-amz-meta-room-id": "7", "user-agent": "app"}
    await world.alice.request("PUT", "/photos/a/b%20c", b"xyz", headers)
    await world.alice.request("DELETE", "/photos/a/b%20c")

    (record,) = (await delivered(world)).records

    described = record["s3"]["object"]
    assert (record["eventSource"], record["source"]["userAgent"]) == ("minio:s3", "app")
    assert (described["key"], described["contentType"]) == ("a%2Fb+c", "video/mp4")
    assert described["userMetadata"] == {"content-type": "video/mp4", "X-Amz-Meta-Room-Id": "7"}


async def test_tagging_counts_as_creation_and_never_describes_a_later_object():
    world = World()
    await world.configure(rule(HOOK.arn, CREATED), rule(QUEUE.arn, CREATED))
    for _ in range(2):
        await world.put("a")
        await world.alice.request("DELETE", "/photos/a?tagging")

    _, replaced, _, current = (await delivered(world)).records

    assert replaced["eventName"] == current["eventName"] == "s3:ObjectCreated:DeleteTagging"
    assert [each["s3"]["object"].get("size") for each in (replaced, current)] == [None, 1]
    assert len((await world.delivered(QUEUE)).records) == 2


async def test_an_expiration_is_a_removal_under_either_rule():
    world = World()
    await world.configure(rule(HOOK.arn, REMOVED), rule(QUEUE.arn, "s3:LifecycleExpiration:*"))
    await world.put("old")
    expiration = "<Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration>"
    body = f"<LifecycleConfiguration><Rule>{expiration}</Rule></LifecycleConfiguration>"
    await world.alice.request("PUT", "/photos?lifecycle", body.encode())
    world.node.clock.now_ms += 3 * 86_400_000
    await LifecyclePass(world.gateway, RecordedActions()).run()

    for target in (HOOK, QUEUE):
        assert (await delivered(world, target)).events == [("s3:ObjectRemoved:Delete", "old")]
