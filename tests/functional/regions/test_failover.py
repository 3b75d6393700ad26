"""The load balancer leaves a real region whose clients fail, in each mode and for each cause."""

import os
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients.front_control import read_routing
from rucket_platform.clients.health import Health, probe, probe_region
from rucket_platform.faults.loop_disks import can_use_loop_disk, loop_disk
from tests.contract.modes import (
    BUCKET,
    FAILURES,
    LARGE,
    MODES,
    WAIT_S,
    Deployment,
    Machine,
    Replicas,
    body_of,
)
from tests.support.clients import SINGLE_ATTEMPT, boto_client
from tests.support.polling import wait_until
from tests.support.postgres import DatabaseCluster, Postgres
from tests.support.regions import SECRET, rucket_output
from tests.support.removable_disks import Disk, can_mount
from tests.support.server import LOOPBACK, RucketProcess, free_ports, start_together

_HANG_S = 3.0


class _OneDisk(Deployment):
    def _create_servers(self):
        server = RucketProcess(self.directory)
        self.disks = [Disk(self.directory / "disk", self.stack, self.size_mib)]
        server.config["storage"]["devices"] = [{"path": str(self.disks[0].path)}]
        server.timers |= {
            "rucket.runtime.asyncio_tasks.AsyncioTasks.__init__.device_timeout_s": _HANG_S,
            "rucket.devices.node_devices.DEVICE_TIMEOUT_S": _HANG_S,
        }
        return [server]


class _Pair:
    """A preferred region in some mode, a single server as the backup, and the load balancer."""

    def __init__(self, near, stack):
        self.near, self._state = near, near.directory / "front"
        *ports, far_port, front_port = free_ports(len(near.servers) + 2)
        entries = [f"{near.entry.region}={LOOPBACK}:{port}" for port in ports]
        geo = {"regions": [*entries, f"far={LOOPBACK}:{far_port}"], "secret": SECRET}
        for server, port in zip(near.servers, ports, strict=True):
            server.config["geo"] = {**geo, "bind": f"{LOOPBACK}:{port}"}
        config = {"server": {"region": "far", "workers": 1}, "geo": geo}
        self.far = RucketProcess(near.directory / "far", config)
        start_together([*near.servers, self.far], stack, WAIT_S)
        near.retry(lambda: near.client().create_bucket(Bucket=BUCKET))
        near.await_status(lambda status: status["state"] == "healthy")
        near.write(6)
        self.await_replication()

        nodes = ",".join(server.endpoint for server in near.servers)
        command = [sys.executable, "-m", "rucket_platform.front", "--state-dir", self._state]
        command += ["--bind", f"{LOOPBACK}:{front_port}", "--return-after-s", "1"]
        command += ["--region", f"near={nodes}", "--region", f"far={self.far.endpoint}"]
        process = stack.enter_context(subprocess.Popen([*command, "--check-interval-s", "0.3"]))
        stack.callback(process.kill)
        url = f"http://{LOOPBACK}:{front_port}"
        self.client = boto_client(near.entry, "s3", endpoint_url=url, config=SINGLE_ATTEMPT)
        wait_until(lambda: probe(url, timeout_s=5) is Health.READY, "the load balancer")
        self.await_region("near")

    def _reads_all(self, client):
        with suppress(*FAILURES):
            return all(
                client.get_object(Bucket=BUCKET, Key=key)["Body"].read() == body_of(key, size)
                for key, size in self.near.sizes.items()
            )
        return False

    def await_replication(self):
        far_client = boto_client(self.near.entry, "s3", endpoint_url=self.far.endpoint)
        wait_until(lambda: self._reads_all(far_client), "the replication")

    @property
    def routing(self):
        return read_routing(self._state)

    def await_region(self, name):
        """Waits until the clients use a region, and can read all objects there."""
        wait_until(lambda: self.routing.active == name, lambda: str(self.routing), WAIT_S)
        wait_until(lambda: self._reads_all(self.client), f"the reads in region {name}")

    def assert_only_administrable(self):
        wait_until(lambda: self.near.probe("ready") == 503, "the region is not ready")
        wait_until(lambda: self.near.probe("ready?scope=node") == 200, "the node is ready")

    def refetching(self, action):
        rucket_output("admin", "job", action, "region-refetch", "-e", self.near.entry.endpoint)


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def test_a_replacement_calls_only_the_objects_lost_that_no_region_has(tmp_path, stack):
    near = _OneDisk(tmp_path, stack)
    # Even a successful sample must not vouch for the object that was never sent.
    near.entry.timers["rucket.service.admin.device_suppliers.SPOT_CHECKS_PER_PAGE"] = 1
    pair = _Pair(near, stack)
    near.require("admin", "job", "pause", "region-replication")
    wait_until(lambda: 'paused{job="region-replication"} 1.0' in near.entry.metrics())
    near.put(near.client(), "unsent", LARGE)
    near.disks[0].replaced()

    def marks():
        lines = near.run("admin", "device", "replace", near.disks[0].path).stdout.splitlines()
        return {line.split()[1]: line.split()[0] for line in lines[:-2]}, lines[-2:-1]

    replicated = [f"{BUCKET}/key-{number}" for number in (1, 2, 4, 5)]  # The others are inline.
    assert wait_until(lambda: (found := marks())[0] and found) == (
        {f"{BUCKET}/unsent": "LOST", **dict.fromkeys(replicated, "FETCH")},
        ["without the old disk, other regions will supply 4 objects, and 1 objects are lost"],
    )
    result = near.query("admin", "device", "forget", near.disks[0].path)
    assert [each["key"] for each in result["lost"]] == ["unsent"]
    assert [each["supplier"] for each in result["supplied"]] == ["far"] * 4

    pair.far.kill()
    assert set(marks()[0].values()) == {"UNKNOWN"}


def test_a_lone_server_is_not_ready_while_its_only_disk_is_unmounted(tmp_path, stack):
    server = _OneDisk(tmp_path, stack)
    server.start()

    server.disks[0].pull()
    wait_until(lambda: server.probe("ready") == 503)
    assert [server.probe(it) for it in ("cluster/read", "ready?scope=node")] == [503, 200]

    server.disks[0].plug()
    wait_until(lambda: server.probe("ready") == 200)


def test_clients_leave_a_lost_disk_and_return_once_its_objects_are_back(tmp_path, stack):
    pair = _Pair(_OneDisk(tmp_path, stack), stack)
    near = pair.near
    pair.refetching("pause")

    near.disks[0].pull()
    pair.await_region("far")
    pair.assert_only_administrable()

    near.require("admin", "device", "replace", near.disks[0].replaced().path, "--yes")
    near.await_status(lambda status: status["nodes"][0]["devices"][0]["state"] == "ok")
    wait_until(lambda: pair.client.put_object(Bucket=BUCKET, Key="new", Body=b""))
    wait_until(lambda: near.client().head_object(Bucket=BUCKET, Key="new"), retry_on=FAILURES)
    assert near.unreadable()
    assert [near.probe(it) for it in ("ready", "caught-up")] == [503, 503]

    pair.refetching("resume")
    wait_until(lambda: pair.routing.active == "near", lambda: str(pair.routing), WAIT_S)
    assert not near.unreadable()


@pytest.mark.slow
def test_clients_leave_a_server_whose_only_disk_hangs(tmp_path, stack):
    pair = _Pair(_OneDisk(tmp_path, stack), stack)
    for file in list(pair.near.disks[0].path.glob("files/??/*")):
        file.unlink()
        os.mkfifo(file)  # Nobody can open a FIFO that has no writer.

    assert pair.near.unreadable()

    pair.await_region("far")
    pair.assert_only_administrable()


@pytest.mark.slow
def test_clients_leave_a_server_that_has_lost_one_of_its_disks(tmp_path, stack):
    pair = _Pair(MODES["single"](tmp_path, stack), stack)
    pair.near.write(24)
    pair.refetching("pause")

    pair.near.disks[1].pull()
    assert pair.near.unreadable()
    pair.await_region("far")

    pair.refetching("resume")
    pair.await_region("near")


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["slots", "database"])
def test_clients_leave_a_cluster_only_when_it_has_lost_too_many_disks(tmp_path, stack, mode):
    pair = _Pair(MODES[mode](tmp_path, stack), stack)
    near = pair.near
    pair.refetching("pause")

    def has_fragments():
        near.write(3)
        return any(file.stat().st_size < LARGE for file in near.disks[0].path.rglob("files/??/*"))

    if mode == "slots":  # A new cluster may store replicas at first, which one node can serve.
        wait_until(has_fragments, "an erasure-coded object")
        pair.await_replication()

    near.disks[near.victim + 1].pull()
    near.await_trouble()
    near.verify()
    assert probe_region(near.entry.endpoint, timeout_s=30)[::2] == (Health.READY, frozenset())

    for server in near.servers[1 if mode == "slots" else 0 :]:
        first, second = (device["path"] for device in server.config["storage"]["devices"])
        Path(first).rename(f"{first}-unmounted")
        next(disk for disk in near.disks if str(disk.path) == second).pull()
    pair.await_region("far")
    pair.assert_only_administrable()


@pytest.mark.slow
def test_clients_leave_a_machine_that_has_lost_too_many_disks_but_has_a_quorum(tmp_path, stack):
    pair = _Pair(Machine(tmp_path, stack, count=8), stack)

    for disk in pair.near.disks[3:]:  # Three of the five nodes keep their metadata.
        disk.pull()

    pair.await_region("far")
    pair.assert_only_administrable()


@pytest.mark.slow
def test_a_region_with_a_read_only_database_stays_ready_and_its_clients_move(tmp_path, stack):
    postgres = stack.enter_context(Postgres())
    user = postgres.new_user()

    class Database(Replicas):
        def _create_cluster(self):
            return DatabaseCluster(self.directory, postgres.settings(user))

    pair = _Pair(Database(tmp_path, stack), stack)

    postgres.execute(f"ALTER USER {user} SET default_transaction_read_only = on")
    postgres.execute(
        f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{user}'"
    )

    _assert_left_while_read_only(pair)


@pytest.mark.slow
@pytest.mark.skipif(not can_use_loop_disk(), reason="mounting a disk in a file takes root and ext4")
def test_a_server_on_a_read_only_disk_stays_ready_and_its_clients_move(tmp_path, stack):
    disk = stack.enter_context(loop_disk(256 * 1024 * 1024))

    class Server(Deployment):
        def _create_servers(self):
            storage = {"data_dir": str(disk.directory / "data")}
            return [RucketProcess(self.directory, {"storage": storage})]

    pair = _Pair(Server(tmp_path, stack), stack)

    disk.fail()
    with pytest.raises(ClientError, match="ServiceUnavailable"):
        pair.client.put_object(Bucket=BUCKET, Key="new", Body=b"new")

    _assert_left_while_read_only(pair)


def _assert_left_while_read_only(pair):
    pair.await_region("far")
    pair.client.put_object(Bucket=BUCKET, Key="new", Body=b"new")
    expected = Health.READY, {"writes", "commits"}
    wait_until(lambda: probe_region(pair.near.entry.endpoint, timeout_s=30)[::2] == expected)
    pair.near.verify()


@pytest.mark.slow
@pytest.mark.skipif(not can_mount(), reason="only root mounts")
def test_a_full_region_stays_ready_and_its_clients_move_to_a_region_with_space(tmp_path, stack):
    pair = _Pair(MODES["single"](tmp_path, stack, size_mib=160), stack)
    near = pair.near

    with pytest.raises(ClientError, match="space"):
        for number in range(1000):
            near.put(near.client(), f"filler-{number}", LARGE)
    pair.await_region("far")

    pair.client.put_object(Bucket=BUCKET, Key="new", Body=bytes(LARGE))
    assert probe_region(near.entry.endpoint, timeout_s=30)[::2] == (Health.READY, {"writes"})
    assert near.probe("ready?scope=node") == 200
    for key in [key for key in near.sizes if key.startswith("filler")]:
        near.client().delete_object(Bucket=BUCKET, Key=key)
        del near.sizes[key]
    pair.await_region("near")
