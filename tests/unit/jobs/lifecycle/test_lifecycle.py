"""Which lifecycle rules are about an object."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.jobs.lifecycle.lifecycle_job import ACTIONS_IN_FLIGHT_MAX, LifecyclePass
from rucket.model.buckets.configurations import (
    LIFECYCLE,
    AbortIncompleteMultipartUpload,
    LifecycleAnd,
    LifecycleConfiguration,
    LifecycleExpiration,
    LifecycleFilter,
    LifecycleRule,
    NoncurrentVersionExpiration,
    Tag,
    Transition,
    encode_configuration,
)
from rucket.model.names import BlobId
from rucket.model.records import BucketInfo, ObjectMetadata
from rucket.service.s3.buckets import put_configuration
from rucket.service.s3.lifecycle_rules import DAY_MS, expiration_of
from rucket.state.rows import find_bucket, find_object_with_content
from tests.unit.jobs.lifecycle.lifecycle_observer import RecordedActions
from tests.unit.wire.app_setting import Setting

_PREFIXES = st.text("ab/", max_size=3)
_OBJECT = ObjectMetadata(b"", 0, 10, "", "")


def _rule(number, prefix, form, status):
    """One of the three places that a prefix can stand in."""
    named = {
        "prefix": {"prefix": prefix},
        "filter": {"filter": LifecycleFilter(prefix=prefix)},
        "and": {"filter": LifecycleFilter(and_=LifecycleAnd(prefix=prefix))},
    }[form]
    return LifecycleRule(
        id=str(number), status=status, expiration=LifecycleExpiration(days=number + 1), **named
    )


@given(
    st.lists(
        st.tuples(
            _PREFIXES,
            st.sampled_from(["prefix", "filter", "and"]),
            st.sampled_from(["Enabled", "Enabled", "Disabled"]),
        ),
        max_size=8,
    ),
    st.text("ab/", min_size=1, max_size=4),
)
def test_an_object_expires_by_the_earliest_rule_for_its_key(planned, key):
    """Found as by looking at every rule, however many there are."""
    rules = [_rule(number, *rule) for number, rule in enumerate(planned)]
    stored = encode_configuration(LifecycleConfiguration(rule=tuple(rules)))
    bucket = BucketInfo(1, "bucket", "", 0, "", configurations={LIFECYCLE: stored})
    about = [
        number
        for number, (prefix, _, status) in enumerate(planned)
        if key.startswith(prefix) and status == "Enabled"
    ]

    found = expiration_of(bucket, key, _OBJECT)

    assert found == (((min(about) + 1) * DAY_MS, str(min(about))) if about else None)


async def test_a_stored_rule_about_tags_leaves_uploads_alone():
    """Earlier versions took such rules: the uploads of all other objects aren't theirs to end."""
    setting = Setting()
    node, abort = setting.node, AbortIncompleteMultipartUpload(days_after_initiation=1)
    filters = {
        "tagged": LifecycleFilter(tag=Tag(key="a", value="b")),
        "sized": LifecycleFilter(and_=LifecycleAnd(object_size_less_than=5)),
        "all": LifecycleFilter(),
    }
    for name, found in filters.items():
        await setting.alice.request("PUT", f"/{name}")
        await setting.alice.request("POST", f"/{name}/key?uploads")
        rule = LifecycleRule(
            status="Enabled", filter=found, abort_incomplete_multipart_upload=abort
        )
        stored = encode_configuration(LifecycleConfiguration(rule=(rule,)))
        with node.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, name)
        await put_configuration(node.gateway, bucket, LIFECYCLE, stored)
    actions = RecordedActions()

    await LifecyclePass(node.gateway, actions, day_ms=0).run()

    left = [
        (await setting.alice.request("GET", f"/{name}?uploads")).texts("Upload/Key")
        for name in filters
    ]
    assert (left, actions) == ([["key"], ["key"], []], ["upload_aborted"])


async def test_a_stored_rule_that_names_no_age_removes_no_old_versions():
    """Earlier versions took it for an age of no days."""
    setting = Setting()
    alice, node = setting.alice, setting.node
    await _make_versioned(alice)
    for _ in range(2):
        await alice.request("PUT", "/bucket/key", b"x")
    rule = LifecycleRule(
        status="Enabled",
        filter=LifecycleFilter(),
        noncurrent_version_expiration=NoncurrentVersionExpiration(),
    )
    await _poll(node, rule)

    answer = await alice.request("GET", "/bucket?versions")
    assert answer.texts("Version/Key") == ["key", "key"]


async def _make_versioned(alice):
    await alice.request("PUT", "/bucket")
    versioned = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    await alice.request("PUT", "/bucket?versioning", versioned)


async def _poll(node, *rules):
    """What a pass does by some rules, days after all was written."""
    node.clock.now_ms += 50
    stored = encode_configuration(LifecycleConfiguration(rule=rules))
    with node.index.snapshot() as snapshot:
        bucket = find_bucket(snapshot, "bucket")
    await put_configuration(node.gateway, bucket, LIFECYCLE, stored)
    actions = RecordedActions()
    await LifecyclePass(node.gateway, actions, day_ms=1).run()
    return actions


def _cooling(*storage_classes, **others):
    """A rule that names a class for each day."""
    transitions = tuple(
        Transition(days=days, storage_class=each) for days, each in enumerate(storage_classes)
    )
    return LifecycleRule(status="Enabled", prefix="", transition=transitions, **others)


@pytest.mark.parametrize(
    ("written", "rule", "expected"),
    [
        ("STANDARD", ["STANDARD_IA"], "STANDARD_IA"),
        ("STANDARD", ["GLACIER_IR", "STANDARD_IA"], "GLACIER_IR"),
        ("GLACIER_IR", ["STANDARD_IA", "ONEZONE_IA"], "GLACIER_IR"),
        ("INTELLIGENT_TIERING", ["STANDARD_IA"], "INTELLIGENT_TIERING"),
        ("ONEZONE_IA", ["GLACIER_IR"], "ONEZONE_IA"),
        ("STANDARD_IA", ["INTELLIGENT_TIERING", "DEEP_ARCHIVE"], "INTELLIGENT_TIERING"),
    ],
)
async def test_a_transition_leads_to_a_colder_class_that_is_offered(written, rule, expected):
    """Of several that are due, to the coldest."""
    setting = Setting()
    alice = setting.alice
    await alice.request("PUT", "/bucket")
    await alice.request("PUT", "/bucket/key", b"x", headers={"x-amz-storage-class": written})

    for _ in range(2):
        await _poll(setting.node, _cooling(*rule))

    answer = await alice.request("GET", "/bucket?versions")
    assert answer.texts("Version/StorageClass") == [expected]


@pytest.mark.parametrize(
    ("expiration_days", "day_of_transition", "expected"),
    [(1, 1, "STANDARD_IA"), (1, 0, "STANDARD_IA"), (0, 1, "STANDARD")],
)
async def test_a_version_changes_its_class_before_a_delete_marker_hides_it(
    expiration_days, day_of_transition, expected
):
    """Where the marker isn't due sooner. It changes with the same pass."""
    setting = Setting()
    await _make_versioned(setting.alice)
    await setting.alice.request("PUT", "/bucket/key", b"x")
    transition = Transition(days=day_of_transition, storage_class="STANDARD_IA")
    rule = LifecycleRule(
        status="Enabled",
        prefix="",
        transition=(transition,),
        expiration=LifecycleExpiration(days=expiration_days),
    )

    actions = await _poll(setting.node, rule)

    assert actions == ["transitioned"] * (expected != "STANDARD") + ["expired"]
    answer = await setting.alice.request("GET", "/bucket?versions")
    assert answer.texts("Version/StorageClass") == [expected]
    assert answer.texts("DeleteMarker/Key") == ["key"]


async def test_an_object_that_goes_for_good_changes_no_class():
    """Its bytes would be copied in vain."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    await setting.alice.request("PUT", "/bucket/key", b"x")
    rule = _cooling("STANDARD_IA", expiration=LifecycleExpiration(days=0))
    assert await _poll(setting.node, rule) == ["expired"]


async def test_a_damaged_object_keeps_no_other_one_waiting():
    """Its bytes can't be moved, now or later."""
    setting = Setting()
    alice, node = setting.alice, setting.node
    await alice.request("PUT", "/bucket")
    for key in ("damaged", *(f"key-{number}" for number in range(ACTIONS_IN_FLIGHT_MAX))):
        await alice.request("PUT", f"/bucket/{key}", b"x" * 10_000)
    with node.index.snapshot() as snapshot:
        bucket_id = find_bucket(snapshot, "bucket").bucket_id
    _, content = find_object_with_content(node.index, bucket_id, "damaged")
    node.gateway.blobs.delete(BlobId(content.extents[0].blob_id))
    node.gateway.blobs.is_placed_for = lambda *_: False  # the class has a device of its own

    assert await _poll(node, _cooling("STANDARD_IA")) == ["transitioned"] * ACTIONS_IN_FLIGHT_MAX
