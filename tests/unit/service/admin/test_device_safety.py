"""What a device stands for in a safety check, and what a node's status says about its blobs."""

import msgspec
import pytest

from rucket.cluster.erasure import Profile
from rucket.cluster.tolerance import Margin
from rucket.model.errors import InvalidArgument
from rucket.model.identifiers.slot_ids import StripeLayout
from rucket.model.names import ID_SIZE_BYTES
from rucket.ports.cluster import BlobRedundancy, RepairGaps
from rucket.ports.devices import DeviceView, DiskView
from rucket.ports.monitoring import NodeStatus
from rucket.service.admin.capacity import read_cluster_map
from rucket.service.admin.device_safety import resolve_targets
from rucket.service.admin.failure_tolerance import tolerance_bounds
from rucket.service.admin.node_safety import Check, is_at_risk, without_disks
from rucket.state.commands import ChangeClusterNode
from tests.unit.cluster_fakes import MEMBERS, FakeCluster, gateway_of

STATES = ("ok", "ok", "ok", "ok", "lost", "hangs")
STATUS = NodeStatus(
    age_ms=0,
    devices=tuple(DeviceView(n, f"/data{n}", state) for n, state in enumerate(STATES)),
    disks=(DiskView((0,), has_metadata=True), DiskView((1, 2)), DiskView((3,))),
    gaps=RepairGaps(0, lost_devices=(4,)),
)


def test_a_device_takes_the_other_devices_on_its_disk_with_it():
    outage = resolve_targets(["a:/data1/", "a:3", "b"], {"a": STATUS})

    assert outage[:3] == ({"b"}, {"a": 2}, ["a:1", "a:2", "a:3"])
    assert outage.notes == ["The check includes /data2 on a, which is on the same disk."]


@pytest.mark.parametrize(
    ("target", "status", "cause"),
    [
        ("a:0", STATUS, "shares a disk with the data directory"),
        ("a:5", STATUS, "does not know which disk"),
        ("a:1", None, "has not reported"),
        ("a:1", msgspec.structs.replace(STATUS, age_ms=10**6), "has not reported"),
        ("a:1", msgspec.structs.replace(STATUS, disks=()), "does not know which disk"),
        ("a:1", msgspec.structs.replace(STATUS, devices=STATUS.devices[1:3]), "no working device"),
    ],
)
def test_a_device_stands_for_its_node_unless_the_node_is_known_to_survive(target, status, cause):
    outage = resolve_targets([target], {"a": status})

    assert (outage.nodes, outage.disk_counts) == ({"a"}, {})
    assert cause in outage.notes[0]


def test_the_mount_point_of_a_disk_names_the_device_on_it():
    devices = (DeviceView(0, "/data1/blobs_1_1", "ok"), DeviceView(3, "/data4/blobs_4_1", "ok"))
    status = msgspec.structs.replace(STATUS, devices=devices)

    assert resolve_targets(["a:/data4"], {"a": status}).devices == ["a:3"]


def test_a_lost_device_holds_nothing_only_if_repair_confirms_the_loss():
    assert resolve_targets(["a:4"], {"a": STATUS}).disk_counts == {"a": 0}
    counting = msgspec.structs.replace(STATUS, gaps=None)
    assert resolve_targets(["a:4"], {"a": counting}).disk_counts == {"a": 1}


@pytest.mark.parametrize("name", ["", "9", "/data", "data1"])
def test_an_unknown_device_is_refused_with_the_list_of_devices(name):
    with pytest.raises(InvalidArgument, match=r"0 \(/data0\), 1 \(/data1\)"):
        resolve_targets([f"a:{name}"], {"a": STATUS})


def test_each_disk_costs_a_blob_one_of_the_files_on_its_node():
    coded = BlobRedundancy(b"", 8, 12, 12, 12, holders=tuple("abc" * 4))
    replicated = BlobRedundancy(b"", 1, 3, 3, 3, holders=tuple("abc"))

    assert not is_at_risk(without_disks(coded, {"a": 2, "b": 2}), Check.STOP)
    assert is_at_risk(without_disks(coded, {"a": 2, "b": 2}), Check.DESTROY)
    assert is_at_risk(without_disks(coded, {"a": 3, "b": 2}), Check.STOP)
    assert not is_at_risk(without_disks(replicated, {"a": 3}), Check.DESTROY)
    assert is_at_risk(without_disks(replicated, {"a": 1, "b": 1, "c": 1}), Check.STOP)


async def test_only_a_current_count_raises_the_tolerance_and_only_failures_raise_the_alert():
    cluster = FakeCluster()
    gateway = gateway_of(cluster)
    for number, name in enumerate(MEMBERS, 1):
        commit_id = gateway.random.token_bytes(ID_SIZE_BYTES)
        await gateway.commits.commit(ChangeClusterNode(commit_id, name, f"10.0.0.{number}:9002"))
    gaps = RepairGaps(gateway.index.read(read_cluster_map).fingerprint)
    whole = NodeStatus(age_ms=0, devices=STATUS.devices[2:4], disks=STATUS.disks[1:], gaps=gaps)

    async def bounds(**changes):
        statuses = dict.fromkeys(MEMBERS, whole) | {
            "two": msgspec.structs.replace(whole, **changes)
        }
        return await tolerance_bounds(gateway, Profile(8, 4), await cluster.view(), statuses)

    assert (await bounds()).assured.disks == 2
    for changes in (
        {"gaps": None},
        {"age_ms": None},
        {"gaps": RepairGaps(gaps.placement + 1)},
        {"gaps": RepairGaps(gaps.placement, replica_count=1)},
        {"devices": STATUS.devices[3:5]},
    ):
        assured, after_repair = await bounds(**changes)
        assert (assured.disks, assured.unverified_nodes, after_repair.disks) == (1, ("two",), 2)
    stored = RepairGaps(gaps.placement, layouts=(StripeLayout(2, 2, 1),))
    assert (await bounds(gaps=stored)).assured.erasure_coded == Margin(1, 1)
