"""Replication to another bucket: what arrives there, whatever fails."""

import math
from contextlib import suppress

import msgspec
import pytest

from rucket.jobs.bucket_replication.follower import end_unknown_streams
from rucket.jobs.stream_backlog import BacklogWatch
from rucket.model.buckets.configurations import encode_configuration
from rucket.model.buckets.replication import DestinationBucket, SourceSelectionCriteria, Switch
from rucket.model.errors import CommitUnknownError
from rucket.model.records import (
    REPLICA,
    BucketState,
    Content,
    ObjectMetadata,
    Restoration,
    Retention,
)
from rucket.policy.access_control_list import canned_acl
from rucket.service.authorization.acl_modes import ACLS_IGNORED
from rucket.service.bucket_replication.administration import (
    get_replication_status,
    retry_replication,
)
from rucket.service.bucket_replication.targets import TargetUnavailableError
from rucket.service.s3.buckets import put_configuration
from rucket.service.s3.objects import Deletion, delete_object
from rucket.service.s3.versions import change_object
from rucket.state.commands import (
    EndStream,
    MergeBucket,
    NoteStream,
    ObjectChanges,
    PutBucketConfiguration,
    PutObject,
)
from rucket.state.regions.causality import LOCAL_MUTABLE_ATTRIBUTES, REPLICATED_MUTABLE_ATTRIBUTES
from rucket.state.rules.stream_rules import stream_positions
from rucket.state.versions.object_lock import NO_RETENTION
from rucket.state.versions.object_versions import name_of
from tests.unit.jobs.bucket_replication.replicated_world import HERE, THERE, ReplicatedWorld
from tests.unit.service.actions import put
from tests.unit.service.world import OWNER_ID

_BACK, _THERE = DestinationBucket("", HERE), DestinationBucket("", THERE)


def _run(scenario):
    world = ReplicatedWorld()

    async def whole():
        await world.begin()
        await scenario(world)

    world.run(whole())
    assert world.is_at_rest()


async def _put(world, key, data, bucket=HERE):
    world.bucket = world.named(bucket)
    await put(world, key, data)


async def _delete(world, key, bucket=HERE):
    await delete_object(world.gateway, world.named(bucket), Deletion(key))


async def _etags(world, bucket, key):
    return [version.etag or "marker" for version in await world.versions(bucket, key)]


def test_versions_arrive_in_their_order():
    """With the bytes of their originals, which they share."""

    async def scenario(world):
        follower = world.follower()
        await world.replicate(HERE, _THERE)
        for data in (b"small", b"x" * 5000, b"small"):
            await _put(world, "key", data)
        await _delete(world, "key")
        await _put(world, "key", b"last")
        assert world.status(HERE, "key") == "PENDING"

        await world.catch_up(follower)

        assert world.status(HERE, "key") == "COMPLETED"
        assert world.status(THERE, "key") == "REPLICA"
        assert await _etags(world, THERE, "key") == await _etags(world, HERE, "key")
        assert world.behind <= 2  # what it has noted itself

    _run(scenario)


def test_a_follower_that_has_nothing_to_do_notes_nothing():
    """Or its notes would never end."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        await _put(world, "key", b"data")
        follower = world.follower()
        await world.catch_up(follower)
        await world.tasks.sleep(100)
        await world.catch_up(follower)
        count = len(world.commits.commands)

        for _ in range(5):
            await world.tasks.sleep(100)
            await world.catch_up(follower)

        assert len(world.commits.commands) == count

    _run(scenario)


def test_two_buckets_replicate_to_each_other():
    """What arrives isn't sent back."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        await world.replicate(THERE, _BACK)
        await _put(world, "a", b"from here")
        await _put(world, "b", b"from there", THERE)
        follower = world.follower()
        await world.catch_up(follower)
        await _delete(world, "a")
        await _delete(world, "b")

        await world.catch_up(follower)

        for key in ("a", "b"):
            assert len(await world.versions(HERE, key)) == 2
            assert len(await world.versions(THERE, key)) == 2

    _run(scenario)


def test_a_target_that_is_away_gets_everything_later():
    """Once, though others of the same batch had arrived."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        for number in range(20):
            await _put(world, f"{number}", b"data")
        world.is_unreachable = True
        for _ in range(3):
            with pytest.raises(TargetUnavailableError):
                await world.catch_up(follower)
            await world.tasks.sleep(10)
        assert world.lag_s >= 10

        world.is_unreachable = False
        await world.catch_up(follower)

        assert world.sent_count == 20
        assert world.status(HERE, "19") == "COMPLETED"

    _run(scenario)


def test_what_was_sent_before_a_crash_isn_t_sent_again():
    """Though nobody could note it: the target says which version is its newest."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        for number in range(3):
            await _put(world, "key", b"%d" % number)
        await _put(world, "other", b"data")

        def crash(command):
            if isinstance(command, NoteStream):
                raise CommitUnknownError("the node went away")

        world.commits.before = crash
        with pytest.raises(CommitUnknownError):
            await world.catch_up(world.follower())
        world.commits.before = lambda _: None
        assert len(world.arrived) > 1
        await _put(world, "key", b"last")

        await world.catch_up(world.follower())

        assert len(world.arrived) == 5
        assert await _etags(world, THERE, "key") == await _etags(world, HERE, "key")
        assert world.status(HERE, "other") == "COMPLETED"

    _run(scenario)


def test_the_lag_grows_while_a_target_is_silent():
    """Though the follower waits for its answer."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        await world.catch_up(follower)
        watch = BacklogWatch(world.gateway, world.gateway.tasks, follower, world)
        await world.tasks.sleep(1000)
        await watch.check()
        assert (world.behind, world.lag_s) == (0, 0)
        world.is_silent = True
        await _put(world, "key", b"data")
        step = world.tasks.spawn(follower.step(), "replicate")
        seen = []
        for _ in range(3):
            await world.tasks.sleep(100)
            await _put(world, "other", b"data")
            await watch.check()
            seen.append((world.behind, round(world.lag_s)))
        await world.tasks.sleep(100)
        # Only one of the nodes that share a log reads it.
        await BacklogWatch(world.gateway, world.gateway.tasks, follower, None).check(
            reads_log=False
        )
        assert (world.behind, world.lag_s) == (0, 0)

        world.is_silent = False
        await step
        await world.catch_up(follower)

        first_count, first_lag_s = seen[0]
        assert [lag_s - first_lag_s for _, lag_s in seen] == [0, 100, 200]
        assert [count - first_count for count, _ in seen] == [0, 1, 2]
        assert world.lag_s == 0

    _run(scenario)


def test_what_is_sent_aside_counts_as_lag():
    """And so does what is to be compared: their place in the log has been passed."""

    async def scenario(world):
        existing = {"existing_object_replication": Switch(status="Enabled")}
        await _put(world, "before", b"data")
        await world.replicate(HERE, _THERE, **existing)
        follower, large_objects = world.follower_and_aside(large_size_bytes_min=5000)
        world.is_unreachable = True
        for _ in range(2):
            with suppress(TargetUnavailableError):
                await world.catch_up(follower)
        assert world.lag_s > 0

        world.is_unreachable = False
        await _put(world, "large", b"x" * 5000)
        await world.catch_up(follower)
        assert world.lag_s > 0

        await large_objects.step()
        await world.catch_up(follower)
        assert world.lag_s == 0

    _run(scenario)


def test_what_is_refused_holds_up_nobody_and_is_tried_again_when_asked():
    """It is noted until then. The newest version stays the newest."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        world.refused = {"bad"}
        await _put(world, "bad", b"first")
        await _put(world, "good", b"data")
        await world.catch_up(follower)
        assert world.status(HERE, "bad") == "FAILED"
        assert world.status(HERE, "good") == "COMPLETED"
        (seen,) = get_replication_status(world.gateway, HERE)
        assert [(failure.key, failure.reason) for failure in seen.failures] == [("bad", "refused")]

        world.refused = set()
        await _put(world, "bad", b"second")
        await world.catch_up(follower)
        await retry_replication(world.gateway, HERE, compares_all=False)
        await world.catch_up(follower)

        etags = await _etags(world, HERE, "bad")
        there = await _etags(world, THERE, "bad")
        assert set(there) == set(etags)
        assert there[0] == etags[0]
        assert get_replication_status(world.gateway, HERE)[0].failures == []

    _run(scenario)


def test_a_position_that_the_log_has_lost_is_made_up_for():
    """All versions are compared: those that are missing are sent, and no other one."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        await _put(world, "before", b"data")
        await _put(world, "tagged", b"data")
        await world.catch_up(world.follower())
        for number in range(5):
            await _put(world, f"lost {number}", b"data")
        newest = (await world.versions(HERE, "tagged"))[0]
        changes = ObjectChanges(tags={"a": "b"})
        await change_object(world.gateway, world.named(HERE), "tagged", None, changes)
        world.first = len(world.commits.commands)

        await world.catch_up(world.follower())

        for key in ("before", "tagged", "lost 0", "lost 4"):
            assert await _etags(world, THERE, key) == [newest.etag]
            assert world.status(HERE, key) == "COMPLETED"
        assert (await world.versions(THERE, "tagged"))[0].tags == {"a": "b"}

    _run(scenario)


@pytest.mark.thorough
def test_objects_that_were_there_before_go_where_a_rule_says_so():
    """Without one they have no status."""

    async def scenario(world):
        for number in range(150):
            await _put(world, f"{number:03}", b"data")
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        await world.catch_up(follower)
        assert world.status(HERE, "000") is None
        assert not await world.versions(THERE, "000")

        await world.replicate(HERE, _THERE, existing_object_replication=Switch(status="Enabled"))
        assert world.status(HERE, "149") == "PENDING"
        await world.catch_up(follower)

        for key in ("000", "099", "100", "149"):
            assert world.status(HERE, key) == "COMPLETED"
            assert len(await world.versions(THERE, key)) == 1

    _run(scenario)


@pytest.mark.parametrize("size_bytes", [10, 5000], ids=["small", "sent aside"])
def test_versions_of_before_arrive_before_those_that_are_written_meanwhile(size_bytes):
    """Each once: at no time is an older one the newest there."""

    async def scenario(world):
        for number in range(5):
            await _put(world, "a", b"%d" % number * size_bytes)
            await _put(world, "z", b"%d" % number * size_bytes)
        await world.replicate(HERE, _THERE, existing_object_replication=Switch(status="Enabled"))
        workers = world.follower_and_aside(large_size_bytes_min=5000)
        for number in range(5, 8):
            await _put(world, "z", b"%d" % number)
            await workers[0].step()
        while await workers[0].step() or await workers[1].step():
            pass

        for key, count in (("a", 5), ("z", 8)):
            arrived = [hlc for arrived_key, hlc in world.arrived if arrived_key == key]
            assert len(arrived) == count
            assert arrived == sorted(arrived)
            assert await _etags(world, THERE, key) == await _etags(world, HERE, key)

    _run(scenario)


def test_a_version_that_was_refused_goes_before_the_next_one():
    """Which comes by itself."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        world.refused = {"key"}
        await _put(world, "key", b"first")
        await world.catch_up(follower)
        world.refused = set()
        await _put(world, "key", b"second")

        await world.catch_up(follower)

        assert await _etags(world, THERE, "key") == await _etags(world, HERE, "key")
        assert get_replication_status(world.gateway, HERE)[0].failures == []

    _run(scenario)


def test_what_the_target_has_removed_stays_away_after_the_log_was_lost():
    """It had been there. What is new since then comes."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        await _put(world, "key", b"first")
        await _put(world, "key", b"second")
        await world.catch_up(world.follower())
        oldest = name_of((await world.versions(THERE, "key"))[-1])
        await delete_object(world.gateway, world.named(THERE), Deletion("key", version=oldest))
        await _put(world, "key", b"third")
        world.first = len(world.commits.commands)

        await world.catch_up(world.follower())

        assert await _etags(world, THERE, "key") == (await _etags(world, HERE, "key"))[:2]

    _run(scenario)


def test_a_rule_that_is_edited_holds_for_what_was_written_before():
    """What waits for a target isn't forgotten."""

    async def scenario(world):
        await world.replicate(HERE, _THERE, prefix="a")
        await _put(world, "a", b"data")
        await _put(world, "b", b"data")
        await world.replicate(HERE, _THERE, prefix="b")
        await _put(world, "a2", b"data")
        await _put(world, "b2", b"data")

        await world.catch_up(world.follower())

        found = [key for key in ("a", "b", "a2", "b2") if await world.versions(THERE, key)]
        assert found == ["a", "b2"]

    _run(scenario)


def test_changes_of_replicas_go_back_where_a_rule_says_so():
    """And come to rest."""

    async def scenario(world):
        criteria = SourceSelectionCriteria(replica_modifications=Switch(status="Enabled"))
        await world.replicate(HERE, _THERE)
        await world.replicate(THERE, _BACK, source_selection_criteria=criteria)
        await _put(world, "key", b"data")
        follower = world.follower()
        await world.catch_up(follower)
        changes = ObjectChanges(tags={"a": "b"})
        await change_object(world.gateway, world.named(THERE), "key", None, changes)

        await world.catch_up(follower)

        (original,) = await world.versions(HERE, "key")
        assert original.tags == {"a": "b"}
        assert original.replication_status.state != REPLICA

    _run(scenario)


def test_the_log_is_kept_for_nobody_once_the_last_rule_is_gone():
    """And for the next rule from its beginning on."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        world.refused = {"key"}
        await _put(world, "key", b"data")
        await world.catch_up(follower)

        await put_configuration(world.gateway, world.named(HERE), "replication", None)
        await world.catch_up(follower)
        with world.index.snapshot() as snapshot:
            assert not stream_positions(snapshot)

        await world.replicate(HERE, _THERE)
        await _put(world, "new", b"data")
        await world.catch_up(follower)
        assert await world.versions(THERE, "new")

    _run(scenario)


def test_a_rule_that_comes_while_the_stream_ends_begins_it_again():
    """Whoever was first."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        await world.catch_up(follower)
        await put_configuration(world.gateway, world.named(HERE), "replication", None)
        stored = []

        def put_rules_before(command):
            if isinstance(command, EndStream) and not stored:
                stored.append(command)
                world.commits.apply(msgspec.structs.replace(rules, commit_id=bytes(16)))

        rules = next(
            command
            for command in world.commits.commands
            if isinstance(command, PutBucketConfiguration)
        )
        world.commits.before = put_rules_before
        await world.catch_up(follower)
        await _put(world, "key", b"data")
        await world.catch_up(follower)

        assert stored
        assert world.status(HERE, "key") == "COMPLETED"

    _run(scenario)


def test_rules_that_are_taken_away_and_put_again_begin_anew():
    """With all objects that were there, though the follower hears of both at once."""

    async def scenario(world):
        existing = {"existing_object_replication": Switch(status="Enabled")}
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        await world.catch_up(follower)
        world.refused = {"old"}
        await put_configuration(world.gateway, world.named(HERE), "replication", None)
        await _put(world, "old", b"data")
        await world.replicate(HERE, _THERE, **existing)
        world.refused = set()

        await world.catch_up(follower)

        assert world.status(HERE, "old") == "COMPLETED"

    _run(scenario)


def test_what_the_owner_may_not_read_stays():
    """Objects of others may be in a bucket."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        bucket = world.named(HERE)
        metadata = ObjectMetadata(b"", 0, 4, "etag", "b" * 64)
        command = PutObject(
            world.random.token_bytes(16),
            *(bucket.bucket_id, "theirs", metadata, Content(inline=b"data")),
            bucket_name=HERE,
            versioning="Enabled",
        )
        world.commits.apply(command)

        await world.catch_up(world.follower())

        assert world.status(HERE, "theirs") == "FAILED"
        assert not await world.versions(THERE, "theirs")

    _run(scenario)


def test_a_large_object_holds_up_nobody():
    """It is sent beside the others, and its key stays in order."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        follower, large_objects = world.follower_and_aside(large_size_bytes_min=5000)
        await _put(world, "key", b"first")
        await _put(world, "key", b"x" * 5000)
        await _put(world, "other", b"data")
        await world.catch_up(follower)
        await _put(world, "key", b"last")
        await world.catch_up(follower)
        assert world.status(HERE, "other") == "COMPLETED"
        assert world.status(HERE, "key") == "PENDING"
        assert len(await world.versions(THERE, "key")) == 1

        while await large_objects.step():
            pass

        assert world.status(HERE, "key") == "COMPLETED"
        assert await _etags(world, THERE, "key") == await _etags(world, HERE, "key")
        await _put(world, "key", b"after all")
        await world.catch_up(follower)
        assert world.status(HERE, "key") == "COMPLETED"

    _run(scenario)


def test_what_was_to_be_sent_aside_is_known_after_a_start():
    """By whoever goes on."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        await _put(world, "key", b"x" * 5000)
        await world.catch_up(world.follower_and_aside(large_size_bytes_min=5000)[0])
        await _put(world, "key", b"small")

        follower, large_objects = world.follower_and_aside(large_size_bytes_min=5000)
        await world.catch_up(follower)
        assert not await world.versions(THERE, "key")
        while await large_objects.step():
            pass

        assert await _etags(world, THERE, "key") == await _etags(world, HERE, "key")

    _run(scenario)


@pytest.mark.parametrize("is_elsewhere", [False, True], ids=["here", "in another region"])
def test_a_bucket_that_gets_rules_later_is_followed(is_elsewhere):
    """Whoever gave them to it."""

    async def scenario(world):
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        await world.catch_up(follower)
        if is_elsewhere:
            with_rules, late = world.named(HERE), world.named("late")
            told = msgspec.structs.replace(late, configurations=with_rules.configurations)
            changed = {"replication": late.created_hlc + 1}
            state = BucketState("late", told, late.created_hlc, changed=changed)
            world.commits.apply(MergeBucket(world.random.token_bytes(16), state))
        else:
            await world.replicate("late", _THERE)
        await _put(world, "key", b"data", "late")

        await world.catch_up(follower)

        assert world.status("late", "key") == "COMPLETED"
        assert await world.versions(THERE, "key")

    _run(scenario)


def test_the_log_is_kept_for_no_target_that_nobody_knows():
    """Who has rules for one is told of."""

    async def scenario(world):
        await world.replicate(HERE, DestinationBucket("gone", "any"))
        await world.replicate("late", _THERE)

        assert await end_unknown_streams(world.gateway) == [(HERE, "gone")]

        with world.index.snapshot() as snapshot:
            assert list(stream_positions(snapshot)) == ["replication/"]

    _run(scenario)


_UNTIL_MS = 4_000_000_000_000
_CHANGES = {
    "tags": {"a": "b"},
    "acl": encode_configuration(canned_acl("public-read", OWNER_ID, OWNER_ID)),
    "retention": Retention("GOVERNANCE", _UNTIL_MS),
    "legal_hold": True,
    "restoration": Restoration(1, 2),
}


def test_all_that_changes_in_place_is_replicated_or_stays_on_purpose():
    """A new field of `ObjectChanges` has to be in one of both lists."""
    assert {*REPLICATED_MUTABLE_ATTRIBUTES, *LOCAL_MUTABLE_ATTRIBUTES} == set(
        ObjectChanges.__struct_fields__
    )
    assert not {*REPLICATED_MUTABLE_ATTRIBUTES} & {*LOCAL_MUTABLE_ATTRIBUTES}


@pytest.mark.parametrize("is_aside", [False, True], ids=["in order", "aside"])
@pytest.mark.parametrize("name", REPLICATED_MUTABLE_ATTRIBUTES)
def test_what_is_changed_in_place_is_changed_at_the_replica(name, is_aside):
    """And back again, by whom may do so."""

    async def scenario(world):
        await world.lock(HERE, THERE)
        await world.replicate(HERE, _THERE)
        size_bytes_min = 5000 if is_aside else math.inf
        follower, large_objects = world.follower_and_aside(size_bytes_min)
        await _put(world, "key", b"data")
        await world.catch_up(follower)
        (before,) = await world.versions(HERE, "key")

        async def change(**changes):
            if is_aside:
                await _put(world, "key", b"x" * 5000)
            await change_object(
                world.gateway,
                world.named(HERE),
                "key",
                name_of(before),
                ObjectChanges(**changes),
                bypasses_governance=True,
            )
            while await follower.step() or await large_objects.step():
                pass
            original = (await world.versions(HERE, "key"))[-1]
            replica = (await world.versions(THERE, "key"))[-1]
            assert getattr(replica, name) == getattr(original, name)
            return getattr(original, name)

        assert await change(**{name: _CHANGES[name]}) == _CHANGES[name]
        back = {"retention": NO_RETENTION, "acl": b"", "tags": {}, "legal_hold": False}
        if name != "acl":
            assert await change(**{name: back[name]}) == getattr(before, name)

    _run(scenario)


def test_an_ignored_acl_does_not_make_the_replica_public():
    async def scenario(world):
        await world.replicate(HERE, _THERE)
        follower, _ = world.follower_and_aside(math.inf)
        await _put(world, "key", b"data")
        bucket, changes = world.named(HERE), ObjectChanges(acl=_CHANGES["acl"])
        await change_object(world.gateway, bucket, "key", None, changes)
        await put_configuration(
            world.gateway, bucket, "ownership", encode_configuration(ACLS_IGNORED)
        )
        await world.catch_up(follower)
        assert [each.acl for each in await world.versions(THERE, "key")] == [None]

    _run(scenario)


def test_a_comparison_loosens_no_lock():
    """Who locked the replica had a reason; what is missing of the original's lock arrives."""

    async def scenario(world):
        await world.lock(HERE, THERE)
        await world.replicate(HERE, _THERE)
        follower = world.follower()
        await _put(world, "held", b"data")
        await _put(world, "locked", b"data")
        await world.catch_up(follower)
        hold, retention = _CHANGES["legal_hold"], _CHANGES["retention"]
        there, here = world.named(THERE), world.named(HERE)
        await change_object(world.gateway, there, "held", None, ObjectChanges(legal_hold=hold))
        await change_object(world.gateway, here, "locked", None, ObjectChanges(retention=retention))
        world.first = len(world.commits.commands)

        await world.catch_up(world.follower())

        assert (await world.versions(THERE, "held"))[0].legal_hold
        assert (await world.versions(THERE, "locked"))[0].retention == retention

    _run(scenario)
