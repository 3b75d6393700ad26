"""An upgrade binds the grants of earlier releases to IDs, and all regions reach the same rows."""

import json
from dataclasses import replace

import pytest

from rucket.model.buckets.configurations import POLICY
from rucket.model.errors import InvalidRequest
from rucket.observe.metrics.grant_metrics import GrantMetrics
from rucket.policy.principal_tags import Name
from rucket.service.commits import store_notes
from rucket.service.geo.membership.joining import join
from rucket.service.identity import grant_upgrade, iam, iam_records, stored_grants
from rucket.service.identity.grant_upgrade import bind_legacy_grants, may_bind_grants
from rucket.service.identity.stored_grants import find_vacant_grants
from rucket.service.identity.users import find_requester
from rucket.service.region_support import PEER_VERSION, REGION_STREAM_PREFIX
from rucket.state import commands
from rucket.state.cluster_version import cluster_version
from rucket.state.grants.setting_conflicts import setting_conflicts
from rucket.state.iam.bindings import DELETED_PREFIX, shown_policy
from rucket.state.iam.holders import find_holder
from rucket.state.iam.kinds import TRUST_POLICY, RecordType, TrustPolicy
from rucket.state.iam.legacy_grants import legacy_digest
from rucket.state.iam.trust import trust_policy_of
from rucket.state.regions.serving import CLOSURE, Closure, Reason
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rules.bucket_merging import bucket_state
from tests.unit.fakes import ROOT
from tests.unit.jobs.regions.restrictions.lanes import Region
from tests.unit.service.replicating_sites import settle


class OldRegion(Region):
    """A store of 0.7.0 in which the root user owns `bucket`."""

    @classmethod
    async def start(cls, sites, name="", others=()):
        region = cls(await sites.add(name, GUARANTEES_VERSION), name, others)
        region.root = find_requester(region.site.gateway, ROOT.name)
        return region

    async def create(self, bucket="bucket"):
        await self.site.commit(commands.CreateBucket, bucket, ROOT.canonical_id, "", self.name)

    def arn(self, name):
        return f"arn:aws:iam::{self.root.account_id}:user/{name}"

    async def add_user(self, name):
        """Creates a user as 0.7.0 does, which records no vacancy."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(iam, "record_vacancy", lambda *_: self.site.gateway.tasks.sleep(0))
            return await self.add_later_user(name)

    async def add_later_user(self, name):
        return await iam.create_iam_user(self.site.gateway, self.root, name, "/")

    async def grant(self, *principals, bucket="bucket", more=()):
        resource = f"arn:aws:s3:::{bucket}/*"
        common = {"Action": "s3:GetObject", "Resource": resource}
        allow = {"Effect": "Allow", "Principal": {"AWS": principals}, **common}
        statements = [allow, *({**common, **each} for each in more)]
        document = json.dumps({"Statement": statements}, indent=1).encode()
        fields = bucket, POLICY, document
        named = {"region": self.name, "dependencies": {}} if self.name else {}
        await self.commit(commands.PutBucketConfiguration, *fields, bucket=bucket, **named)
        return document

    def reads(self, user, key="key", bucket="bucket"):
        name = iam.find_user_by_id(self.site.index, user.canonical_id).name
        return self.allows(key, find_requester(self.site.gateway, name), bucket)

    def stored(self, bucket="bucket"):
        return self.bucket(bucket).configurations.get(POLICY)

    def vacant(self):
        users = self.site.gateway.settings.users
        (family,) = GrantMetrics(lambda: find_vacant_grants(users, self.site.index)).collect()
        return [tuple(each.labels.values()) for each in family.samples]

    async def bind(self):
        return await bind_legacy_grants(self.site.gateway)

    async def meet(self, other):
        update = PEER_VERSION.update(cluster_version(other.site.index))
        await store_notes(self.site.gateway, REGION_STREAM_PREFIX + other.name, update)


@pytest.fixture
async def store(sites):
    region = await OldRegion.start(sites)
    await region.create()
    return region


@pytest.fixture
async def regions(sites):
    eu, us = await OldRegion.start(sites, "eu", ["us"]), await OldRegion.start(sites, "us", ["eu"])
    await eu.create()
    return eu, us


async def upgrade(*regions):
    for region in regions:
        await region.site.finish_upgrade()
    for region in regions:
        for other in regions:
            if other is not region:
                await region.meet(other)


async def test_a_grant_stays_with_its_holder_and_keeps_its_text(store):
    ann = await store.add_user("ann")
    document = await store.grant(store.arn("ann"), store.arn(ROOT.name))
    await upgrade(store)
    assert store.reads(ann)

    assert [await store.bind(), await store.bind()] == [1, 0]

    assert ann.canonical_id.encode() in store.stored()
    assert store.reads(ann)
    assert shown_policy(store.site.index, store.stored()) == document
    assert store.vacant() == []
    await iam.delete_iam_user(store.site.gateway, ann)
    assert not store.reads(await store.add_later_user("ann"))


@pytest.mark.parametrize("is_bound_first", [False, True])
async def test_a_grant_that_names_nobody_is_listed_and_reaches_no_later_holder(
    store, caplog, is_bound_first
):
    await store.grant(store.arn("ann"))
    await upgrade(store)
    if is_bound_first:
        await store.bind()

    ann = await store.add_later_user("ann")

    assert not store.reads(ann)
    await store.bind()
    assert not store.reads(ann)
    assert store.vacant() == [("bucket", store.arn("ann"))]
    assert store.arn("ann") in caplog.text


async def test_only_the_holder_with_the_stored_digest_keeps_a_grant(store):
    await store.create("earlier")
    first = await store.add_user("ann")
    await store.grant(store.arn("ann"), bucket="earlier")
    await iam.delete_iam_user(store.site.gateway, first)
    second, name = await store.add_user("ann"), Name(store.root.account_id, "user", "ann")
    digest = legacy_digest(store.site.index, name, find_holder(store.site.index, name))
    await store.grant(f"{store.arn('ann')}#{digest}")

    await upgrade(store)
    await store.bind()

    assert [store.reads(second), store.reads(second, bucket="earlier")] == [True, False]
    assert store.vacant() == [("earlier", store.arn("ann"))]


async def test_a_trust_policy_is_bound_too(store):
    principal = {"AWS": [store.arn("ann"), store.arn("bea")]}
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal}
    trust = TrustPolicy(json.dumps({"Statement": statement}).encode(), {})
    role = await iam_records.create_record(
        store.site.gateway,
        store.root,
        RecordType.ROLE,
        "job",
        facts=lambda role_id: [TRUST_POLICY.write(role_id, trust)],
    )
    await store.add_user("ann")

    await upgrade(store)
    assert await store.bind() == 1
    await store.add_later_user("bea")

    shown = json.loads(trust_policy_of(store.site.index, role.record_id))
    ann, bea = shown["Statement"]["Principal"]["AWS"]
    assert (ann, bea.startswith(DELETED_PREFIX)) == (store.arn("ann"), True)
    assert store.vacant() == [(role.arn, store.arn("bea"))]


async def test_many_policies_are_bound_in_bounded_commands(store, monkeypatch):
    monkeypatch.setattr(stored_grants, "ROWS_PER_PAGE", 4)
    monkeypatch.setattr(grant_upgrade, "POLICIES_PER_COMMAND", 3)
    await store.add_user("ann")
    for number in range(11):
        await store.create(f"bucket-{number}")
        await store.grant(store.arn("ann"), bucket=f"bucket-{number}")
    await upgrade(store)

    assert [await store.bind(), await store.bind()] == [11, 0]

    batches = [it for it in store.site.effective_commands if isinstance(it, commands.BindGrants)]
    assert max(len(each.policies) for each in batches) == 3


async def test_a_policy_that_has_changed_since_the_scan_is_left_alone(store):
    old = await store.grant(store.arn("ann"))
    await upgrade(store)
    await store.configure(POLICY, None)

    policy = commands.BoundPolicy("bucket", is_role=False, expected=old, bound=old)
    await store.site.commit(commands.BindGrants, (policy,))

    assert store.stored() is None


async def test_a_restore_binds_nothing_until_it_has_finished(sites, store):
    ann = await store.add_user("ann")
    await store.grant(store.arn("ann"), store.arn("bea"))
    restored = await OldRegion.start(sites)
    await upgrade(restored)
    context = restored.site.gateway
    await store_notes(context, CLOSURE.stream, CLOSURE.update(Closure(Reason.RESTORING.value, 1)))
    assert not may_bind_grants(context.settings, restored.site.index)

    await restored.site.restore(store.site)

    assert may_bind_grants(context.settings, restored.site.index)
    assert await restored.bind() == 1
    assert [restored.reads(ann), restored.reads(await restored.add_later_user("bea"))] == [
        True,
        False,
    ]


async def test_after_a_join_the_grant_and_the_denials_stay_with_the_user_that_lost_its_name(sites):
    ours, theirs = await OldRegion.start(sites), await OldRegion.start(sites, "us", ["eu"])
    stranger, own = await theirs.add_user("app"), await ours.add_user("app")
    arn = ours.arn("app")
    by_name = {"Effect": "Deny", "Principal": {"AWS": arn}, "Resource": "arn:aws:s3:::bucket/a"}
    by_key = {"Effect": "Deny", "Principal": "*", "Resource": "arn:aws:s3:::bucket/b"}
    by_key["Condition"] = {"ArnEquals": {"aws:PrincipalArn": arn}}
    await ours.create()
    await ours.grant(arn, more=[by_name, by_key])
    settings = replace(ours.site.gateway.settings, region="eu", other_regions=("us",))
    ours.site.gateway = replace(ours.site.gateway, settings=settings)
    with pytest.raises(InvalidRequest, match="finalized"):
        await join(ours.site.gateway, is_planned=False)
    await upgrade(ours, theirs)

    await join(ours.site.gateway, is_planned=False)
    await ours.site.sync_fully(theirs.site)
    await theirs.site.sync_fully(ours.site)

    for region in (ours, theirs):
        assert not region.reads(stranger)
        assert [region.reads(own, key) for key in ("key", "a", "b")] == [True, False, False]
        assert region.vacant() == []


async def test_a_region_binds_nothing_while_a_peer_runs_the_previous_release(regions):
    eu, us = regions
    await eu.grant(eu.arn("ann"), eu.arn("bea"))
    await upgrade(eu)
    await eu.meet(us)
    assert not may_bind_grants(eu.site.gateway.settings, eu.site.index)

    later, old = await eu.add_later_user("ann"), await us.add_user("bea")
    await settle(eu.site, us.site)

    assert [[each.reads(later), each.reads(old)] for each in regions] == [[False, True]] * 2
    await upgrade(eu, us)
    assert may_bind_grants(eu.site.gateway.settings, eu.site.index)


@pytest.mark.parametrize("is_recreated", [False, True])
@pytest.mark.parametrize("binding_count", [1, 2])
async def test_regions_converge_on_the_bound_policy(regions, binding_count, is_recreated):
    eu, us = regions
    if is_recreated:
        await eu.site.commit(commands.DeleteBucket, eu.bucket().bucket_id, "bucket")
        await eu.create()
    ann = await eu.add_user("ann")
    document = await eu.grant(eu.arn("ann"))
    hlc = bucket_state(eu.site.index, "bucket").changed[POLICY]
    await settle(eu.site, us.site)
    await upgrade(eu, us)

    for region in regions[:binding_count]:
        await region.bind()
    await us.site.sync_fully(eu.site)
    await settle(eu.site, us.site)

    assert eu.stored() == us.stored() != document
    for region in regions:
        state = bucket_state(region.site.index, "bucket")
        assert state.incarnations == bucket_state(eu.site.index, "bucket").incarnations
        assert (state.changed[POLICY], await region.bind()) == (hlc, 0)
        assert region.reads(ann)
        assert not setting_conflicts(region.site.index)


async def test_binding_undoes_no_revocation_of_another_region(regions):
    eu, us = regions
    await eu.add_user("ann")
    await eu.grant(eu.arn("ann"))
    await settle(eu.site, us.site)
    await upgrade(eu, us)

    await us.configure(POLICY, None)
    await eu.bind()
    await settle(eu.site, us.site)

    assert [eu.stored(), us.stored()] == [None, None]
