"""Regions that write the same keys, and hear of each other in any order, agree in the end."""

from __future__ import annotations

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.records import NULL_VERSION, AccessKey, Content, IamUser, Retention, User
from rucket.ports.index import Table
from rucket.state.changes import VersionChange
from rucket.state.commands import (
    ChangeObject,
    CreateBucket,
    DeleteBucket,
    DeleteObject,
    DeleteUser,
    ForgetHistory,
    ForgottenRow,
    ObjectChanges,
    PutAccessKey,
    PutBucketConfiguration,
    PutBucketVersioning,
    PutObject,
    PutUser,
)
from rucket.state.regions.registers import RegisterKind, registers_of
from rucket.state.rows import (
    TOMBSTONE,
    find_access_key,
    find_bucket,
    find_object,
    find_statistics,
    find_user,
)
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.rules.version_merging import MergeNeed, merge_need_of
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import conflicts_of
from tests.unit.state.applied_log import OTHER_OWNER_ID, OWNER_ID, keys_of, metadata, recount
from tests.unit.state.joined_regions import Region

NAMES = ("ap", "eu", "us")


def _regions(count=2):
    return [Region(name, rank) for rank, name in enumerate(NAMES[:count])]


def _tell_all(regions, rounds=4):
    """Everything, in order, until nobody has anything to say."""
    for _ in range(rounds):
        news = [(region, region.news()) for region in regions]
        for teller, commands in news:
            for command in commands:
                for region in regions:
                    if region is not teller:
                        region.now_ms = max(each.now_ms for each in regions)
                        region.observe(command)


def _put(region, key="key", etag="etag", bucket="bucket"):
    found = find_bucket(region.index, bucket)
    number = len(region.entries) + 10_000 * (1 + NAMES.index(region.name))
    return region.committed(
        PutObject(
            region.new_id(),
            found.bucket_id,
            key,
            metadata(f"{etag}-{region.name}-{number}"),
            Content(b"x"),
            bucket_name=bucket,
            versioning=found.versioning,
        )
    )


def _delete(region, key="key", version=None, bucket="bucket"):
    found = find_bucket(region.index, bucket)
    command = DeleteObject(
        region.new_id(),
        found.bucket_id,
        key,
        bucket_name=bucket,
        versioning=found.versioning,
        version=version,
    )
    return region.committed(command)


def _current(region, key="key", bucket="bucket"):
    found = find_bucket(region.index, bucket)
    return find_object(region.index, found.bucket_id, key)


def test_what_is_put_in_one_region_is_read_in_the_other():
    """With its version, its time and its owner."""
    eu, us = regions = _regions()
    eu.make_bucket()
    _put(eu)
    _tell_all(regions)
    assert _current(us) == _current(eu)
    assert us.shown() == eu.shown()


def test_of_two_writers_the_last_one_wins_and_the_other_is_kept_hidden():
    """In both regions, though none had seen the other."""
    eu, us = regions = _regions()
    eu.make_bucket()
    _tell_all(regions)
    eu.now_ms = us.now_ms = 100_000
    _put(eu, etag="first")
    us.now_ms = 101_000
    _put(us, etag="second")
    _tell_all(regions)
    for region in regions:
        assert _current(region).etag.startswith("second")
        ((_, conflict),) = conflicts_of(region.index, b"", 9)
        assert conflict.metadata.etag.startswith("first")
        assert conflict.content == Content(b"x")
        recount(region.index)


def test_who_replaces_what_they_have_seen_makes_no_conflict():
    """However often regions take turns."""
    regions = _regions(3)
    regions[0].make_bucket()
    _tell_all(regions)
    for turn in range(7):
        _put(regions[turn % 3])
        _tell_all(regions)
    assert [conflicts_of(region.index, b"", 9) for region in regions] == [[], [], []]
    assert regions[0].shown() == regions[1].shown() == regions[2].shown()


def test_what_was_deleted_isn_t_brought_back_by_what_is_late():
    """Neither an object nor a version."""
    eu, us = regions = _regions()
    eu.make_bucket()
    _put(eu)
    late = eu.news()
    for command in late:
        us.observe(command)
    us.now_ms = eu.now_ms = 100_000
    _delete(us)
    _tell_all(regions)
    for command in late:
        eu.observe(command)
        us.observe(command)
    assert _current(eu) is None
    assert _current(us) is None


def test_what_has_lost_doesn_t_come_back_once_the_winner_is_forgotten():
    """A region that is new keeps it hidden, as the others do."""
    eu, us, ap = _regions(3)
    eu.make_bucket()
    _tell_all([eu, us])
    eu.now_ms = us.now_ms = 100_000
    _put(eu)
    us.now_ms = 200_000
    _put(us)
    _tell_all([eu, us])
    _delete(us)
    _tell_all([eu, us])
    ((row_key, conflict),) = conflicts_of(eu.index, b"", 9)
    stones = eu.index.scan(Table.TOMBSTONES, b"", None, 9)
    forgotten = [ForgottenRow(key, TOMBSTONE.decode(value).noted_hlc) for key, value in stones]
    eu.committed(ForgetHistory(eu.new_id(), tombstones=tuple(forgotten)))
    ap.now_ms = 300_000
    for command in eu.report(VersionChange(0, "bucket", "key", name_of(conflict.metadata))):
        ap.observe(command)
    assert _current(ap) is None
    assert [each for each, _ in conflicts_of(ap.index, b"", 9)] == [row_key]
    recount(ap.index)


def test_who_has_seen_a_newer_version_need_not_have_seen_the_null_one():
    """It is kept, where they replace a null version without knowing of it."""
    eu, ap = regions = _regions()
    bucket_id = eu.make_bucket()
    _tell_all(regions)
    eu.now_ms = ap.now_ms = 100_000
    unseen = _put(eu)
    eu.news()
    eu.committed(PutBucketVersioning(eu.new_id(), bucket_id, "bucket", "Enabled"))
    _put(eu)
    for command in eu.news():
        ap.observe(command)
    ap_bucket = find_bucket(ap.index, "bucket").bucket_id
    ap.committed(PutBucketVersioning(ap.new_id(), ap_bucket, "bucket", "Suspended"))
    _put(ap)
    for command in ap.news():
        eu.observe(command)
    ((_, conflict),) = conflicts_of(eu.index, b"", 9)
    assert conflict.is_hidden
    assert conflict.metadata.version_id == unseen.version_id


def test_a_marker_that_comes_after_what_replaced_it_is_no_news():
    """Else it would be taken in again whenever regions compare what they have."""
    eu, us = regions = _regions()
    bucket_id = eu.make_bucket()
    eu.committed(PutBucketVersioning(eu.new_id(), bucket_id, "bucket", "Suspended"))
    _tell_all(regions)
    eu.now_ms = us.now_ms = 100_000
    _delete(us)
    marker, _ = find_version(us.index, find_bucket(us.index, "bucket").bucket_id, "key", None)
    eu.now_ms = 200_000
    _put(eu)
    assert marker.is_delete_marker
    assert merge_need_of(eu.index, (bucket_id, "bucket", "key"), marker) is MergeNeed.NOTHING


def test_tags_and_holds_that_are_set_in_two_regions_are_both_there():
    """Each keeps its own last change."""
    eu, _ = regions = _regions()
    bucket_id = eu.make_bucket()
    _put(eu)
    _tell_all(regions)
    changes = ObjectChanges(tags={"a": "b"}), ObjectChanges(legal_hold=True)
    for region, change in zip(regions, changes, strict=True):
        found = find_bucket(region.index, "bucket").bucket_id
        region.committed(
            ChangeObject(region.new_id(), found, "key", None, change, bucket_name="bucket")
        )
    _tell_all(regions)
    for region in regions:
        assert _current(region).tags == {"a": "b"}
        assert _current(region).legal_hold
    assert bucket_id == 1


def test_a_retention_in_compliance_mode_is_never_cut_short():
    """Whatever another region said later, not knowing of it."""
    eu, us = regions = _regions()
    eu.make_bucket()
    _put(eu)
    _tell_all(regions)
    retentions = Retention("COMPLIANCE", 2 * 10**12), Retention("GOVERNANCE", 1)
    for region, retention in zip(regions, retentions, strict=True):
        found = find_bucket(region.index, "bucket").bucket_id
        change = ObjectChanges(retention=retention)
        region.committed(
            ChangeObject(region.new_id(), found, "key", None, change, bucket_name="bucket")
        )
        us.now_ms += 5000
    _tell_all(regions)
    assert [_current(region).retention for region in regions] == [retentions[0]] * 2


def test_a_bucket_that_got_locks_keeps_its_versions():
    """Else what is locked could be overwritten, as versioning was suspended elsewhere meanwhile."""
    eu, us = regions = _regions()
    eu.make_bucket()
    place = find_bucket(eu.index, "bucket").bucket_id, "bucket"
    eu.committed(PutBucketVersioning(eu.new_id(), *place, "Enabled"))
    _tell_all(regions)
    eu.committed(PutBucketConfiguration(eu.new_id(), *place, OBJECT_LOCK, b"lock"))
    us.now_ms = 100_000
    place = find_bucket(us.index, "bucket").bucket_id, "bucket"
    us.committed(PutBucketVersioning(us.new_id(), *place, "Suspended"))
    _tell_all(regions)
    for region in regions:
        bucket = find_bucket(region.index, "bucket")
        assert bucket.versioning == "Enabled"
        assert find_statistics(region.index, bucket.bucket_id).versioning == "Enabled"
        assert OBJECT_LOCK in bucket.configurations


def test_a_bucket_that_two_owners_made_belongs_to_the_first_and_the_other_gets_a_name():
    """With all that is in it."""
    eu, us = _regions()
    eu.now_ms = 50_000
    eu.committed(CreateBucket(eu.new_id(), "bucket", OWNER_ID, home_region="eu"))
    us.now_ms = 60_000
    us.committed(CreateBucket(us.new_id(), "bucket", OTHER_OWNER_ID, home_region="us"))
    _put(us, "theirs")
    for command in eu.news():
        us.observe(command)
    assert find_bucket(us.index, "bucket").owner_id == OWNER_ID
    renamed = find_bucket(us.index, "bucket-us")
    assert renamed.owner_id == OTHER_OWNER_ID
    assert _current(us, "theirs", "bucket-us").etag.startswith("etag")
    recount(us.index)


def _make_for_two_owners(first, second):
    """Neither region knows of the other one's bucket."""
    for region, owner_id, now_ms in ((first, OWNER_ID, 50_000), (second, OTHER_OWNER_ID, 60_000)):
        region.now_ms = now_ms
        region.committed(CreateBucket(region.new_id(), "bucket", owner_id, home_region=region.name))


def test_what_another_owner_has_deleted_is_deleted_in_their_bucket_alone():
    """Though both had the same name at that time."""
    eu, us = regions = _regions()
    _make_for_two_owners(eu, us)
    _put(eu)
    _put(us)
    us.now_ms = 70_000
    _delete(us)
    _tell_all(regions)
    for region in regions:
        assert find_bucket(region.index, "bucket").owner_id == OWNER_ID
        assert _current(region) is not None
        assert conflicts_of(region.index, b"", 9) == []


@pytest.mark.parametrize("is_made_again", [False, True])
def test_a_bucket_isn_t_removed_because_another_owner_s_was(is_made_again):
    """Though it is empty."""
    eu, us = regions = _regions()
    _make_for_two_owners(eu, us)
    place = find_bucket(eu.index, "bucket").bucket_id, "bucket", "policy", b"kept"
    eu.committed(PutBucketConfiguration(eu.new_id(), *place))
    us.now_ms = 70_000
    us.committed(DeleteBucket(us.new_id(), find_bucket(us.index, "bucket").bucket_id, "bucket"))
    if is_made_again:
        us.committed(CreateBucket(us.new_id(), "bucket", OTHER_OWNER_ID, home_region="us"))
    _tell_all(regions)
    for region in regions:
        bucket = find_bucket(region.index, "bucket")
        assert bucket.owner_id == OWNER_ID
        assert bucket.configurations == {"policy": b"kept"}


@pytest.mark.parametrize("is_first", [False, True])
@pytest.mark.parametrize(
    ("owner_id", "kept"),
    [(OWNER_ID, {OBJECT_LOCK}), (OTHER_OWNER_ID, {OBJECT_LOCK, "policy"})],
)
def test_a_bucket_that_is_still_in_use_keeps_its_locks_though_it_was_made_again(
    owner_id, kept, is_first
):
    """And all its settings, if the new one is somebody else's; whoever hears of the other first."""
    eu, us = regions = _regions()
    eu.make_bucket()
    place = find_bucket(eu.index, "bucket").bucket_id, "bucket"
    eu.committed(PutBucketVersioning(eu.new_id(), *place, "Enabled"))
    for name in (OBJECT_LOCK, "policy"):
        eu.committed(PutBucketConfiguration(eu.new_id(), *place, name, b"old"))
    _tell_all(regions)
    _put(eu)
    us.now_ms = 100_000
    us.committed(DeleteBucket(us.new_id(), find_bucket(us.index, "bucket").bucket_id, "bucket"))
    us.committed(CreateBucket(us.new_id(), "bucket", owner_id, home_region="us"))
    for command in eu.news() if is_first else us.news():
        (us if is_first else eu).observe(command)
    _tell_all(regions)
    for region in regions:
        bucket = find_bucket(region.index, "bucket")
        assert bucket.owner_id == OWNER_ID
        assert set(bucket.configurations) == kept
        assert bucket.versioning == "Enabled"


def _make_user(region, *access_key_ids, name="carol", canonical_id="c" * 64):
    user = User(name, canonical_id, "Carol")
    region.committed(PutUser(region.new_id(), user, must_be_new=True))
    for access_key_id in access_key_ids:
        access_key = AccessKey(access_key_id, name, b"sealed")
        region.committed(PutAccessKey(region.new_id(), access_key))


def test_keys_of_a_user_who_was_removed_open_nothing_to_who_is_called_so_now():
    """Also where both are heard of at once, and where such a key is heard of late."""
    eu, us = regions = _regions()
    _make_user(eu, "OLD")
    late = eu.news()
    for command in late:
        us.observe(command)
    eu.now_ms = us.now_ms = 100_000
    eu.committed(DeleteUser(eu.new_id(), "carol"))
    _make_user(eu, "NEW")
    _tell_all(regions)
    for command in late:
        us.observe(command)
    for region in regions:
        assert keys_of(region.index, Table.ACCESS_KEYS) == [b"NEW"]
        assert find_user(region.index, "carol") is not None


def _user_with_key(region, access_key_id):
    user = find_user(region.index, find_access_key(region.index, access_key_id).user_name)
    return user.name, user.canonical_id


def test_two_people_with_the_same_name_stay_two():
    """Each with their own keys. Who was made first is called so, in whatever order that is told."""
    eu, us, ap = regions = _regions(3)
    _make_user(eu, "FIRST", canonical_id="e" * 64)
    us.now_ms = 100_000
    _make_user(us, "SECOND", canonical_id="a" * 64)
    first, second = eu.news(), us.news()
    for region, heard in ((us, first), (eu, second), (ap, second + first)):
        for command in heard:
            region.observe(command)
    _tell_all(regions)
    for region in regions:
        assert _user_with_key(region, "FIRST") == ("carol", "e" * 64)
        assert _user_with_key(region, "SECOND") == ("carol-aaaaaaaa", "a" * 64)
        assert [name for name, _ in registers_of(region.index, RegisterKind.USER_CLASH)] == [
            "carol"
        ]


def test_two_users_of_an_account_with_the_same_name_stay_two():
    """They were made while their regions were cut off from each other."""
    eu, us = regions = _regions()
    for region, user_id, key_id in ((eu, "AIDAFIRST", "FIRST"), (us, "AIDAOTHER", "SECOND")):
        user = User("500000000001/bob", user_id, "Bob", iam=IamUser(OWNER_ID, "Bob"))
        region.committed(PutUser(region.new_id(), user, must_be_new=True))
        region.committed(PutAccessKey(region.new_id(), AccessKey(key_id, user.name, b"")))
        us.now_ms = 100_000
    _tell_all(regions)
    for region in regions:
        assert _user_with_key(region, "FIRST") == ("500000000001/bob", "AIDAFIRST")
        second = find_user(region.index, "500000000001/bob-aidaothe")
        assert (second.canonical_id, second.iam.name) == ("AIDAOTHER", "Bob-AIDAOTHE")
        assert _user_with_key(region, "SECOND") == (second.name, "AIDAOTHER")


def test_somebody_isn_t_removed_with_another_one_who_was_called_so():
    """Though both had the name at that time."""
    eu, us = regions = _regions()
    _make_user(eu, "FIRST", canonical_id="e" * 64)
    us.now_ms = 100_000
    _make_user(us, "SECOND", canonical_id="a" * 64)
    us.committed(DeleteUser(us.new_id(), "carol"))
    _tell_all(regions)
    for region in regions:
        assert keys_of(region.index, Table.ACCESS_KEYS) == [b"FIRST"]
        assert find_user(region.index, "carol").canonical_id == "e" * 64


def test_a_removed_bucket_comes_back_if_there_was_something_in_it():
    """Its remover hadn't seen that."""
    eu, us = regions = _regions()
    eu.make_bucket()
    _tell_all(regions)
    _put(us)
    eu.now_ms = us.now_ms = 100_000
    eu.committed(DeleteBucket(eu.new_id(), find_bucket(eu.index, "bucket").bucket_id, "bucket"))
    _tell_all(regions)
    assert eu.shown() == us.shown()
    assert _current(eu) is not None


def test_a_bucket_that_was_removed_and_made_again_is_the_same_everywhere():
    """Also where nobody heard of its removal."""
    eu, us = regions = _regions()
    bucket_id = eu.make_bucket()
    eu.committed(PutBucketConfiguration(eu.new_id(), bucket_id, "bucket", "cors", b"old"))
    _tell_all(regions)
    eu.now_ms = us.now_ms = 100_000
    us.committed(DeleteBucket(us.new_id(), find_bucket(us.index, "bucket").bucket_id, "bucket"))
    us.make_bucket()
    _tell_all(regions)
    assert eu.shown() == us.shown()
    assert not find_bucket(us.index, "bucket").configurations


def test_a_bucket_that_others_own_now_is_theirs_everywhere():
    """Though nobody heard that its owner had given it up."""
    eu, us = regions = _regions()
    eu.make_bucket()
    _tell_all(regions)
    eu.now_ms = us.now_ms = 100_000
    us.committed(DeleteBucket(us.new_id(), find_bucket(us.index, "bucket").bucket_id, "bucket"))
    us.committed(CreateBucket(us.new_id(), "bucket", OTHER_OWNER_ID, home_region="us"))
    _tell_all(regions)
    assert eu.shown() == us.shown()
    assert find_bucket(eu.index, "bucket").owner_id == OTHER_OWNER_ID


def test_a_bucket_that_its_owner_still_uses_elsewhere_isn_t_given_away():
    """Who has it now gets it under another name."""
    eu, us = regions = _regions()
    eu.make_bucket()
    _tell_all(regions)
    _put(eu)
    eu.now_ms = us.now_ms = 100_000
    us.committed(DeleteBucket(us.new_id(), find_bucket(us.index, "bucket").bucket_id, "bucket"))
    us.committed(CreateBucket(us.new_id(), "bucket", OTHER_OWNER_ID, home_region="us"))
    for command in us.news():
        eu.observe(command)
    _tell_all(regions)
    assert _current(us) == _current(eu)
    assert find_bucket(us.index, "bucket").owner_id == OWNER_ID
    assert find_bucket(us.index, "bucket-us").owner_id == OTHER_OWNER_ID


def test_a_bucket_that_was_empty_everywhere_is_gone_everywhere():
    """And its name is free."""
    eu, us = regions = _regions()
    eu.make_bucket()
    _tell_all(regions)
    eu.now_ms = us.now_ms = 100_000
    us.committed(DeleteBucket(us.new_id(), find_bucket(us.index, "bucket").bucket_id, "bucket"))
    _tell_all(regions)
    assert bucket_state(eu.index, "bucket").bucket is None
    us.committed(CreateBucket(us.new_id(), "bucket", OTHER_OWNER_ID))
    _tell_all(regions)
    assert find_bucket(eu.index, "bucket").owner_id == OTHER_OWNER_ID


@pytest.mark.thorough
@settings(max_examples=150)
@given(seed=st.integers(0, 2**32), region_count=st.integers(2, 3), is_versioned=st.booleans())
def test_regions_agree_in_whatever_order_they_hear_of_each_other(seed, region_count, is_versioned):
    """With repeats and delays, and clocks that show the same moment."""
    _run(seed, region_count, is_versioned=is_versioned)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(40))
def test_regions_agree_for_seeds_that_are_always_tried(seed):
    """The same, the same each time."""
    _run(seed, 2 + seed % 2, is_versioned=bool(seed % 4 // 2))


def _run(seed, region_count, *, is_versioned):
    chance = random.Random(seed)
    regions = _regions(region_count)
    regions[0].make_bucket()
    _tell_all(regions)
    now_ms = 100_000
    if is_versioned:
        found = find_bucket(regions[0].index, "bucket").bucket_id
        regions[0].committed(PutBucketVersioning(regions[0].new_id(), found, "bucket", "Enabled"))
        _tell_all(regions)
    under_way = []
    for _ in range(chance.randint(1, 25)):
        now_ms += chance.choice((0, 1000))
        region = chance.choice(regions)
        region.now_ms = max(region.now_ms, now_ms)
        _do_something(region, chance)
        if chance.random() < 0.4:
            teller = chance.choice(regions)
            for command in teller.news():
                under_way += [(command, other) for other in regions if other is not teller]
        for _ in range(chance.randint(0, 3)):
            if under_way:
                command, other = chance.choice(under_way)
                other.now_ms = max(other.now_ms, now_ms)
                other.observe(command)
                if chance.random() < 0.8:
                    under_way.remove((command, other))
    chance.shuffle(under_way)
    for command, other in under_way:
        other.observe(command)
    _tell_all(regions)
    shown = [region.shown() for region in regions]
    assert all(each == shown[0] for each in shown)
    for region in regions:
        recount(region.index)


def _do_something(region, chance):
    key = chance.choice("ab")
    bucket = find_bucket(region.index, "bucket")
    what = chance.random()
    if what < 0.5:
        _put(region, key)
    elif what < 0.7:
        _delete(region, key)
    elif what < 0.8:
        version = _any_version(region, bucket, key)
        if version is not None:
            _delete(region, key, version)
    elif what < 0.9:
        change = ObjectChanges(tags={"t": str(chance.random())})
        place = bucket.bucket_id, key, None, change
        region.apply(ChangeObject(region.new_id(), *place, bucket_name="bucket"))
    elif what < 0.95:
        document = str(chance.random()).encode()
        place = bucket.bucket_id, "bucket", "cors", document
        region.committed(PutBucketConfiguration(region.new_id(), *place))
    elif bucket.versioning:
        versioning = chance.choice(("Enabled", "Suspended"))
        place = bucket.bucket_id, "bucket", versioning
        region.committed(PutBucketVersioning(region.new_id(), *place))


def _any_version(region, bucket, key):
    if not bucket.versioning:
        return None
    found = find_version(region.index, bucket.bucket_id, key, None)
    if found is None:
        return None
    return NULL_VERSION if found[0].is_null_version else name_of(found[0])


def test_nothing_but_transfers_is_counted_for_no_bucket():
    """Joining makes room for them once."""
    (eu, _) = _regions()
    assert find_statistics(eu.index, 0) is not None
    assert len(eu.index.scan(Table.BUCKET_STATISTICS, b"", None, 9)) == 1
