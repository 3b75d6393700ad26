"""One machine with parity, whose disks die, hang, return and are replaced."""

from __future__ import annotations

import itertools
import json
import os
import random
import re
import signal
import socket
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPConnection
from typing import TYPE_CHECKING

import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.clients import boto_client, client_of
from tests.support.forked_rucket import run_rucket
from tests.support.machine import admin_json, loop_disks, machine_on
from tests.support.polling import wait_until
from tests.support.server import RucketProcess, ServerProcessError, free_port_pair, free_ports

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.slow
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root mounts")

_BUCKET = "parity"
_SIZES = (1000, 100_000, 1_500_000)
"""The sizes of an inline object, a replicated blob and an erasure-coded blob."""
_WAIT_S = 90.0
_SEPARATE = {"assume_separate_disks": True}


class Objects:
    """The objects whose uploads a server has acknowledged."""

    def __init__(self, server: RucketProcess) -> None:
        self.server = server
        self.sizes: dict[str, int] = {}
        self._numbers = itertools.count()
        client_of(server).create_bucket(Bucket=_BUCKET)

    def _client(self):
        config = Config(retries={"total_max_attempts": 1}, read_timeout=10)
        return boto_client(self.server, "s3", config=config)

    def _put(self, s3) -> None:
        number = next(self._numbers)
        key, size = f"key-{number}", _SIZES[number % len(_SIZES)]
        s3.put_object(Bucket=_BUCKET, Key=key, Body=random.Random(key).randbytes(size))
        self.sizes[key] = size

    def write(self, count: int = 9) -> None:
        s3 = self._client()
        for _ in range(count):
            wait_until(
                lambda: self._put(s3) or True,
                self.server.log_tail,
                _WAIT_S,
                retry_on=(BotoCoreError, ClientError),
            )

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Keeps uploading during the block, which begins once some uploads have succeeded."""
        is_over, s3, before = threading.Event(), self._client(), len(self.sizes)

        def run() -> None:
            while not is_over.wait(0.05):
                with suppress(BotoCoreError, ClientError):
                    self._put(s3)

        with ThreadPoolExecutor(2) as pool:
            writers = [pool.submit(run) for _ in range(2)]
            try:
                wait_until(lambda: len(self.sizes) > before + 6, self.server.log_tail, _WAIT_S)
                yield
            finally:
                is_over.set()
        for writer in writers:
            writer.result()

    def delete(self, key: str) -> None:
        self._client().delete_object(Bucket=_BUCKET, Key=key)

    def verify(self) -> None:
        s3 = client_of(self.server)
        for key, size in self.sizes.items():
            body = s3.get_object(Bucket=_BUCKET, Key=key)["Body"].read()
            assert body == random.Random(key).randbytes(size), key


def _log(server: RucketProcess) -> str:
    return server.log_path.read_text()


def _wait_for_log(server: RucketProcess, text: str, count: int = 1) -> None:
    wait_until(lambda: _log(server).count(text) >= count, server.log_tail, _WAIT_S)


def _wait_until_rebuilt(server: RucketProcess) -> None:
    def is_rebuilt() -> bool:
        status = admin_json(server, "admin", "status")
        return bool(status) and status["state"] == "healthy" and _is_complete(server)

    wait_until(is_rebuilt, lambda: str(admin_json(server, "admin", "status")), _WAIT_S, 2)


def _is_complete(server: RucketProcess) -> bool:
    config = ["-c", str(server.config_path)]
    return all(
        run_rucket("cluster", "ok-to-stop", f"node-{n}", *config).returncode == 0 for n in (1, 2, 3)
    )


def _fragment_count(path: Path) -> int:
    """Returns how many fragments of the largest objects a disk holds, given two data fragments."""
    sizes = (each.stat().st_size for each in path.glob("blobs_*/f*/**/*"))
    return sum(0.5 <= size / _SIZES[-1] < 0.6 for size in sizes)


def _start(stack: ExitStack, server: RucketProcess) -> RucketProcess:
    server.start(ready_timeout_s=_WAIT_S)
    stack.callback(server.kill)
    return server


def _health(server: RucketProcess) -> int:
    connection = HTTPConnection(*server.address, timeout=5)
    try:
        connection.request("GET", "/minio/health/cluster/read")
        return connection.getresponse().status
    except OSError:
        return 0
    finally:
        connection.close()


@needs_root
@pytest.mark.parametrize("victim", [0, 1, 3], ids=["shared node", "own node", "second disk"])
def test_a_dead_disk_is_survived_and_its_replacement_is_filled(tmp_path: Path, victim: int) -> None:
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        server = _start(stack, machine_on(tmp_path, [each.path for each in disks]))
        objects = Objects(server)
        objects.write()
        wait_until(lambda: min(_fragment_count(each.path) for each in disks) >= 3)
        with objects.writing():
            disks[victim].die()
            _wait_for_log(server, "a disk is not in use")
        objects.write()
        objects.verify()

        disks[victim].unmount()
        _wait_for_log(server, "no disk is mounted there")
        objects.write()
        assert list(disks[victim].path.iterdir()) == []

        disks[victim].replace()
        _wait_for_log(server, "a new disk has replaced a missing disk")
        _wait_until_rebuilt(server)
        assert _fragment_count(disks[victim].path) >= 3

        stopped_count = _log(server).count("a disk is not in use")
        disks[2].die()
        _wait_for_log(server, "a disk is not in use", stopped_count + 1)
        objects.write(3)
        objects.verify()
        assert server.stop() == 0


@needs_root
@pytest.mark.parametrize(("count", "victims"), [(3, (0,)), (6, (0, 1)), (8, (2, 5))])
def test_a_power_cut_as_disks_die_loses_nothing_although_the_disks_are_reordered(
    tmp_path: Path, count: int, victims: tuple[int, ...]
) -> None:
    with loop_disks(tmp_path, count) as disks, ExitStack() as stack:
        paths = [each.path for each in disks]
        server = _start(stack, machine_on(tmp_path, paths))
        objects = Objects(server)
        with objects.writing():
            for disk in disks:
                disk.die()
            server.kill()
        for disk in disks:
            disk.unmount()
        for number, disk in enumerate(disks):
            if number not in victims:
                disk.mount(paths[(number + 1) % count])
            else:
                disk.path = paths[(number + 1) % count]

        server.start(ready_timeout_s=_WAIT_S)

        objects.verify()
        objects.write()
        objects.verify()
        assert all(list(disks[each].path.iterdir()) == [] for each in victims)


@needs_root
def test_writes_continue_while_two_of_eight_disks_die(tmp_path: Path) -> None:
    with loop_disks(tmp_path, 8) as disks, ExitStack() as stack:
        server = _start(stack, machine_on(tmp_path, [each.path for each in disks]))
        objects = Objects(server)
        objects.write()
        disks[6].die()
        _wait_for_log(server, "a process is ready")
        objects.write()
        with objects.writing():
            disks[0].die()
            _wait_for_log(server, "a disk is not in use", 2)

        objects.write()
        objects.verify()


@needs_root
def test_clients_avoid_a_node_whose_disk_hangs_until_the_disk_responds(tmp_path: Path) -> None:
    with loop_disks(tmp_path, 3) as disks, ExitStack() as stack:
        server = _start(stack, machine_on(tmp_path, [each.path for each in disks]))
        stack.callback(disks[0].thaw)
        objects = Objects(server)
        with objects.writing():
            disks[0].hang()
            _wait_for_log(server, "the disk does not respond")
        objects.write()

        assert [_health(server) for _ in range(30)] == [200] * 30
        objects.verify()
        disks[0].thaw()
        _wait_until_rebuilt(server)


@needs_root
def test_a_machine_becomes_ready_while_a_second_disk_hangs(tmp_path: Path) -> None:
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        with machine_on(tmp_path, [each.path for each in disks]) as server:
            objects = Objects(server)
            objects.write(3)
        disks[3].hang()
        server.spawn()
        stack.callback(server.kill)
        stack.callback(disks[3].thaw)

        server.wait_ready(_WAIT_S)

        objects.verify()


def test_two_machines_look_like_two_servers_and_finish_uploads_when_they_stop(
    tmp_path: Path,
) -> None:
    def machine(name: str) -> RucketProcess:
        paths = [tmp_path / name / f"data{n}" for n in range(3)]
        console = {"enabled": True, "bind": f"127.0.0.1:{free_ports(1)[0]}"}
        return machine_on(tmp_path / name, paths, storage=_SEPARATE, console=console)

    with ExitStack() as stack:
        server, other = _start(stack, machine("one")), _start(stack, machine("other"))
        objects = Objects(server)
        objects.write()
        assert client_of(other).list_buckets()["Buckets"] == []
        assert other.stop() == 0
        with urllib.request.urlopen(f"http://{server.config['console']['bind']}/") as page:
            assert page.status == 200
        wait_until(lambda: len(admin_json(server, "admin", "device", "list")["devices"]) == 3)
        refusal = run_rucket("admin", "device", "forget", "1", "-c", str(server.config_path))
        assert "Mount an empty disk" in refusal.stderr
        running = r'^rucket_process_up\{.*role="maintenance"\} 1.0$'
        assert len(re.findall(running, server.metrics(), re.MULTILINE)) == 3

        body = random.Random("late").randbytes(_SIZES[-1])
        url = client_of(server).generate_presigned_url(
            "put_object", {"Bucket": _BUCKET, "Key": "late"}
        )
        with socket.create_connection(server.address, _WAIT_S) as upload:
            host, _, target = url.removeprefix("http://").partition("/")
            head = f"PUT /{target} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {len(body)}\r\n"
            upload.sendall(f"{head}Expect: 100-continue\r\n\r\n".encode())
            assert upload.recv(4096).startswith(b"HTTP/1.1 100")
            with ThreadPoolExecutor(1) as pool:
                stopped = pool.submit(server.stop)
                _wait_for_log(server, '"shutting down"', 4)
                wait_until(lambda: _health(server) == 0)
                upload.sendall(body)
                assert upload.recv(4096).startswith(b"HTTP/1.1 200")
                assert stopped.result() == 0
        objects.sizes["late"] = len(body)
        server.start(ready_timeout_s=_WAIT_S)
        objects.verify()


def test_a_single_server_is_converted_and_then_survives_the_loss_of_its_first_disk(
    tmp_path: Path,
) -> None:
    paths = [tmp_path / f"data{n}" for n in range(1, 5)]
    devices = [{"path": str(path)} for path in (paths[0] / "blobs", *paths[1:])]
    single = RucketProcess(tmp_path, {"storage": {"data_dir": str(paths[0]), "devices": devices}})
    with single:
        objects = Objects(single)
        objects.write(24)
        iam = boto_client(single, "iam")
        iam.create_user(UserName="carol")
        key = iam.create_access_key(UserName="carol")["AccessKey"]

    with ExitStack() as stack:
        options = {"storage": _SEPARATE, "cluster": {"out_after_s": 5}}
        server = machine_on(tmp_path, paths, machine={"convert": True}, **options)
        objects.server = _start(stack, server)
        objects.verify()
        _wait_for_log(server, "is empty: keep the disk attached", 3)
        _wait_until_rebuilt(server)
        assert server.stop() == 0

        paths[0].rename(tmp_path / "lost")
        objects.server = server = _start(stack, machine_on(tmp_path, paths, **options))
        objects.verify()
        credentials = {
            "aws_access_key_id": key["AccessKeyId"],
            "aws_secret_access_key": key["SecretAccessKey"],
        }
        assert "carol" in boto_client(server, "sts", **credentials).get_caller_identity()["Arn"]


@needs_root
@pytest.mark.parametrize("victims", [(1, 2), (0, 1)], ids=["a whole node", "a stranded disk"])
def test_two_of_four_disks_serve_reads_but_need_consent_after_a_restart(
    tmp_path: Path, victims: tuple[int, int]
) -> None:
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        paths = [each.path for each in disks]
        server = _start(stack, machine_on(tmp_path, paths, cluster={"level": "durable"}))
        objects = Objects(server)
        objects.write()
        for number in victims:
            disks[number].unmount()
        _wait_for_log(server, "the cluster has no leader")

        wait_until(lambda: _health(server) == 200, server.log_tail, _WAIT_S)
        objects.verify()
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            objects.delete("key-0")

        server.stop()
        with pytest.raises(ServerProcessError, match=r"machine\.stale_reads"):
            server.start(ready_timeout_s=_WAIT_S)
        server.config["machine"]["stale_reads"] = True
        server.spawn()  # `start` would wait until the server accepts writes.
        wait_until(lambda: _health(server) == 200, server.log_tail, _WAIT_S)
        objects.verify()

        for number in victims:
            disks[number].mount()
        objects.write(3)
        objects.verify()


@needs_root
def test_no_empty_store_starts_in_place_of_unmounted_disks(tmp_path: Path) -> None:
    with loop_disks(tmp_path, 3) as disks, ExitStack() as stack:
        paths = [each.path for each in disks]
        environment = {"XDG_STATE_HOME": str(tmp_path / "state")}
        server = machine_on(tmp_path, paths)
        server.environment.update(environment)
        _start(stack, server).stop()
        for disk in disks:
            disk.unmount()

        address = f"127.0.0.1:{free_ports(1)[0]}"
        environment |= {"MINIO_ROOT_USER": "admin", "MINIO_ROOT_PASSWORD": "a-long-password"}
        command = "server", "--check", "--address", address, *map(str, paths)
        refusal = run_rucket(*command, environment=environment)

        assert refusal.returncode != 0
        assert "that disk is not mounted now" in refusal.stderr
        assert not any(each for path in paths for each in path.iterdir())


def test_a_node_writes_nothing_to_an_unmounted_path_before_it_is_stopped(tmp_path: Path) -> None:
    paths = [tmp_path / f"data{n}" for n in range(3)]
    with ExitStack() as stack:
        server = _start(stack, machine_on(tmp_path, paths, storage=_SEPARATE))
        objects = Objects(server)
        os.kill(server.pid, signal.SIGSTOP)  # The supervisor has not checked the disks yet.
        with objects.writing():
            paths[1].rename(tmp_path / "unmounted")
            paths[1].mkdir(exist_ok=True)
            _wait_for_log(server, "LOCK is missing")  # A write or the periodic check finds this.
        os.kill(server.pid, signal.SIGCONT)
        objects.write()

        assert list(paths[1].iterdir()) == []


def test_a_damaged_key_stops_the_machine_only_if_it_is_on_too_many_disks(tmp_path: Path) -> None:
    paths = [tmp_path / f"data{n}" for n in range(3)]
    with machine_on(tmp_path, paths, storage=_SEPARATE) as server:
        objects = Objects(server)
        objects.write(3)
    (paths[0] / "node_data/keys/sealing.key").write_bytes(bytes(32))
    with server:
        objects.verify()

    (paths[1] / "node_data/keys/sealing.key").write_bytes(bytes(32))
    with pytest.raises(ServerProcessError, match="exit code 2"):
        server.start()


def test_a_machine_without_its_first_disk_is_backed_up_and_restored_to_another_machine(
    tmp_path: Path,
) -> None:
    storage = {**_SEPARATE, "encryption": {"master_key": "5a" * 32}}
    paths, backup = [tmp_path / f"data{n}" for n in range(4)], str(tmp_path / "backup")
    with machine_on(tmp_path, paths, storage=storage) as server:
        objects = Objects(server)
        objects.write()
        client_of(server).put_object(
            Bucket=_BUCKET, Key="secret", Body=b"x" * _SIZES[-1], ServerSideEncryption="AES256"
        )
        paths[0].rename(tmp_path / "lost")
        objects.write(3)
        result = run_rucket("backup", backup, "-c", str(server.config_path))
        assert "now contains backup" in result.stdout, result.stderr

    paths = [tmp_path / f"new{n}" for n in range(4)]
    variables = {
        "RUCKET__STORAGE__ASSUME_SEPARATE_DISKS": "true",
        "RUCKET__STORAGE__ENCRYPTION__MASTER_KEY": "5a" * 32,
    }
    with machine_on(tmp_path / "new", paths, storage=storage) as objects.server:
        result = run_rucket("restore", backup, "-d", str(paths[3]), environment=variables)
        assert result.returncode == 0, result.stderr
        paths[0].rename(tmp_path / "also lost")
        objects.write(1)
        objects.verify()
        secret = client_of(objects.server).get_object(Bucket=_BUCKET, Key="secret")
        assert secret["Body"].read() == b"x" * _SIZES[-1]
    refusal = run_rucket("backup", backup, "-d", str(paths[1] / "node_data"))
    assert "no server is running on the disks" in refusal.stderr


def test_a_machine_grows_into_a_cluster(tmp_path: Path) -> None:
    paths = [tmp_path / f"data{n}" for n in range(1, 4)]
    with ExitStack() as stack:
        server = _start(stack, machine_on(tmp_path, paths, storage=_SEPARATE))
        objects = Objects(server)
        objects.write()
        assert server.stop() == 0
        port = free_port_pair()
        peers = [f"node-{n + 1}=127.0.0.9:{port + 2 * n}" for n in range(3)]
        server.config["machine"]["peer_bind"] = f"127.0.0.9:{port}"
        server.start(ready_timeout_s=_WAIT_S)
        secret = json.loads((paths[0] / "machine.json").read_text())["disk"]["store"]["secret"]

        added = {name: f"{name}=127.0.0.1:{free_port_pair()}" for name in ("a", "b", "c")}
        for name, peer in added.items():
            assert admin_json(server, "cluster", "add-node", peer)
            cluster = {"node_id": name, "peers": [*peers, *added.values()], "secret": secret}
            config = {"cluster": cluster, "server": {"workers": 1}}
            node = RucketProcess(tmp_path / name, config)
            _start(stack, node)
        objects.server = node
        for number in (1, 2, 3):
            assert admin_json(node, "cluster", "remove-node", f"node-{number}")
            _wait_for_log(server, "this node has left the cluster", number)
        server.stop()

        objects.verify()
        objects.write()
