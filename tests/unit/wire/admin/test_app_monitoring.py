"""The overview, problems and history of three nodes that have real monitors and a fake clock."""

from __future__ import annotations

import json
import threading
from dataclasses import replace
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest
from prometheus_client.core import Metric

from rucket.daemon.telemetry.monitor import Monitor
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.monitoring_files import ClusterMonitoring, MonitoringFiles
from rucket.datadir.run_files import repair_work_file
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DeviceUnavailableError
from rucket.observe.metrics.repair_metrics import RepairMetrics
from rucket.ports.devices import DeviceView
from rucket.ports.monitoring import LATENCY_BOUNDS_S
from rucket.service.admin import node_queries
from rucket.wire.app import make_app
from tests.unit.cluster_fakes import MEMBERS, FakeCluster, gateway_of
from tests.unit.fakes import ALICE, BOB, ROOT
from tests.unit.in_process_client import Client

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from rucket.service.context import ServiceContext


class MonitoredNode:
    """A node's metrics and monitor, and the client through which its peers reach it."""

    def __init__(self, name: str, gateway: ServiceContext, directory: Path) -> None:
        self.name, self.gateway = name, gateway
        self.files = MonitoringFiles(DataDirectory(str(directory / name), OsDisk()), gateway.clock)
        self.monitoring: Callable[[str], bytes | None] = self.files.respond
        self.device = DeviceView(0, "/data", "ok", 60, 40)
        self.values: dict[tuple[str, tuple[tuple[str, str], ...]], float] = {}
        for role in ("gateway", "node", "maintenance"):
            self.add("rucket_process_up", 1, role=role)
        self.restart()

    def restart(self) -> None:
        self.monitor = Monitor(self.name, self.gateway, self.files, [self], 86400, lambda: True)

    def add(self, name: str, value: float, **labels: str) -> None:
        key = name, tuple(labels.items())
        self.values[key] = self.values.get(key, 0) + value

    def serve(self, count: int, seconds: float, status="200", operation="GetObject") -> None:
        self.add("rucket_requests_total", count, operation=operation, status=status)
        for bound in (*LATENCY_BOUNDS_S, float("inf")):
            name = "rucket_request_duration_seconds_bucket"
            self.add(name, count * (seconds <= bound), operation=operation, le=str(bound))

    def collect(self) -> list[Metric]:
        family = Metric("all", "", "gauge")
        for (name, labels), value in self.values.items():
            family.add_sample(name, dict(labels), value)
        return [family]


class Region:
    def __init__(self, directory: Path) -> None:
        self.cluster = FakeCluster()
        gateway = gateway_of(self.cluster)
        self.clock: Any = gateway.clock
        self.clock.now_ms += 10_000 - self.clock.now_ms % 10_000
        self.nodes = [MonitoredNode(name, gateway, directory) for name in MEMBERS]
        self.one, self.two, self.three = self.nodes
        members: Any = SimpleNamespace(
            peers=self.nodes[1:],
            peers_named=lambda names: [n for n in self.nodes if n.name in names],
        )
        monitoring = ClusterMonitoring("one", self.one.files, members)
        jobs: Any = SimpleNamespace(status=dict)
        self.application = make_app(replace(gateway, monitoring=monitoring, jobs=jobs))

    def advance(self, seconds: int = 10, *only: MonitoredNode) -> None:
        for _ in range(seconds // 10):
            self.clock.now_ms += 10_000
            for node in only or self.nodes:
                node.monitor.sample([node.device])

    async def request(self, method: str, path: str, body: bytes = b"", user: Any = ROOT) -> Any:
        client = Client(self.application, user)
        client.now_ms = self.clock.now_ms
        return await client.request(method, path, body)

    async def get(self, path: str, user: Any = ROOT) -> Any:
        response = await self.request("GET", f"/_admin/v1/{path}", user=user)
        assert response.status == 200, response.body
        return json.loads(response.body)

    async def states(self) -> list[str]:
        overview = await self.get("overview")
        states = {node["name"]: node["state"] for node in overview["nodes"]}
        return [overview["state"], *(states[name] for name in MEMBERS)]

    async def problems(self) -> list[str]:
        problems = (await self.get("problems"))["problems"]
        return [each["summary"] for each in problems if each["is_confirmed"]]

    async def series(self, name: str, query: str = "") -> list[float]:
        self.clock.now_ms += 5000
        history = await self.get(f"history?range=1h{query}")
        self.clock.now_ms -= 5000
        assert len(history["times"]) == len(history["series"][name]) == 360
        return [value for value in history["series"][name] if value is not None]


def _down(_query: str) -> bytes:
    raise DeviceUnavailableError("no response")


async def test_nodes_are_healthy_only_once_they_have_reported(tmp_path) -> None:
    region = Region(tmp_path)
    assert await region.states() == ["unknown"] * 4
    region.advance()
    assert await region.states() == ["healthy"] * 4
    assert await region.get("problems") == {
        "state": "healthy",
        "problems": [],
        "notices": [],
        "unchecked_nodes": [],
    }


@pytest.mark.parametrize("respond", [_down, lambda _query: b"not JSON"])
async def test_a_node_without_a_usable_response_is_unreachable(tmp_path, respond) -> None:
    region = Region(tmp_path)
    region.one.add("rucket_cluster_node_in_reach", 0, node="two")
    region.advance(70)
    region.two.monitoring = respond

    assert await region.states() == ["degraded", "healthy", "unreachable", "healthy"]
    assert await region.problems() == ["Node two is down"]
    assert (await region.get("problems"))["unchecked_nodes"] == ["two"]
    assert (await region.get("history"))["missing_nodes"] == ["two"]


async def test_a_region_is_degraded_until_its_rebuild_has_finished(tmp_path) -> None:
    region = Region(tmp_path)
    region.advance()
    repair = RepairMetrics(repair_work_file(DataDirectory(str(tmp_path / "two"), OsDisk())).write)
    assert await region.states() == ["unknown", "healthy", "unknown", "healthy"]

    repair.is_missing(5, 500, counted_placement=1)
    assert await region.states() == ["degraded", "healthy", "degraded", "healthy"]
    assert (await region.get("problems"))["state"] == "degraded"

    repair.is_missing(0, 0)
    assert await region.states() == ["healthy"] * 4

    region.one.add("rucket_repair_missing_blobs", 5)  # This includes the blobs of other nodes.
    region.advance()
    assert await region.states() == ["degraded", "healthy", "healthy", "healthy"]


async def test_the_stored_bytes_include_noncurrent_versions(tmp_path) -> None:
    region = Region(tmp_path)
    region.one.add("rucket_storage_bytes_total", 3)
    region.one.add("rucket_storage_noncurrent_bytes", 40)
    region.advance()

    assert (await region.get("overview"))["stored_bytes"] == 43


async def test_a_frozen_node_does_not_hold_up_the_response(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(node_queries, "WAIT_S_MAX", 0.2)
    thawed = threading.Event()

    region = Region(tmp_path)
    region.advance()
    region.three.monitoring = lambda _query: thawed.wait() and None
    try:
        assert (await region.states())[3] == "unreachable"
    finally:
        thawed.set()


async def test_an_outdated_status_is_unknown(tmp_path) -> None:
    region = Region(tmp_path)
    region.advance()

    region.advance(70, region.one, region.two)
    assert await region.states() == ["critical", "healthy", "healthy", "unknown"]
    assert await region.problems() == ["Node three is not reporting its status"]


async def test_a_failed_device_shows_at_once_and_becomes_critical_with_its_alert(tmp_path) -> None:
    region = Region(tmp_path)
    region.two.device = replace(region.two.device, state="failed")
    region.advance()
    assert await region.states() == ["degraded", "healthy", "degraded", "healthy"]

    region.advance(30)
    region.two.restart()
    region.advance(30)
    assert await region.states() == ["critical", "healthy", "critical", "healthy"]
    assert await region.problems() == ["Device /data on node two is marked as failed"]


@pytest.mark.parametrize(
    ("metric", "labels"),
    [
        ("rucket_cluster_clock_deviation_seconds", {"node": "two"}),
        ("rucket_storage_sync_probe_start_timestamp_seconds", {"path": "/data"}),
        ("rucket_encryption_missing_master_keys", {}),
    ],
)
async def test_a_region_with_any_problem_is_not_healthy(tmp_path, metric, labels) -> None:
    region = Region(tmp_path)
    region.one.add(metric, 5, **labels)
    region.advance()

    response = await region.get("problems")

    assert (response["state"], len(response["problems"])) == ("degraded", 1)


async def test_a_paused_repair_is_a_problem_from_the_pause_until_the_resumption(tmp_path) -> None:
    region = Region(tmp_path)
    region.advance()

    await region.request("POST", "/_admin/v1/jobs/repair", b'{"paused": true}')
    assert await region.problems() == ["Job repair is paused"]

    region.one.add("rucket_job_paused", 1, job="repair")
    region.advance()
    await region.request("POST", "/_admin/v1/jobs/repair", b'{"paused": false}')
    assert await region.states() == ["healthy"] * 4


async def test_a_node_that_has_missed_two_samples_is_not_healthy(tmp_path) -> None:
    region = Region(tmp_path)
    region.advance()

    region.advance(30, region.one, region.two)

    assert await region.states() == ["degraded", "healthy", "healthy", "degraded"]


async def test_a_brief_slowness_is_only_a_notice(tmp_path) -> None:
    region = Region(tmp_path)
    region.one.add("rucket_cluster_node_slow", 1, node="two")
    region.advance()

    response = await region.get("problems")

    assert (response["state"], response["problems"]) == ("healthy", [])
    assert [each["summary"] for each in response["notices"]] == ["Node two is slow"]
    assert region.one.files.status.read().problems == ()  # Release 0.7.0 knows no notices.


async def test_a_lost_quorum_names_the_nodes_that_are_down(tmp_path) -> None:
    region = Region(tmp_path)
    region.advance()
    region.two.monitoring = region.three.monitoring = _down
    region.cluster.lost = "no majority"

    cause, *symptoms = (await region.get("problems"))["problems"]

    assert cause["summary"] == "The cluster has no leader, because the nodes three, two are down"
    assert {each["cause"] for each in symptoms} == {cause["summary"]}
    assert {"Node two is down", "Node three is down"} <= {each["summary"] for each in symptoms}


async def test_a_missing_leader_is_reported_once_and_only_if_no_node_has_one(tmp_path) -> None:
    region = Region(tmp_path)
    for node in region.nodes:
        node.add("rucket_cluster_has_leader", node is region.three)
    region.advance(70)
    assert await region.problems() == []

    region.three.add("rucket_cluster_has_leader", -1)
    region.advance(70)
    assert await region.problems() == ["The cluster has no leader"]


async def test_monitoring_works_without_a_quorum_and_still_needs_permission(tmp_path) -> None:
    region = Region(tmp_path)
    region.advance()
    region.cluster.lost = "no majority"

    assert (await region.states())[:2] == ["critical", "critical"]
    assert (await region.request("GET", "/_admin/v1/users")).status == 503
    for path in ("overview", "problems", "history"):
        await region.get(path)
        assert (await region.request("GET", f"/_admin/v1/{path}", user=ALICE)).status == 403


async def test_history_adds_up_the_client_requests_of_all_nodes(tmp_path) -> None:
    region = Region(tmp_path)
    region.one.serve(90, 0.004)
    region.one.serve(500, 0.001, operation="Health")
    region.two.serve(10, 0.7, status="503")
    region.advance()
    region.one.restart()
    region.one.serve(20, 0.004, status="404")
    region.advance(20)

    assert await region.series("requests_per_s") == [10, 2, 0]
    assert await region.series("requests_per_s", "&node=two") == [1, 0, 0]
    assert await region.series("server_errors_per_s") == [1, 0, 0]
    assert await region.series("client_errors_per_s") == [0, 2, 0]
    assert await region.series("latency_p90_s") == [0.005, 0.00475]
    assert await region.series("latency_p99_s") == [0.95, 0.00498]


async def test_capacity_does_not_dip_for_the_time_that_a_node_was_down(tmp_path) -> None:
    region = Region(tmp_path)
    region.advance()
    region.advance(10, region.one)

    assert await region.series("capacity_bytes") == [300, 300]


async def test_an_unwritable_history_does_not_hide_the_status(tmp_path: Path) -> None:
    region = Region(tmp_path)
    (tmp_path / "two").mkdir()
    (tmp_path / "two" / "state").touch()
    region.advance()

    assert await region.states() == ["healthy"] * 4


@pytest.mark.parametrize(("query", "status"), [("range=2h", 400), ("node=nine", 404)])
async def test_an_unknown_range_or_node_is_refused(tmp_path, query: str, status: int) -> None:
    region = Region(tmp_path)
    assert (await region.request("GET", f"/_admin/v1/history?{query}")).status == status


async def test_the_owner_sees_a_buckets_sizes_from_any_node_and_others_do_not(tmp_path) -> None:
    region = Region(tmp_path)
    path = "account/buckets/photos/history?range=1h"
    await region.request("PUT", "/photos", user=ALICE)
    await region.request("PUT", "/photos/a", b"12345", user=ALICE)
    region.advance(20, region.two)
    await region.request("PUT", "/photos/b", b"123", user=ALICE)

    series = (await region.get(path, ALICE))["series"]
    assert series["size_bytes"][-4:] == [0, 0, 5, 8]
    assert series["object_count"][-1] == 2
    for user in (BOB, None):
        assert (await region.request("GET", f"/_admin/v1/{path}", user=user)).status == 403


async def test_a_buckets_history_shows_no_more_than_its_listings(tmp_path) -> None:
    region = Region(tmp_path)
    path = "account/buckets/photos/history"
    everyone = {"Principal": "*", "Resource": "arn:aws:s3:::photos"}
    statements = [
        {"Effect": "Allow", "Action": "s3:ListBucket", **everyone},
        {"Effect": "Deny", "Action": "s3:ListBucketVersions", **everyone},
    ]
    await region.request("PUT", "/photos", user=ALICE)
    assert (await region.get(path, ALICE))["series"]["noncurrent_size_bytes"][-1] == 0
    document = json.dumps({"Statement": statements}).encode()
    await region.request("PUT", "/photos?policy", document, ALICE)

    assert set((await region.get(path, ALICE))["series"]["noncurrent_size_bytes"]) == {None}
    assert (await region.request("GET", "/photos", user=BOB)).status == 200
    assert (await region.request("GET", f"/_admin/v1/{path}", user=BOB)).status == 403
