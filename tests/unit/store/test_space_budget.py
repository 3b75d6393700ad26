"""All work asks one budget, which follows the size of the disk."""

from types import SimpleNamespace

import pytest

from rucket.cluster.refetch_space import RefetchSpace
from rucket.model.jobs.holds import HeldError
from rucket.store.log_cursors import BacklogLimit
from rucket.store.space_budget import Purpose, SpaceBudget
from tests.support.syntax_trees import modules_mentioning
from tests.unit.fakes import FakeClock

MIB, GIB = 1024**2, 1024**3
EMPTY = SpaceBudget(GIB, GIB)


@pytest.mark.parametrize("capacity_bytes", [32 * MIB, GIB, 20_000 * GIB])
def test_background_work_stops_before_clients_and_clients_before_checkpoints(capacity_bytes):
    budget = SpaceBudget(capacity_bytes, capacity_bytes)
    order = Purpose.BACKGROUND, Purpose.REPAIR, Purpose.DATA, Purpose.METADATA, Purpose.FREEING
    limits = [budget.available_bytes(each) for each in order]
    assert limits == sorted(set(limits))
    assert limits[2] - limits[0] >= capacity_bytes // 7


def test_only_recovery_and_work_that_frees_space_may_use_the_space_of_the_next_checkpoint():
    budget = SpaceBudget(300 * MIB, GIB, held_bytes=290 * MIB)
    assert [each for each in Purpose if budget.allows(each)] == [Purpose.RECOVERY, Purpose.FREEING]


@pytest.mark.parametrize(
    ("budget", "expected_bytes"),
    [
        (SpaceBudget(900 * GIB, 1000 * GIB), 4 * GIB),
        (SpaceBudget(GIB, 1000 * GIB), 4 * GIB),
        (SpaceBudget(800 * MIB, GIB), 256 * MIB),
        (SpaceBudget(100 * MIB, GIB), 32 * MIB),
    ],
)
def test_the_backlog_for_an_absent_peer_follows_the_disk(budget, expected_bytes):
    log = SimpleNamespace(size_bytes=lambda: 100 * MIB, oldest_record_within=lambda size: size)
    assert BacklogLimit(log, lambda: budget).oldest_record_within(4 * GIB) == expected_bytes


def refetch_space(*free_mib, data_directory=EMPTY):
    devices = {
        number: SpaceBudget(free * MIB, GIB, identify=lambda: "blobs")
        for number, free in enumerate(free_mib)
    }
    return RefetchSpace(lambda _: devices, lambda: data_directory, None, FakeClock())


def test_refetching_uses_only_the_devices_that_have_space():
    assert refetch_space(500, 600).reserve("STANDARD", 20 * MIB, 0) is None
    assert refetch_space(200, 600).reserve("STANDARD", 20 * MIB, 0) == 1
    with pytest.raises(HeldError, match="kept for clients"):
        refetch_space(200, 600).reserve("STANDARD", 20 * MIB, 400 * MIB)


def test_refetching_leaves_the_space_of_the_next_checkpoint():
    space = refetch_space(600, data_directory=SpaceBudget(600 * MIB, GIB, held_bytes=550 * MIB))
    with pytest.raises(HeldError):
        space.reserve("STANDARD", MIB, 0)


def test_a_fuller_disk_refetches_only_a_small_loss():
    space = refetch_space(200)
    assert space.reserve("STANDARD", 8 * MIB, 0) == 0
    with pytest.raises(HeldError):
        space.reserve("STANDARD", 8 * MIB, 0)


def test_a_refetched_object_must_fit_beside_the_next_checkpoint_on_a_shared_disk():
    shared = SpaceBudget(600 * MIB, GIB, held_bytes=300 * MIB)
    with pytest.raises(HeldError):
        refetch_space(600, data_directory=shared).reserve("STANDARD", 300 * MIB, 0)
    separate = SpaceBudget(600 * MIB, GIB, held_bytes=300 * MIB, identify=lambda: "data")
    assert refetch_space(600, data_directory=separate).reserve("STANDARD", 300 * MIB, 0) is None


@pytest.mark.parametrize(
    ("file_systems", "held_bytes"),
    [(["a", "b"], 0), (["a", "data"], MIB), ([None], MIB), ([], MIB)],
)
def test_a_node_holds_checkpoint_space_if_any_device_may_share_it(file_systems, held_bytes):
    devices = [SpaceBudget(GIB, GIB, identify=lambda key=key: key) for key in file_systems]
    data_directory = SpaceBudget(GIB, GIB, MIB, lambda: "data")
    assert SpaceBudget.of_usage(0, 2 * GIB).beside(data_directory, devices).held_bytes == held_bytes


def test_only_the_budget_and_the_device_report_read_the_free_space():
    readers = {name for name, _ in modules_mentioning(r"\.free_bytes\(")}
    assert readers == {"store/space_budget.py", "devices/node_devices.py"}
