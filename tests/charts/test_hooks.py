"""The steps that prepare an upgrade or a rollback."""

from dataclasses import replace
from itertools import count

import pytest
from change import Change, RefusedError
from check_restart import check_restart
from enlarge_volumes import enlarge_volumes
from remove_nodes import remove_nodes

from tests.charts.fakes import FakeCluster, FakeKubernetes


def _change(api: FakeKubernetes, cluster: FakeCluster, **wanted) -> Change:
    """A change to three replicas. Ten seconds pass whenever the clock is read."""
    pauses = iter(range(100))
    change = Change(
        *(api, cluster, "store", 3, "new", {"data": "1Ti"}, ""),
        is_guarded=True,
        allows_unready_pods=False,
        clock=count(step=10).__next__,
        sleep=lambda _: next(pauses),
    )
    return replace(change, **wanted)


def test_nodes_leave_one_at_a_time_with_a_repair_in_between() -> None:
    cluster, pauses = FakeCluster(5), []
    cluster.members["store-0"]["work"] = [7, 7, 0, 0]

    def repair_slowly(_: float) -> None:
        pauses.append(list(cluster.removals))
        cluster.members["store-0"]["work"][0] -= len(pauses) <= 7

    remove_nodes(_change(FakeKubernetes(5), cluster, sleep=repair_slowly))

    assert pauses[:7] == [["store-4"]] * 7
    assert cluster.removals == ["store-4", "store-3"]


@pytest.mark.parametrize("verdict", [False, None])
def test_an_unreachable_node_is_dropped_only_if_it_is_safe_to_destroy(verdict) -> None:
    api, cluster = FakeKubernetes(4), FakeCluster(4)
    cluster.members["store-3"]["role"], cluster.is_safe = "unreachable", verdict

    with pytest.raises(RefusedError, match="are unreachable: store-3"):
        remove_nodes(_change(api, cluster))
    assert cluster.removals == []

    cluster.is_safe = True
    remove_nodes(_change(api, cluster))
    assert cluster.removals == ["store-3?force=true"]


def test_a_cluster_does_not_become_a_single_server() -> None:
    with pytest.raises(RefusedError, match="single server"):
        remove_nodes(_change(FakeKubernetes(), FakeCluster(), replicas=1))


def test_the_first_restart_waits_unless_it_can_repair_the_pod() -> None:
    api, cluster = FakeKubernetes(), FakeCluster()
    cluster.is_safe = False

    check_restart(_change(api, cluster, pod_checksum="old"))
    check_restart(_change(api, cluster, allows_unready_pods=True))
    check_restart(_change(api, cluster, sleep=lambda _: setattr(cluster, "is_safe", True)))
    assert cluster.is_safe

    cluster.is_safe = False
    api.start(2, is_serving=False)
    check_restart(_change(api, cluster))


@pytest.mark.parametrize(
    ("size", "claimed", "exists"),
    [("1024Gi", "1Ti", True), ("1.5Ti", "1.5Ti", False), ("500G", "1Ti", False)],
)
def test_claims_grow_and_never_shrink(size, claimed, exists) -> None:
    api = FakeKubernetes()
    api.claims["data-store-other-0"] = "1Gi"

    enlarge_volumes(_change(api, FakeCluster(), claim_sizes={"data": size}))

    assert list(api.claims.values()) == [claimed] * 3 + ["1Gi"]
    assert (api.exists, len(api.pods)) == (exists, 3)


@pytest.mark.parametrize("was_restarted", [False, True])
def test_larger_volumes_wait_for_ok_to_stop_only_if_they_restart_the_pods(was_restarted) -> None:
    api, cluster = FakeKubernetes(), FakeCluster()
    cluster.is_safe = False
    if was_restarted:
        api.pod_annotations["kubectl.kubernetes.io/restartedAt"] = "2026-01-01T00:00:00Z"

    def recover(_: float) -> None:
        assert api.exists
        cluster.is_safe = True

    enlarge_volumes(
        _change(api, cluster, pod_checksum="old", claim_sizes={"data": "2Ti"}, sleep=recover)
    )

    assert cluster.is_safe == was_restarted


def test_a_volume_is_removed_only_after_its_drain() -> None:
    api, cluster = FakeKubernetes(volumes=("data", "disk1")), FakeCluster()
    cluster.devices = [{"path": "/devices/disk1/rucket", "state": "draining"}]

    with pytest.raises(RefusedError, match="disk1 of pod store-0 has not been drained"):
        enlarge_volumes(_change(api, cluster))
    assert api.exists

    cluster.devices[0]["state"] = "drained"
    enlarge_volumes(_change(api, cluster))
    assert not api.exists


def test_a_single_server_keeps_its_data_claim_and_restarts_for_a_new_volume() -> None:
    api = FakeKubernetes(1)
    change = _change(api, FakeCluster(), replicas=1, claim_sizes={"disk1": "1Ti"})

    with pytest.raises(RefusedError, match="existingClaim=data-store-0"):
        enlarge_volumes(replace(change, existing_claim="empty"))

    enlarge_volumes(replace(change, existing_claim="data-store-0"))
    assert api.pods == {}
