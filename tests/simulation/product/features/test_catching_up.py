"""A region that is new or has old state serves nothing until it has caught up."""

from __future__ import annotations

import json
import math

import pytest

from rucket.service.geo.permissions.grant_order import lost_grant_holds
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.regions.serving import Reason
from tests.simulation.product.features import liveness, old_state, procedures, timed_faults
from tests.simulation.product.features.access import Revocation
from tests.simulation.product.features.final_state import until_converged
from tests.simulation.product.features.plan import PLAIN, Feature, Plan
from tests.simulation.product.features.run import run_seed
from tests.simulation.product.features.serving import cut_off, first_response

_CLUSTER = pytest.param((1, 3), marks=pytest.mark.slow, id="cluster")


def run(node_counts, course, *features):
    async def without_override(deployment, workload):
        deployment.patience_s = math.inf
        await course(deployment, workload)

    run_seed(0, Plan(node_counts, frozenset(features)), without_override)


async def stays_closed(deployment, region, duration_s=15.0):
    """Returns the region's report, after it has refused clients for a while."""
    assert not await deployment.holds_within(lambda: region.send("GET", "/"), duration_s)
    return (await region.admin("/_geo/status"))["serving"]


async def refill(deployment, region):
    procedures.destroy(deployment, region)
    return deployment.start_region(region.name, region.others, len(region.nodes))


@pytest.mark.parametrize("node_counts", [(1, 1), _CLUSTER])
def test_an_emptied_region_has_every_object_at_its_first_response(node_counts):
    async def course(deployment, workload):
        home, lost = deployment.regions.values()
        for number in range(5):
            await workload.put(home, f"/{PLAIN}/key-{number}", 20_000)
        await until_converged(deployment)
        deployment.ways.uplink_bytes_per_s[home.name] = 15_000
        empty = await refill(deployment, lost)
        await first_response(deployment, empty)
        assert empty.contents.versions == home.contents.versions

    run(node_counts, course)


@pytest.mark.parametrize("writer", ["ap", "eu"], ids=["changes of the peer", "own changes"])
@pytest.mark.parametrize("take", [old_state.take_snapshot, old_state.take_backup])
def test_a_region_with_old_state_serves_no_deleted_object_or_key(writer, take):
    async def course(deployment, workload):
        home, old = deployment.regions.values()
        through, user = deployment.regions[writer], workload.access.users[0]
        await workload.put(through, f"/{PLAIN}/erased", 100)
        await until_converged(deployment)
        await deployment.sleep(6.0)
        state = await take(deployment, old)
        await deployment.sleep(1.0)
        await workload.delete(through, f"/{PLAIN}/erased")
        await workload.put(through, f"/{PLAIN}/written", 100)
        await workload.access.change(through, user, allows=False)
        await until_converged(deployment)
        returned = await old_state.replace_region(deployment, old, state)
        response = await first_response(deployment, returned, credentials=user.credentials)
        assert response.status == 403
        assert returned.contents.versions == home.contents.versions

    run((1, 1), course, Feature.IAM)


def test_a_snapshot_that_was_cut_off_stops_serving_when_it_meets_a_peer(monkeypatch):
    # The evidence is a reused position, which must still be in the log.
    monkeypatch.setattr(
        "tests.simulation.product.features.servers._BACKLOG_BYTES_MAX", (1024**3,) * 3
    )

    async def course(deployment, workload):
        home, old = deployment.regions.values()
        state = await old_state.take_snapshot(deployment, old)
        await workload.put(old, f"/{PLAIN}/lost", 100)
        await until_converged(deployment)
        cut_off(deployment, old)
        returned = await old_state.replace_region(deployment, old, state)
        await first_response(deployment, returned)
        for number in range(40):  # The log grows beyond the position that the peer knows.
            await workload.put(returned, f"/{PLAIN}/alone-{number}", 100)
        deployment.ways.cut.clear()
        closure = await deployment.until(lambda: returned.closure, "the closure")
        assert closure.reason == Reason.ROLLED_BACK
        await first_response(deployment, returned)
        assert returned.contents.versions >= home.contents.versions

    run((1, 1), course)


def test_undecided_versions_are_not_served_until_an_operator_has_decided():
    async def course(deployment, workload):
        home, old = deployment.regions.values()
        await workload.put(home, f"/{PLAIN}/erased", 100)
        await until_converged(deployment)
        state = await old_state.take_snapshot(deployment, old)
        await workload.delete(home, f"/{PLAIN}/erased")
        await until_converged(deployment)
        assert await old_state.until_purged(deployment, old)
        returned = await old_state.replace_region(deployment, old, state)
        (wait,) = (await stays_closed(deployment, returned))["waits"]
        assert "rucket geo resolve" in wait
        await liveness.until_equal(deployment, returned)
        await first_response(deployment, returned)

    run((1, 1), course)


@pytest.mark.parametrize("node_counts", [(1, 1), _CLUSTER])
def test_a_power_cut_in_all_regions_closes_none(node_counts):
    async def course(deployment, workload):
        regions = list(deployment.regions.values())
        cuts = [timed_faults.power_off(deployment, each) for each in regions]
        await deployment.gather([*workload.clients(1.0), *cuts])
        assert not await deployment.holds_within(lambda: any(it.closure for it in regions), 10.0)

    run(node_counts, course)


@pytest.mark.parametrize("take", [old_state.take_snapshot, old_state.take_backup])
def test_regions_that_all_have_old_state_serve_once_they_have_met(take):
    async def course(deployment, workload):
        states = {}
        for region in list(deployment.regions.values()):
            states[region] = await take(deployment, region)
            await workload.put(region, f"/{PLAIN}/after-{region.name}", 100)
            await until_converged(deployment)
        for region in states:
            procedures.destroy(deployment, region)
        for region, state in states.items():
            await old_state.replace_region(deployment, region, state)
        for region in deployment.regions.values():
            await deployment.until(lambda it=region: it.send("GET", "/"), "the opening", 30.0)

    run((1, 1), course)


def test_an_emptied_region_serves_without_a_silent_peer_only_if_another_peer_serves():
    async def course(deployment, workload):
        first, silent, lost = deployment.regions.values()
        await workload.put(silent, f"/{PLAIN}/key", 100)
        await until_converged(deployment)
        cut_off(deployment, silent)
        empty = await refill(deployment, lost)
        await first_response(deployment, empty)
        assert empty.contents.versions == first.contents.versions
        both = [await refill(deployment, each) for each in (first, empty)]
        (wait,) = (await stays_closed(deployment, both[0]))["waits"]
        assert f"region {silent.name} is unavailable" in wait
        deployment.ways.cut.clear()
        for region in both:
            await first_response(deployment, region)
            assert region.contents.versions == silent.contents.versions

    run((1, 1, 1), course)


def test_a_new_region_stays_closed_until_every_running_peer_lists_it():
    async def course(deployment, _workload):
        _, unaware, added = deployment.regions.values()
        others = unaware.others
        unaware.others = tuple(name for name in others if name != added.name)
        await unaware.reconfigure({})
        empty = await refill(deployment, added)
        (wait,) = (await stays_closed(deployment, empty))["waits"]
        assert f"region {unaware.name} refuses requests" in wait
        unaware.others = others
        await unaware.reconfigure({})
        await first_response(deployment, empty)

    run((1, 1, 1), course)


@pytest.mark.parametrize("is_first", [False, True], ids=["override", "first deployment"])
def test_only_an_override_outlasts_the_proof_of_a_lost_disk(is_first):
    async def course(deployment, _workload):
        _, lost = deployment.regions.values()
        cut_off(deployment, lost)
        empty = await refill(deployment, lost)
        assert (await stays_closed(deployment, empty, 5.0))["reason"] == Reason.NEW
        await empty.require("POST", "/_geo/serve", json.dumps({"first_deployment": is_first}))
        await first_response(deployment, empty)
        deployment.ways.cut.clear()
        assert bool(await deployment.holds_within(lambda: empty.closure, 10.0)) == is_first
        await first_response(deployment, empty)

    run((1, 1), course)


@pytest.mark.parametrize("is_mutual", [False, True])
def test_a_removed_region_catches_up_unless_it_has_removed_its_peer_too(is_mutual):
    async def course(deployment, workload):
        home, removed = regions = list(deployment.regions.values())
        await deployment.sleep(6.0)
        cut_off(deployment, removed)
        for region in regions[: 1 + is_mutual]:
            others, region.others = region.others, ()
            await region.reconfigure({})
            await deployment.sleep(3.0)
            region.others = others
            await region.reconfigure({})
        await deployment.until(lambda: workload.put(home, f"/{PLAIN}/key", 100), "a write")
        deployment.ways.cut.clear()
        closed = await deployment.holds_within(lambda: [it for it in regions if it.closure], 10.0)
        assert closed == (None if is_mutual else [removed])
        await first_response(deployment, removed)
        assert removed.contents.versions == home.contents.versions

    run((1, 1), course)


async def snapshot_with_erased_object(deployment, workload, home, old):
    """Returns a snapshot with an object whose tombstone all regions have purged."""
    await workload.put(home, f"/{PLAIN}/erased", 100)
    await until_converged(deployment)
    state = await old_state.take_snapshot(deployment, old)
    await workload.delete(home, f"/{PLAIN}/erased")
    await until_converged(deployment)
    assert await old_state.until_purged(deployment, old)
    return state


@pytest.mark.slow
def test_a_refilled_region_takes_no_deleted_version_from_a_returning_region():
    async def course(deployment, workload):
        home, old, lost = deployment.regions.values()
        state = await snapshot_with_erased_object(deployment, workload, home, old)
        cut_off(deployment, old)
        empty = await refill(deployment, lost)
        await first_response(deployment, empty)
        returned = await old_state.replace_region(deployment, old, state)
        deployment.ways.cut.clear()
        await deployment.until(lambda: returned.closure, "the closure")
        assert "rucket geo resolve" in (await stays_closed(deployment, returned))["waits"][0]
        assert (await first_response(deployment, empty, f"/{PLAIN}/erased")).status == 404

    run((1, 1, 1), course)


@pytest.mark.slow
def test_a_refilled_region_serves_no_deleted_version_from_an_unnoticed_snapshot():
    async def course(deployment, workload):
        home, old, lost = deployment.regions.values()
        state = await snapshot_with_erased_object(deployment, workload, home, old)
        deployment.ways.cut |= {(home.name, old.name), (old.name, home.name)}
        empty = await refill(deployment, lost)
        await old_state.replace_region(deployment, old, state)
        (wait,) = (await stays_closed(deployment, empty))["waits"]
        assert "rucket geo resolve" in wait
        deployment.ways.cut.clear()
        await liveness.until_equal(deployment, empty)
        await first_response(deployment, empty)

    run((1, 1, 1), course)


def test_a_restored_sender_notices_that_its_peer_has_fallen_back_to_its_earlier_log():
    async def course(deployment, workload):
        receiver, sender = deployment.regions.values()
        backup = await old_state.take_backup(deployment, sender)
        for _ in range(150):  # The earlier log has higher numbers than the restored log will reach.
            await workload.put(sender, f"/{PLAIN}/earlier", 100)
        await until_converged(deployment)
        await deployment.sleep(2.0)  # The checker reads the snapshot's position from its index.
        snapshot = await old_state.take_snapshot(deployment, receiver)
        sender = await old_state.replace_region(deployment, sender, backup)
        await first_response(deployment, sender)
        await workload.put(sender, f"/{PLAIN}/later", 100)
        await until_converged(deployment)
        states = sender.nodes[0].observer.counts
        sync_count = states["stream is filling"]

        await old_state.replace_region(deployment, receiver, snapshot)

        await deployment.until(lambda: states["stream is filling"] > sync_count, "a full sync", 15)

    run((1, 1), course)


def test_a_refill_during_which_a_peer_is_lost_allows_no_access_until_it_is_repeated():
    """Seed 565587317 met this known limit."""

    async def course(deployment, workload):
        home, emptied, lost = deployment.regions.values()
        access, user = workload.access, workload.access.users[0]
        for number in range(5):
            await workload.put(home, f"/{PLAIN}/key-{number}", 20_000)
        await until_converged(deployment)
        await workload.delete(lost, f"/{PLAIN}/key-0")
        await until_converged(deployment)

        deployment.ways.uplink_bytes_per_s |= {home.name: 15_000, lost.name: 15_000}
        empty = await refill(deployment, emptied)
        await deployment.sleep(3.0)
        assert pending_grants(empty.contents.snapshot)
        await procedures.lose_region(deployment, lost)
        await first_response(deployment, empty)
        assert not await deployment.holds_within(lambda: access.probe(empty, user), 15.0)
        assert await access.probe(home, user)

        again = await refill(deployment, empty)
        await first_response(deployment, again)
        assert await access.probe(again, user)

    run((1, 1, 1), course, Feature.IAM)


def test_a_grant_that_arrives_after_the_removal_of_its_awaited_region_is_reported_as_lost():
    """With seed 683792891, such a grant waited forever, and nothing said why."""

    async def course(deployment, workload):
        home, old, removed = deployment.regions.values()
        access = workload.access
        await workload.put(removed, f"/{PLAIN}/key", 100)
        await until_converged(deployment)
        await deployment.sleep(2.0)
        snapshot = await old_state.take_snapshot(deployment, old)
        await workload.delete(removed, f"/{PLAIN}/key")
        await access._create_user(home, Revocation.DELETE_KEY)
        await procedures.remove_region(deployment, removed)

        returned = await old_state.replace_region(deployment, old, snapshot)

        def holds():
            return lost_grant_holds(returned.contents.snapshot)

        await deployment.until(holds, "the hold changes-lost", 30)
        await liveness.until_equal(deployment, returned)
        await first_response(deployment, returned)
        assert await access.probe(returned, access.users[-1]) is False
        assert await access.probe(home, access.users[-1])

    run((1, 1, 1), course, Feature.IAM)
