"""Which rules are about a version, held against every rule one after the other."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.buckets.configurations import Tag, encode_configuration
from rucket.model.buckets.replication import (
    REPLICATION,
    DestinationBucket,
    ReplicationAnd,
    ReplicationDestination,
    ReplicationFilter,
    ReplicationRule,
    RuleSpan,
    StoredReplication,
    Switch,
    parse_bucket_arn,
)
from rucket.model.identifiers.commit_ids import unreplicated_id
from rucket.model.records import REPLICA, BucketInfo, ObjectMetadata, ReplicationStatus
from rucket.service.bucket_replication.rules import rules_of

_SWITCH = st.sampled_from([None, Switch(status="Enabled"), Switch(status="Disabled")])
_TAGS = st.dictionaries(st.sampled_from("xy"), st.sampled_from("12"), max_size=2)


@st.composite
def _spans(draw):
    """Rules of version 2, with priorities of their own, of today and of before."""
    spans = []
    for priority in draw(st.permutations(range(draw(st.integers(0, 6))))):
        prefix, tags = draw(st.text("ab", max_size=2)), draw(_TAGS)
        found = ReplicationFilter(prefix=prefix)
        if tags:
            pairs = tuple(Tag(key=key, value=value) for key, value in tags.items())
            found = ReplicationFilter(and_=ReplicationAnd(prefix=prefix, tag=pairs))
        rule = ReplicationRule(
            id=str(priority),
            priority=priority,
            filter=found,
            status=draw(st.sampled_from(["Enabled", "Enabled", "Disabled"])),
            existing_object_replication=draw(_SWITCH),
            delete_marker_replication=draw(_SWITCH),
            destination=ReplicationDestination(
                bucket=draw(st.sampled_from(["arn:aws:s3:::one", "arn:aws:s3:far::one"]))
            ),
        )
        since = draw(st.integers(0, 4))
        until = draw(st.one_of(st.none(), st.integers(since, 4)))
        spans.append(RuleSpan(rule, since, until))
    return spans


def _naively(spans, key, metadata):
    """By S3's manual, rule by rule."""
    found = {}
    for span in spans:
        rule, prefix = span.rule, span.rule.filter.prefix
        tags = ()
        if span.rule.filter.and_ is not None:
            prefix, tags = rule.filter.and_.prefix, rule.filter.and_.tag
        if rule.status != "Enabled" or not key.startswith(prefix):
            continue
        if any(metadata.tags.get(tag.key) != tag.value for tag in tags):
            continue
        if metadata.hlc <= span.since_hlc and rule.existing_object_replication != Switch("Enabled"):
            continue
        if span.until_hlc is not None and metadata.hlc > span.until_hlc:
            continue
        place = parse_bucket_arn(rule.destination.bucket)
        rank = (span.until_hlc is None, rule.priority)
        if place not in found or found[place][0] < rank:
            found[place] = rank, rule
    return {
        place: rule
        for place, (_, rule) in found.items()
        if not metadata.is_delete_marker or rule.delete_marker_replication == Switch("Enabled")
    }


def _bucket(spans):
    stored = encode_configuration(StoredReplication("role", tuple(spans)))
    return BucketInfo(1, "bucket", "", 0, "", configurations={REPLICATION: stored})


@pytest.mark.thorough
@given(_spans(), st.text("ab", max_size=3), st.integers(0, 5), _TAGS, st.booleans())
def test_of_the_rules_for_a_place_the_greatest_priority_counts(spans, key, hlc, tags, is_marker):
    """Whatever prefixes, tags and times they have."""
    metadata = ObjectMetadata(
        bytes(16), hlc, 0, "", "", tags={} if is_marker else tags, is_delete_marker=is_marker
    )

    assert rules_of(_bucket(spans)).for_version(key, metadata) == _naively(spans, key, metadata)


def test_a_replica_stays_where_it_is():
    """Objects say that they are one, delete markers by their ids."""
    rule = ReplicationRule(
        prefix="", status="Enabled", destination=ReplicationDestination(bucket="arn:aws:s3:::one")
    )
    rules = rules_of(_bucket([RuleSpan(rule, 0)]))
    metadata = ObjectMetadata(bytes(16), 1, 0, "", "")
    replica = msgspec.structs.replace(metadata, replication_status=ReplicationStatus(REPLICA))
    marker = msgspec.structs.replace(metadata, is_delete_marker=True)
    replicated_marker = msgspec.structs.replace(marker, version_id=unreplicated_id(bytes(16)))

    assert list(rules.for_version("key", metadata)) == [DestinationBucket("", "one")]
    assert list(rules.for_version("key", marker)) == [DestinationBucket("", "one")]
    assert not rules.for_version("key", replica)
    assert not rules.for_version("key", replicated_marker)
