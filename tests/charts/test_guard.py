"""The decisions of the guard and of the init container."""

import tomllib
from types import SimpleNamespace

import prepare_pod
import pytest
from admin_api import OK_TO_STOP, SAFE_TO_DESTROY, AccessError, AdminError, Verdict
from background_check import BackgroundCheck
from evictions import DOWN_S, IDLE_POLL_S, TOLERANCE_S, EvictionController
from kubernetes_api import KubernetesError
from prepare_pod import open_gate_outside_rollouts, pod_settings
from reporting import Warnings
from rollouts import STUCK_S, RolloutController

from rucket_platform.wait import wait_until
from tests.charts.fakes import FakeCluster, FakeKubernetes, ImmediateCheck

IN_SYNC = "in-sync"


class Guarded:
    """A healthy cluster whose pods the guard has verified."""

    def __init__(self, count: int = 3) -> None:
        self.api, self.cluster = FakeKubernetes(count), FakeCluster(count)
        warnings = Warnings(self.api)
        destroy, stop = (ImmediateCheck(self.cluster, c) for c in (SAFE_TO_DESTROY, OK_TO_STOP))
        self._controllers = (
            EvictionController(self.api, self.cluster, destroy, warnings),
            RolloutController(self.api, stop, warnings),
        )
        assert self.reconcile(-IDLE_POLL_S) == [IN_SYNC] * count

    def reconcile(self, now: float = 0) -> list[str | None]:
        for controller in self._controllers:
            controller.reconcile(self.api.workload(), now)
        return self.api.states()

    def held(self) -> list[str]:
        return [pod.name for pod in self.api.workload().pods if pod.is_held]


@pytest.mark.parametrize("backlog", [{"work": [9, 9, 0, 0]}, {"work": None}, {"is_counting": True}])
def test_a_pod_that_is_being_refilled_stays_unverified_and_ready(backlog) -> None:
    store = Guarded()
    healthy = store.cluster.members["store-2"]
    store.api.start(2)
    store.cluster.members["store-2"] = healthy | backlog

    assert store.reconcile() == [IN_SYNC, IN_SYNC, None]
    assert store.held() == []
    assert "still being backfilled: store-2" in store.api.events[-1]

    store.cluster.members["store-2"] = healthy
    assert store.reconcile() == [IN_SYNC] * 3


def test_an_empty_backlog_is_not_trusted_without_the_check() -> None:
    store = Guarded()
    store.api.start(2)
    store.cluster.is_safe = False

    assert store.reconcile() == [IN_SYNC, IN_SYNC, None]


def test_a_release_without_the_check_must_have_finished_its_scan() -> None:
    store = Guarded()
    store.api.start(2)
    store.cluster.is_safe = None
    node = store.cluster.members["store-2"] = {"role": "follower", "state": "member"}

    node["work"] = [0, 0, 0, 1]
    assert store.reconcile() == [IN_SYNC, IN_SYNC, None]
    node["work"] = [0, 0, 0, 0]
    assert store.reconcile() == [IN_SYNC] * 3


def test_only_a_lasting_backlog_or_error_revokes_a_label() -> None:
    store = Guarded()
    store.cluster.members["store-1"]["work"] = [1, 1, 0, 0]
    assert store.reconcile(0) == [IN_SYNC] * 3
    assert store.reconcile(TOLERANCE_S) == [IN_SYNC, None, IN_SYNC]

    store.cluster.error = AdminError("timed out")
    assert store.reconcile(100) == [IN_SYNC, None, IN_SYNC]
    assert store.reconcile(100 + TOLERANCE_S) == [None] * 3


def test_a_broken_pod_may_be_evicted_only_if_it_is_the_only_one() -> None:
    store = Guarded()
    store.api.start(2, is_serving=False)
    assert store.reconcile() == [IN_SYNC, IN_SYNC, None]
    assert store.reconcile(DOWN_S) == [IN_SYNC, IN_SYNC, "down"]

    store.api.start(1, is_serving=False)
    assert store.reconcile(DOWN_S) == [IN_SYNC, None, None]


def test_nodes_without_pods_block_all_evictions_until_they_are_removed() -> None:
    store = Guarded(5)
    store.api.replicas = 3
    del store.api.pods["store-3"], store.api.pods["store-4"]

    assert store.reconcile() == store.reconcile() == [None] * 3
    assert "--replicas=5" in store.api.events[-1]

    del store.cluster.members["store-3"], store.cluster.members["store-4"]
    store.reconcile()
    assert store.reconcile() == [IN_SYNC] * 3


def test_a_majority_of_voters_on_one_machine_is_reported() -> None:
    store = Guarded()
    store.api.pods["store-1"]["spec"]["nodeName"] = "machine-0"

    store.reconcile()

    assert [event.partition(":")[0] for event in store.api.events] == ["VotersShareMachine"]


def test_a_rolling_update_continues_when_the_next_pod_can_stop() -> None:
    store = Guarded()
    store.api.revision, store.cluster.is_safe = "b", False
    store.api.start(2, is_held=True)
    open_gate_outside_rollouts(store.api, "store", "store-2")

    store.reconcile()
    assert store.held() == ["store-2"]
    assert "not OK to stop store-1" in store.api.events[-1]

    store.cluster.is_safe = True
    store.reconcile()
    assert store.held() == []


def test_a_rolling_update_reaches_a_pod_that_stays_down() -> None:
    store = Guarded()
    store.api.start(1, is_serving=False)
    store.api.revision, store.cluster.is_safe = "b", False
    store.api.start(2, is_held=True)

    store.reconcile(0)
    assert store.held() == ["store-2"]
    store.reconcile(STUCK_S)
    assert store.held() == []


def test_without_access_a_rolling_update_needs_ready_pods_and_evictions_stay_blocked() -> None:
    store = Guarded()
    store.api.revision, store.cluster.error = "b", AccessError("untrusted")
    store.api.start(2, is_held=True)

    assert store.reconcile()[2] is None
    assert store.held() == []


@pytest.mark.parametrize(("revisions", "held"), [("aaa", []), ("abb", [1]), ("abc", [1])])
def test_pods_become_ready_without_the_guard(revisions, held) -> None:
    api = FakeKubernetes()
    for ordinal, api.revision in enumerate(revisions):
        api.start(ordinal, is_held=True)

    for name in api.pods:
        open_gate_outside_rollouts(api, "store", name)

    assert [pod.ordinal for pod in api.workload().pods if pod.is_held] == held


def test_a_pod_that_is_replaced_in_a_paused_update_releases_the_pod_above() -> None:
    api = FakeKubernetes()
    api.revision = "b"
    for ordinal in (2, 1):
        api.start(ordinal, is_held=True)
        open_gate_outside_rollouts(api, "store", f"store-{ordinal}")
    api.pods["store-0"]["status"]["conditions"][1]["status"] = "False"

    assert [pod.name for pod in api.workload().pods if pod.is_ready] == ["store-2"]


@pytest.fixture
def init_container(monkeypatch, tmp_path):
    """Runs the init container of the guarded pod `store-1`."""
    (tmp_path / "config").mkdir()
    (tmp_path / "etc" / "rucket").mkdir(parents=True)
    (tmp_path / "config" / "rucket.toml").touch()
    environment = {"POD_NAME": "store-1", "POD_IP": "10.0.0.7", "GUARDED": "true"}
    monkeypatch.setattr(prepare_pod, "os", SimpleNamespace(environ=environment))
    monkeypatch.setattr(prepare_pod, "Path", lambda path: tmp_path / path.lstrip("/"))
    monkeypatch.setattr(prepare_pod, "POLL_S", 0)

    def run(api: FakeKubernetes) -> None:
        monkeypatch.setattr(prepare_pod, "KubernetesApi", lambda _: api)
        prepare_pod.main()

    return run


def test_a_pod_loses_its_label_when_its_machine_reboots(init_container) -> None:
    api = Guarded().api

    init_container(api)

    assert api.states() == [IN_SYNC, None, IN_SYNC]


@pytest.mark.parametrize(("failure_count", "is_held"), [(2, False), (100, True)])
def test_a_pod_retries_its_gate_and_starts_in_any_case(
    failure_count, is_held, init_container
) -> None:
    api = FakeKubernetes()
    api.start(1, is_held=True)
    request, failures = api.request, [KubernetesError("timed out")] * failure_count

    def fail_at_first(*arguments):
        if failures:
            raise failures.pop()
        return request(*arguments)

    api.request = fail_at_first
    init_container(api)

    failures.clear()
    assert api.workload().pods[1].is_held == is_held


def test_a_broken_outdated_pod_is_replaced_if_kubernetes_does_not() -> None:
    store = Guarded()
    store.api.revision = "broken"
    store.api.start(2, is_serving=False)
    store.reconcile(0)
    assert len(store.reconcile(STUCK_S)) == 3

    store.api.revision = "a"
    assert len(store.reconcile(100)) == 3
    store.reconcile(100 + STUCK_S)
    assert list(store.api.pods) == ["store-0", "store-1"]


def test_pods_get_a_new_volume_one_at_a_time() -> None:
    store = Guarded()
    store.api.sizes["disk1"], store.api.revision = "1Ti", "b"

    store.reconcile()
    store.reconcile()
    assert list(store.api.pods) == ["store-1", "store-2"]

    store.api.start(0)
    store.cluster.is_safe = False
    assert len(store.reconcile()) == 3
    store.cluster.is_safe = True
    store.reconcile()
    assert sorted(store.api.pods) == ["store-0", "store-2"]


def test_a_verdict_is_discarded_if_a_pod_was_replaced_during_the_check() -> None:
    api, cluster = FakeKubernetes(), FakeCluster()
    verdicts = []
    before = api.workload()
    cluster.check = lambda pods, *_: Verdict(pods == before.pods)
    check = BackgroundCheck(cluster, OK_TO_STOP)
    assert check.poll(before, "store-1") is None
    api.start(0)

    def has_verdict() -> bool:
        verdicts.append(check.poll(api.workload(), "store-1"))
        return verdicts[-1] is not None

    wait_until(has_verdict, timeout_s=60, description="a verdict")
    assert not verdicts[-1].is_safe


@pytest.mark.parametrize(
    ("address", "binds"),
    [("10.0.0.7", ["0.0.0.0:9000", "0.0.0.0"]), ("fd00::7", ["[::]:9000", "::"])],
)
def test_a_pod_listens_on_the_family_of_its_address(address, binds, render) -> None:
    scraped = {"metrics": {"serviceMonitor": {"enabled": True}}}
    template = render(scraped)["ConfigMap", "store-rucket"]["data"]["rucket.toml"]

    settings = tomllib.loads(pod_settings(template, address, "host=a"))

    assert [settings[section]["bind"] for section in ("server", "metrics")] == binds
    assert settings["cluster"]["location"] == "host=a"


def test_a_pod_of_the_released_chart_starts_with_this_script(render, monkeypatch, tmp_path) -> None:
    (tmp_path / "config").mkdir()
    (tmp_path / "etc" / "rucket").mkdir(parents=True)
    template = render({})["ConfigMap", "store-rucket"]["data"]["rucket.toml"]
    (tmp_path / "config" / "rucket.toml").write_text(template)
    released = {"POD_NAME": "store-3", "POD_IP": "10.0.0.7", "NODE_NAME": "a"}
    released |= {
        "PODS_URL": "https://{}.pods:9000",
        "RUCKET_ACCESS_KEY": "a",
        "RUCKET_SECRET_KEY": "b",
    }
    joins = []
    monkeypatch.setattr(prepare_pod, "os", SimpleNamespace(environ=released))
    monkeypatch.setattr(prepare_pod, "Path", lambda path: tmp_path / path.lstrip("/"))
    monkeypatch.setattr(prepare_pod, "ACCOUNT", tmp_path)
    monkeypatch.setattr(prepare_pod, "join", lambda _, founders, *__: joins.extend(founders))

    prepare_pod.main()

    assert 'location = "host=a"' in (tmp_path / "etc" / "rucket" / "rucket.toml").read_text()
    assert (joins[2].scheme, joins[2].address) == ("https", "store-2.pods")
