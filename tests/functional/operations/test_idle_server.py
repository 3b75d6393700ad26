"""An idle server stops its background work, and activity starts that work again."""

from __future__ import annotations

import json
import re
import time
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.run_files import jobs_file
from rucket.disk.os_disk import OsDisk
from rucket.ports.jobs import JobName
from rucket.runtime.system import SystemClock
from tests.support.clients import client_of
from tests.support.cluster import QUICK_REBALANCING, Cluster, blob_files_of
from tests.support.forked_rucket import run_rucket
from tests.support.machine import machine_on
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT, RucketProcess

if TYPE_CHECKING:
    from collections.abc import Callable

_WINDOW_S = 1.5
"""An active server writes each of its status files and wakes about 200 times in this time."""

_SHORT_TIMERS = {
    "rucket.runtime.activity.IDLE_AFTER_S": 2.5,
    "rucket.daemon.monitors.clock_watch._SAVE_INTERVAL_S": 0.5,
    "rucket.daemon.telemetry.monitor.INTERVAL_S": 1.0,
    "rucket.daemon.telemetry.speed_probes.INTERVAL_S": 0.5,
    "rucket.datadir.monitoring_files.STATUS_INTERVAL_S": 1.0,
    "rucket.datadir.run_files._REFRESH_S_MAX": 30.0,
}


def _server(directory: Path, slow_poll_s: float) -> RucketProcess:
    server = RucketProcess(directory, {"server": {"workers": 1}})
    server.timers = _SHORT_TIMERS | {"rucket.runtime.activity.SERVER_POLL_S": slow_poll_s}
    return server


def _admin(server: RucketProcess, *arguments: str) -> Any:
    environment = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    command = "admin", *arguments, "-e", server.endpoint, "-f", "json"
    return json.loads(run_rucket(*command, environment=environment).stdout)


def _writes(server: RucketProcess, directory: Path | None = None) -> object:
    """Returns a value that changes with every write, including a write to an unnamed file."""
    times_ns = {}
    for path in (directory or server.data_dir).rglob("*"):
        with suppress(FileNotFoundError):
            times_ns[path] = path.stat().st_ctime_ns
    return times_ns, [each.io_counters().write_bytes for each in server.processes()]


def _wakeup_count(server: RucketProcess) -> int:
    count = 0
    for process in server.processes():
        for status in Path(f"/proc/{process.pid}/task").glob("*/status"):
            with suppress(OSError):
                count += int(status.read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0])
    return count


def _await_no_writes(server: RucketProcess, meanwhile: Callable[[], object]) -> None:
    def writes_nothing() -> bool:
        before = _writes(server)
        for _ in range(3):
            meanwhile()
            time.sleep(_WINDOW_S / 3)
        return _writes(server) == before

    wait_until(writes_nothing, "the server stops writing")


def _await_no_wakeups(server: RucketProcess) -> None:
    def is_asleep() -> bool:
        before = _wakeup_count(server)
        time.sleep(_WINDOW_S)
        return _wakeup_count(server) == before

    wait_until(is_asleep, "no thread of the server wakes up")


def test_slow_polls_scrapes_and_health_checks_write_nothing(tmp_path: Path) -> None:
    def probe() -> None:
        server.metrics()
        for route in ("live", "ready", "cluster"):
            urllib.request.urlopen(f"{server.endpoint}/minio/health/{route}").close()

    with _server(tmp_path, slow_poll_s=0.2) as server:
        s3 = client_of(server)
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="a", Body=bytes(100_000))

        _await_no_writes(server, probe)


def test_an_idle_server_sleeps_until_a_request_wakes_all_of_its_processes(tmp_path: Path) -> None:
    with _server(tmp_path, slow_poll_s=1e9) as server:
        s3 = client_of(server)
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="a", Body=bytes(2_000_000))
        s3.close()
        (blob,) = server.data_dir.glob("blobs/files/*/*")
        _await_no_wakeups(server)

        asleep_ms = SystemClock().wall_ms()
        assert _admin(server, "status")["object_count"] == 1
        status = json.loads((server.data_dir / "run/metrics/status.json").read_text())
        assert status["sampled_ms"] >= asleep_ms
        s3.delete_object(Bucket="photos", Key="a")

        # The requests keep the server active, because its idle time is so short here.
        wait_until(lambda: s3.list_buckets() and not blob.exists(), "the blob is removed")


def test_jobs_sleep_while_reads_arrive_and_a_write_wakes_them(tmp_path: Path) -> None:
    server = _server(tmp_path, slow_poll_s=1e9)
    server.timers |= {"rucket.runtime.activity.QUIET_POLL_S": 1e9}

    def last_step_ms() -> int:
        jobs = jobs_file(DataDirectory(str(server.data_dir), OsDisk())).read()
        return max(job.last_success_ms or 0 for job in jobs if job.name == JobName.ACCESS_LOGS)

    def is_asleep() -> bool:
        before_ms = last_step_ms()
        for _ in range(15):  # The job polls every second while it is awake.
            s3.get_object(Bucket="photos", Key="small")["Body"].read()
            s3.get_object(Bucket="photos", Key="large")["Body"].read()
            s3.list_objects_v2(Bucket="photos")
            time.sleep(0.2)
        return last_step_ms() == before_ms

    with server:
        s3 = client_of(server)
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="small", Body=b"x")
        s3.put_object(Bucket="photos", Key="large", Body=bytes(100_000))
        wait_until(is_asleep, "the job sleeps although reads arrive", retry_on=ValueError)

        asleep_ms = last_step_ms()
        s3.put_object(Bucket="photos", Key="new", Body=b"x")

        wait_until(lambda: s3.list_buckets() and last_step_ms() > asleep_ms, "the job runs again")


def _is_idle(directory: Path) -> bool:
    """Returns whether the gateways below a directory have stopped publishing their watermarks."""

    def watermarks() -> list[bytes]:
        return [file.read_bytes() for file in sorted(directory.glob("**/run/leases/*"))]

    before = watermarks()
    time.sleep(2 * _WINDOW_S)
    return bool(before) and watermarks() == before


@pytest.mark.slow
def test_an_idle_machine_leaves_its_disks_alone_and_stays_truthful(tmp_path: Path) -> None:
    disks = tmp_path / "disks"
    paths = [disks / f"data{number}" for number in range(4)]
    machine = machine_on(tmp_path, paths, storage={"assume_separate_disks": True})
    machine.timers = _SHORT_TIMERS | {
        "rucket.runtime.activity.IDLE_AFTER_S": 8.0,
        "rucket.runtime.activity.SERVER_POLL_S": 4.0,
        "rucket.daemon.telemetry.tolerance_watch.INTERVAL_S": 1.0,
        "rucket.service.admin.problems.STATUS_AGE_MS_MAX": 8000,
    }

    def accesses() -> object:
        supervisor = min(machine.processes(), key=lambda each: each.create_time())
        return _writes(machine, disks), supervisor.io_counters().read_bytes

    def sleeps_and_tolerates_a_failure() -> bool:
        before = accesses()
        for _ in range(12):
            time.sleep(1)
            if accesses() != before:
                return False
        is_tolerant = re.search(r'tolerated_disk_failures\{.*"all".* 1', machine.metrics())
        return bool(is_tolerant) and accesses() == before

    def is_idle() -> bool:
        return _is_idle(disks)

    with machine:
        s3 = client_of(machine)
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="a", Body=bytes(2_000_000))
        wait_until(sleeps_and_tolerates_a_failure, "the disks are left alone", timeout_s=300)

        assert _admin(machine, "status")["object_count"] == 1
        s3.put_object(Bucket="photos", Key="b", Body=bytes(2_000_000))

        wait_until(is_idle, "the machine is idle again", timeout_s=180)
        gateway = next(each for each in machine.processes() if "gateway" in each.name())
        gateway.suspend()
        wait_until(lambda: not is_idle(), "a frozen gateway wakes the machine")
        gateway.resume()

        wait_until(is_idle, "the machine has recovered", timeout_s=180)
        paths[3].rename(tmp_path / "pulled")
        wait_until(
            lambda: not is_idle(), "a missing disk wakes the machine", retry_on=FileNotFoundError
        )


@pytest.mark.slow
def test_idle_regions_wake_each_other_for_a_write_and_for_an_outage(tmp_path: Path) -> None:
    regions = Regions(tmp_path)
    for server in regions.servers.values():
        server.timers = {
            "rucket.runtime.activity.IDLE_AFTER_S": 5.0,
            "rucket.runtime.activity.CLUSTER_POLL_S": 1e9,
        }

    with ExitStack() as stack:
        eu, us = regions.start(stack)
        eu.create_bucket(Bucket="photos")
        wait_until(lambda: us.list_buckets()["Buckets"], "the bucket is replicated")
        wait_until(lambda: _is_idle(tmp_path), "both regions are idle", timeout_s=180)

        eu.put_object(Bucket="photos", Key="a", Body=bytes(2_000_000))
        wait_until(lambda: blob_files_of(regions.servers[NAMES[1]], 100_000), "the object arrives")

        wait_until(lambda: _is_idle(tmp_path), "both regions are idle again", timeout_s=180)
        regions.servers[NAMES[1]].kill()
        wait_until(lambda: not _is_idle(tmp_path), "the other region notices the outage")


@pytest.mark.slow
def test_an_idle_cluster_wakes_for_a_commit_and_for_the_loss_of_its_leader(tmp_path: Path) -> None:
    timers = {
        "rucket.runtime.activity.IDLE_AFTER_S": 5.0,
        "rucket.runtime.activity.CLUSTER_POLL_S": 1e9,
    }
    cluster = Cluster(tmp_path, timers=QUICK_REBALANCING | timers)

    def watermarks() -> list[bytes]:
        directories = [each.data_dir / "run/leases" for each in cluster.servers.values()]
        return [file.read_bytes() for each in directories for file in each.iterdir()]

    def is_idle() -> bool:
        before = watermarks()
        time.sleep(2 * _WINDOW_S)
        return watermarks() == before

    def has_blobs() -> bool:
        return any(blob_files_of(each, 100_000) for each in cluster.servers.values())

    with ExitStack() as stack:
        cluster.start(stack)
        s3 = cluster.client("one")
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="a", Body=bytes(2_000_000))
        assert has_blobs()
        wait_until(is_idle, "all nodes are idle", timeout_s=180)

        s3.delete_object(Bucket="photos", Key="a")
        wait_until(
            lambda: s3.list_buckets() and not has_blobs(),
            "all replicas are removed",
            retry_on=FileNotFoundError,
        )

        leader = cluster.leader("one")
        wait_until(is_idle, "all nodes are idle again", timeout_s=180)
        cluster.servers.pop(leader).kill()
        before = watermarks()
        wait_until(lambda: not set(before) & set(watermarks()), "the other nodes wake up")
        cluster.client(next(iter(cluster.servers))).put_object(Bucket="photos", Key="b", Body=b"")
