"""Gateways write to the disks of their machine's other nodes, also while those disks fail."""

import itertools
import os
import random
import re
import shutil
import signal
import socket
from collections import Counter
from contextlib import ExitStack, suppress

import psutil
import pytest
from botocore.exceptions import BotoCoreError, ClientError

from rucket.datadir.access import is_in_use
from tests.support.clients import client_of
from tests.support.machine import loop_disks, machine_on
from tests.support.polling import wait_until

pytestmark = pytest.mark.slow
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root mounts")

MIB = 1024 * 1024
DATA = random.Random(1).randbytes(5 * MIB)
WAIT_S = 90.0


class Machine:
    """Four disks with 2+2 coding. The first node has the first disk and the last disk."""

    def __init__(self, stack, directory, paths=None, **config):
        self.paths = paths or [directory / f"data{number}" for number in range(1, 5)]
        storage = {"assume_separate_disks": True}
        self.server = machine_on(directory, self.paths, storage=storage, **config)
        self.keys, self._numbers = [], itertools.count()
        self.server.start(ready_timeout_s=WAIT_S)
        stack.callback(self.server.kill)
        client_of(self.server).create_bucket(Bucket="bulk")

    def put(self):
        """A new connection may reach another node."""
        key = f"key-{next(self._numbers)}"
        client_of(self.server, 1).put_object(Bucket="bulk", Key=key, Body=DATA)
        self.keys.append(key)

    def put_until(self, condition):
        def attempt():
            self.put()
            return condition()

        wait_until(attempt, self.server.log_tail, WAIT_S, retry_on=(BotoCoreError, ClientError))

    def put_until_counted(self, result, count=1):
        goal = self.results()[result] + count
        self.put_until(lambda: self.results()[result] >= goal)

    def results(self):
        counts, pattern = Counter(), r'^rucket_direct_writes_total{.*result="(\w+)".*} (\S+)$'
        for result, count in re.findall(pattern, self.server.metrics(), re.MULTILINE):
            counts[result] += float(count)
        return +counts

    def verify(self):
        s3 = client_of(self.server)
        for key in self.keys:
            assert s3.get_object(Bucket="bulk", Key=key)["Body"].read() == DATA, key

    def processes_of(self, number):
        """Returns the processes of the node that has its metadata on a disk, supervisor first."""
        lock = str(self.paths[number] / "node_data/LOCK")

        def has_lock(process):
            with suppress(psutil.Error):
                return any(each.path == lock for each in process.open_files())
            return False

        return list(filter(has_lock, self.server.processes()))


def _fragments(path):
    return list(path.glob("blobs_*/f*/**/b3" + "?" * 30))


def _files(path):
    return {(each, each.stat().st_mtime_ns) for each in path.rglob("*") if each.is_file()}


def test_each_disk_gets_one_fragment_and_a_killed_node_is_left_alone_until_it_runs(tmp_path):
    with ExitStack() as stack:
        machine = Machine(stack, tmp_path)
        machine.put_until_counted("ok", 9)

        def counts():
            return {len(_fragments(each)) for each in machine.paths}

        wait_until(lambda: len(counts()) == 1, lambda: str(counts()), WAIT_S)
        assert min(counts()) >= len(machine.keys)

        supervisor = psutil.Process(machine.server.pid)
        supervisor.suspend()  # The node is not restarted.
        for process in machine.processes_of(1):
            with suppress(psutil.NoSuchProcess):
                process.kill()
        machine.put_until(lambda: len(_fragments(machine.paths[1])) < max(counts()) - 2)
        supervisor.resume()

        wait_until(lambda: len(machine.processes_of(1)) > 3, machine.server.log_tail, WAIT_S)
        machine.put_until_counted("ok", 9)
        machine.server.kill()
        machine.server.start(ready_timeout_s=WAIT_S)
        machine.verify()


def test_a_stopping_node_waits_for_the_uploads_to_its_disk(tmp_path):
    with ExitStack() as stack:
        machine = Machine(stack, tmp_path, cluster={"level": "durable"})
        machine.put_until_counted("ok", 9)
        server, log = machine.server, machine.server.log_path
        url = client_of(server).generate_presigned_url("put_object", {"Bucket": "bulk", "Key": "k"})
        host, _, target = url.removeprefix("http://").partition("/")
        upload = stack.enter_context(socket.create_connection(server.address, WAIT_S))
        head = f"PUT /{target} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {4 * len(DATA)}\r\n\r\n"
        upload.sendall(head.encode() + 3 * DATA)

        def writes_to(number):
            """Returns whether another node has an unfinished file on a disk."""
            own = machine.processes_of(number)
            for process in (each for each in server.processes() if each not in own):
                with suppress(OSError), os.scandir(f"/proc/{process.pid}/fd") as entries:
                    targets = [os.readlink(each) for each in entries]  # noqa: PTH115
                    if any(re.match(f"{machine.paths[number]}/blobs.*/#", it) for it in targets):
                        return True
            return False

        (number, *_) = wait_until(lambda: list(filter(writes_to, (1, 2))), server.log_tail, WAIT_S)
        supervisor, *children = machine.processes_of(number)
        supervisor.terminate()
        wait_until(lambda: "shutting down" in log.read_text(), server.log_tail, WAIT_S)
        psutil.wait_procs(children, 2)  # Without the upload, this would suffice to stop.
        upload.sendall(DATA)

        assert upload.recv(4096).startswith(b"HTTP/1.1 200")
        assert client_of(server).get_object(Bucket="bulk", Key="k")["Body"].read() == 4 * DATA


def test_swapped_and_unmounted_disks_get_no_files(tmp_path):
    with ExitStack() as stack:
        other = Machine(stack, tmp_path / "other", machine={"direct_writes": False})
        other.put_until(lambda: len(other.keys) > 3)
        assert not other.results()
        other.server.stop()
        machine = Machine(stack, tmp_path / "server")
        machine.put_until_counted("ok", 18)

        path, processes = machine.paths[3], machine.server.processes()
        for process in processes:
            process.suspend()
        path.rename(tmp_path / "previous")
        other.paths[3].rename(path)
        before = _files(path)
        for process in processes[1:]:  # The machine's supervisor does not check the disks.
            process.resume()
        goal = len(machine.keys) + 9
        machine.put_until(lambda: len(machine.keys) >= goal)
        assert _files(path) == before

        path.rename(other.paths[3])
        path.mkdir()
        machine.put_until(lambda: len(machine.keys) >= goal + 6)
        assert list(path.iterdir()) == []
        os.kill(machine.server.pid, signal.SIGCONT)
        machine.verify()


@needs_root
def test_a_hung_disk_stops_neither_the_writes_nor_the_shutdown_of_the_other_nodes(tmp_path):
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        machine = Machine(stack, tmp_path, [each.path for each in disks])
        stack.callback(disks[3].thaw)
        machine.put_until_counted("ok", 9)
        # This upload has a file open on the disk when the disk begins to hang.
        url = client_of(machine.server).generate_presigned_url(
            "put_object", {"Bucket": "bulk", "Key": "k"}
        )
        host, _, target = url.removeprefix("http://").partition("/")
        head = f"PUT /{target} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {3 * len(DATA)}\r\n\r\n"
        with ExitStack() as uploads:
            for _ in range(4):
                upload = socket.create_connection(machine.server.address, WAIT_S)
                uploads.enter_context(upload).sendall(head.encode() + 2 * DATA)
            disks[3].hang()

        machine.put_until_counted("stalled", 4)
        machine.put_until_counted("ok", 4)
        machine.verify()
        os.kill(machine.server.pid, signal.SIGTERM)

        def are_unlocked():
            return not any(is_in_use(each.path / "node_data") for each in disks[1:3])

        wait_until(are_unlocked, machine.server.log_tail, WAIT_S)


@needs_root
def test_a_full_disk_keeps_its_reserve_and_a_dead_disk_loses_no_object(tmp_path):
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        machine = Machine(stack, tmp_path, [each.path for each in disks])
        machine.put_until_counted("ok", 9)
        filler, reserve_bytes = disks[3].path / "filler", 6 * MIB
        with filler.open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(filler).free - reserve_bytes)

        goal = len(machine.keys) + 6
        machine.put_until(lambda: len(machine.keys) >= goal)
        count = len(_fragments(disks[3].path))
        machine.put_until(lambda: len(machine.keys) >= goal + 6)
        assert len(_fragments(disks[3].path)) <= count + 1
        assert shutil.disk_usage(filler).free > reserve_bytes // 2

        filler.unlink()
        machine.put_until(lambda: len(_fragments(disks[3].path)) > count + 2)
        disks[3].die()
        goal = len(machine.keys) + 6
        machine.put_until(lambda: len(machine.keys) >= goal)
        machine.verify()
