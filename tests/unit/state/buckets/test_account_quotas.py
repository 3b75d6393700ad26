"""The quota for all buckets of an account, in the state machine."""

import random

import pytest

from rucket.model.buckets.configurations import (
    OwnershipControls,
    OwnershipRule,
    encode_configuration,
)
from rucket.model.buckets.quotas import BucketQuota
from rucket.ports.index import Table
from rucket.recovery.report import VerifyReport
from rucket.recovery.verify_index import IndexCheck
from rucket.state.buckets import account_quotas, quota_counters
from rucket.state.commands import (
    AbortMultipartUpload,
    ClearLeftovers,
    DeleteBucket,
    DeleteObject,
    GiveBucket,
    MergeEntities,
    PutEntities,
)
from rucket.state.iam.user_facts import ACCOUNT_QUOTA
from rucket.state.quotas import account_usage
from rucket.state.regions.entities import find_entity
from rucket.state.replay_versions import TENANT_LIMITS_VERSION
from rucket.state.rows import find_account_usage, put_account_usage
from tests.unit.state.applied_log import OWNER_ID, dump, keys_of, replay
from tests.unit.state.buckets.quota_model import Bucket, Model, is_refused, replicate
from tests.unit.state.joined_regions import Region

ACTIONS = "versioning put put put delete purge start part part complete abort".split()


def limit_account(log, max_bytes=None, max_objects=None, owner_id=OWNER_ID):
    quota = BucketQuota(max_bytes, max_objects)
    write = ACCOUNT_QUOTA.write(owner_id, None if quota == BucketQuota() else quota)
    log.committed(PutEntities(log.new_id(), (write,)))


def sibling_of(bucket, name="sibling", **fields):
    sibling = Bucket.__new__(Bucket)
    sibling.log, sibling.versioning, sibling.name = bucket.log, "", name
    sibling.id = bucket.log.make_bucket(name, **fields)
    return sibling


def findings(index):
    report = VerifyReport("data")
    IndexCheck(bytes(32), report, lambda *_: None).read_rows(index)
    return str(report)


@pytest.mark.parametrize("seed", range(25))
def test_every_decision_and_the_usage_match_a_model(seed):
    generator, first = random.Random(seed), Bucket(version=TENANT_LIMITS_VERSION)
    models, log, limits = (Model(), Model()), first.log, (None, None)
    models[0].bucket, models[1].bucket = first, sibling_of(first)
    for _ in range(80):
        if generator.random() < 0.1:
            limits = generator.choice([None, 10, 30, 60]), generator.choice([None, None, 3, 8])
            limit_account(log, *limits)
        model, other = generator.sample(models, 2)
        if generator.random() < 0.1:  # A bucket's own quota shares the counters.
            model.bucket.limit(generator.choice([None, 10**6]))
        model.limits = tuple(
            None if limit is None else limit - used
            for limit, used in zip(limits, other.totals(), strict=True)
        )
        size, choice = generator.randint(0, 10), generator.randint(0, 6)
        model.step(generator.choice(ACTIONS), generator.choice("ab"), size, choice)
        totals = tuple(map(sum, zip(model.totals(), other.totals(), strict=True)))
        assert find_account_usage(log.index, OWNER_ID) == (
            None if limits == (None, None) else totals
        )
    assert first.problems() == []
    assert replay(log.entries, [7]) == dump(log.index)


def test_the_quota_follows_the_creation_and_deletion_of_the_accounts_buckets():
    bucket = Bucket(version=TENANT_LIMITS_VERSION)
    limit_account(bucket.log, 10)
    new, foreign = sibling_of(bucket), sibling_of(bucket, "foreign", owner_id="f" * 64)
    assert not is_refused(foreign.put("key", 100))
    assert not is_refused(new.part("key", new.start("key").version_id, 1, 8))
    refusal = bucket.put("key", 3)
    assert is_refused(refusal)
    assert "account" in refusal.message
    assert not is_refused(new.send(DeleteBucket, "sibling"))
    assert account_usage(bucket.log.index, OWNER_ID) == (0, 0)
    assert not is_refused(bucket.put("key", 10))


@pytest.mark.parametrize("has_own_quota", [False, True])
@pytest.mark.parametrize("limited", ["giver", "receiver", "giver receiver"])
def test_a_transferred_bucket_counts_toward_its_new_owner(limited, has_own_quota):
    bucket, receiver_id = Bucket(version=TENANT_LIMITS_VERSION), "f" * 64
    log, given = bucket.log, sibling_of(bucket)
    given.put("key", 5)
    given.part("upload", given.start("upload").version_id, 1, 3)
    if has_own_quota:
        given.limit(1000)
    for name, owner_id in (("giver", OWNER_ID), ("receiver", receiver_id)):
        if name in limited:
            limit_account(log, 10, owner_id=owner_id)

    ownership = encode_configuration(OwnershipControls((OwnershipRule("BucketOwnerEnforced"),)))
    log.committed(GiveBucket(log.new_id(), given.id, given.name, receiver_id, ownership))

    assert account_usage(log.index, OWNER_ID) == (0, 0)
    assert find_account_usage(log.index, receiver_id) == ((8, 2) if "receiver" in limited else None)
    assert is_refused(given.put("more", 3)) == ("receiver" in limited)
    assert not is_refused(bucket.put("key", 10))
    assert bucket.problems() == []


def test_existing_uploads_of_many_buckets_are_counted_in_steps(monkeypatch):
    monkeypatch.setattr(quota_counters, "ROWS_PER_STEP", 2)
    monkeypatch.setattr(account_quotas, "ROWS_PER_STEP", 2)
    first = Bucket(version=TENANT_LIMITS_VERSION)
    log, second = first.log, sibling_of(first)
    uploads = [(each, key, each.start(key).version_id) for each in (first, second) for key in "ab"]
    for bucket, *upload in uploads:
        bucket.part(*upload, 1, 10)
    limit_account(log, 1000)
    assert account_usage(log.index, OWNER_ID) == (10, 4)
    second.send(AbortMultipartUpload, *uploads[-1][1:])
    log.committed(ClearLeftovers(log.new_id()))
    assert account_usage(log.index, OWNER_ID) == (30, 3)
    assert keys_of(log.index, Table.LEFTOVERS) == []


def test_the_quota_reaches_other_regions_and_never_refuses_their_writes():
    eu, us = (Bucket(Region(*each), TENANT_LIMITS_VERSION) for each in (("eu", 0), ("us", 1)))
    us.put("theirs", 8)
    sibling_of(us).put("key", 1)
    eu.put("ours", 8)
    replicate(eu.log, us.log)
    limit_account(eu.log, 10)
    replicate(us.log, eu.log)
    quota = find_entity(eu.log.index, ACCOUNT_QUOTA.key(OWNER_ID))
    us.log.observe(MergeEntities(bytes(16), (quota,)))
    for bucket in (eu, us):
        assert find_account_usage(bucket.log.index, OWNER_ID) == (17, 3)
        assert is_refused(bucket.put("more", 1))
        assert not is_refused(bucket.send(DeleteObject, "ours"))
        assert not is_refused(bucket.put("more", 1))
        assert bucket.problems() == []


def test_verification_finds_a_wrong_usage():
    bucket = Bucket(version=TENANT_LIMITS_VERSION)
    limit_account(bucket.log, 10)
    assert "the usage of account" not in findings(bucket.log.index)
    put_account_usage(bucket.log.index, OWNER_ID, 5, 1)
    assert "the usage of account" in findings(bucket.log.index)
