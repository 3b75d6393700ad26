"""Gateways write to the disks of their machine's other nodes, also while those disks fail."""

import itertools
import os
import random
import re
import shutil
import signal
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.client import HTTPConnection

import psutil
import pytest
from botocore.exceptions import BotoCoreError, ClientError

from rucket.datadir.access import is_in_use
from rucket.model.identifiers.slot_ids import blob_of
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
        self.keys, self.connection = [], None
        self._stack, self._numbers = stack, itertools.count()
        self.server.start(ready_timeout_s=WAIT_S)
        stack.callback(self.server.kill)
        client_of(self.server).create_bucket(Bucket="bulk")

    def put(self):
        """Without a fixed connection, each request may reach another node."""
        key = f"key-{next(self._numbers)}"
        if self.connection is None:
            client_of(self.server, 1).put_object(Bucket="bulk", Key=key, Body=DATA)
        else:
            self.begin_put(self.connection, key, DATA, len(DATA))
            if _status(self.connection) != 200:
                return
        self.keys.append(key)

    def begin_put(self, connection, key, start, size_bytes):
        parameters = {"Bucket": "bulk", "Key": key}
        url = client_of(self.server).generate_presigned_url("put_object", parameters)
        connection.request("PUT", url[url.index("/bulk") :], start, {"Content-Length": size_bytes})

    def connect_to(self, node):
        def connect():
            connection = HTTPConnection(*self.server.address, timeout=WAIT_S)
            self._stack.callback(connection.close)
            key = f"probe-{next(self._numbers)}"
            self.begin_put(connection, key, b"", 0)
            status, pattern = _status(connection), re.compile(f'"(node-.)/gateway.*/{key}[?]')
            found = wait_until(lambda: pattern.search(self.server.log_path.read_text()))
            return (found[1], status) == (node, 200) and connection

        return wait_until(connect, self.server.log_tail, WAIT_S)

    def begin_direct_put(self, node, number):
        """Returns a connection that lacks `DATA`, once `node` has a file open on another's disk."""

        def has_open_file():
            (gateway,) = (it for it in self.processes_of(node - 1) if "gateway" in it.name())
            with os.scandir(f"/proc/{gateway.pid}/fd") as entries:
                targets = [os.readlink(each) for each in entries]  # noqa: PTH115
            return any(re.match(f"{self.paths[number]}/blobs.*/#", each) for each in targets)

        connection = self.connect_to(f"node-{node}")
        self.begin_put(connection, "late", 3 * DATA, 4 * len(DATA))
        wait_until(has_open_file, self.server.log_tail, WAIT_S, retry_on=OSError)
        return connection

    def put_until(self, condition):
        def attempt():
            self.put()
            return condition()

        wait_until(attempt, self.server.log_tail, WAIT_S, retry_on=(BotoCoreError, ClientError))

    def put_until_counted(self, result, count=1):
        goal = self.results()[result] + count
        self.put_until(lambda: self.results()[result] >= goal)

    def put_objects(self, count):
        goal = len(self.keys) + count
        self.put_until(lambda: len(self.keys) >= goal)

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

        supervisors = itertools.islice(filter(has_lock, self.server.processes()), 1)
        return [process for each in supervisors for process in (each, *each.children())]


def _status(connection):
    with connection.getresponse() as response:
        response.read()
        return response.status


def _fragments(path):
    return list(path.glob("blobs_*/f*/**/b3" + "?" * 30))


def _files(path):
    return {(each, each.stat().st_mtime_ns) for each in path.rglob("*") if each.is_file()}


def test_each_disk_gets_one_fragment_and_killing_loses_no_object(tmp_path):
    with ExitStack() as stack:
        machine = Machine(stack, tmp_path)
        machine.put_until_counted("ok", 9)

        def blobs_on(path):
            return {blob_of(bytes.fromhex(each.name)) for each in _fragments(path)}

        machine.put_until(lambda: len(set.intersection(*map(blobs_on, machine.paths))) >= 3)

        for process in machine.processes_of(1):
            with suppress(psutil.NoSuchProcess):
                process.kill()
        machine.put_until(lambda: machine.server.log_path.read_text().count("node is ready") > 3)
        machine.put_until_counted("ok", 9)
        machine.server.kill()
        machine.server.start(ready_timeout_s=WAIT_S)
        machine.verify()


def test_a_stopping_node_waits_for_the_uploads_to_its_disk(tmp_path):
    with ExitStack() as stack:
        machine = Machine(stack, tmp_path, cluster={"level": "durable"})
        machine.put_until_counted("ok", 9)
        server, upload = machine.server, machine.begin_direct_put(2, 2)
        supervisor, *children = machine.processes_of(2)
        supervisor.terminate()
        wait_until(lambda: "shutting down" in server.log_path.read_text(), server.log_tail, WAIT_S)
        psutil.wait_procs(children, 2)  # Without the upload, the node would stop in this time.
        upload.send(DATA)

        assert _status(upload) == 200
        assert client_of(server).get_object(Bucket="bulk", Key="late")["Body"].read() == 4 * DATA


def test_swapped_and_unmounted_disks_get_no_files(tmp_path):
    with ExitStack() as stack:
        other = Machine(stack, tmp_path / "other", machine={"direct_writes": False})
        other.put_objects(3)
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
        machine.put_objects(9)
        assert _files(path) == before

        path.rename(other.paths[3])
        path.mkdir()
        machine.put_objects(6)
        assert list(path.iterdir()) == []
        os.kill(machine.server.pid, signal.SIGCONT)
        machine.verify()


@needs_root
def test_a_hung_disk_stops_neither_the_writes_nor_the_shutdown_of_the_other_nodes(tmp_path):
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        machine = Machine(stack, tmp_path, [each.path for each in disks])
        stack.callback(disks[3].thaw)
        machine.put_until_counted("ok", 9)
        # The owner's own gateway would wait for the disk, so all requests go to the other nodes.
        connections = [machine.connect_to(each) for each in ("node-2", "node-3")]
        upload = machine.begin_direct_put(2, 3)
        # Once the owner has reported the hung disk, large objects are replicated instead.
        next(it for it in machine.processes_of(0) if "maint" in it.name()).suspend()
        disks[3].hang()
        upload.close()

        for machine.connection in connections:
            machine.put_until_counted("stalled", 2)
            machine.put_until_counted("ok")
            machine.put_objects(2)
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

        machine.put_objects(6)
        count = len(_fragments(disks[3].path))
        machine.put_objects(6)
        assert len(_fragments(disks[3].path)) <= count + 1
        assert shutil.disk_usage(filler).free > reserve_bytes // 2

        filler.unlink()
        machine.put_until(lambda: len(_fragments(disks[3].path)) > count + 2)
        disks[3].die()
        machine.put_objects(6)
        machine.verify()


@needs_root
def test_an_upload_that_hangs_on_one_disk_does_not_disable_its_nodes_other_disk(tmp_path):
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        machine = Machine(stack, tmp_path, [each.path for each in disks])
        stack.callback(disks[3].thaw)
        uploads = [machine.connect_to("node-1") for _ in range(8)]
        disks[3].hang()
        for number, upload in enumerate(uploads):  # These run on the threads of both devices.
            machine.begin_put(upload, f"stuck-{number}", DATA[: 3 * MIB // 2], 3 * MIB // 2)

        def is_reported():
            return "has not responded for" in machine.server.log_path.read_text()

        wait_until(is_reported, machine.server.log_tail, WAIT_S)
        machine.connection = machine.connect_to("node-1")
        machine.put_objects(2)
        machine.connection = machine.connect_to("node-2")
        machine.put_objects(2)
        machine.verify()


@needs_root
def test_a_killed_gateway_is_replaced_while_its_write_hangs_on_another_nodes_disk(tmp_path):
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        machine = Machine(stack, tmp_path, [each.path for each in disks])
        stack.callback(disks[3].thaw)
        machine.put_until_counted("ok", 9)
        machine.connection = machine.connect_to("node-2")
        (gateway,) = (it for it in machine.processes_of(1) if "gateway" in it.name())
        listening = _listening_ports(gateway.pid)
        disks[3].hang()
        machine.put_objects(1)
        wait_until(lambda: _stuck_threads(gateway), machine.server.log_tail, WAIT_S)

        gateway.kill()

        def is_replaced():
            return "a process is ready" in machine.server.log_path.read_text()

        wait_until(is_replaced, machine.server.log_tail, WAIT_S)
        stuck = _stuck_threads(gateway)[0]
        assert len(listening) == 2
        assert _listening_ports(stuck) == {machine.server.address[1]}  # The successor shares it.
        machine.connection = machine.connect_to("node-2")
        machine.put_objects(2)
        machine.verify()


@needs_root
def test_a_machine_restarts_while_its_killed_gateways_still_hang_on_one_disk(tmp_path):
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        machine = Machine(stack, tmp_path, [each.path for each in disks])
        machine.put_until_counted("ok", 9)
        uploads = [machine.connect_to(f"node-{number}") for number in (1, 2, 3, 3, 3, 3)]
        gateways = [it for it in machine.server.processes() if "gateway" in it.name()]
        senders = stack.enter_context(ThreadPoolExecutor(len(uploads)))
        stack.callback(disks[2].thaw)
        disks[2].hang()
        for number, upload in enumerate(uploads):  # The third node stops reading its requests.
            senders.submit(machine.begin_put, upload, f"stuck-{number}", DATA, len(DATA))
        wait_until(lambda: all(map(_stuck_threads, gateways)), machine.server.log_tail, WAIT_S)

        supervisor = psutil.Process(machine.server.pid)
        supervisor.terminate()
        for gateway in gateways:  # Their supervisors do the same if they overrun the time limit.
            gateway.kill()
        wait_until(lambda: supervisor.status() == "zombie", machine.server.log_tail, WAIT_S)

        assert not any(is_in_use(each.path / "node_data") for each in disks[:2])
        (tmp_path / "again").mkdir()
        bind = {"bind": "{}:{}".format(*machine.server.address)}
        storage = {"assume_separate_disks": True}
        machine.server = machine_on(tmp_path / "again", machine.paths, storage=storage, server=bind)
        machine.server.start(ready_timeout_s=WAIT_S)
        stack.callback(machine.server.kill)
        stack.callback(disks[2].thaw)
        machine.verify()
        machine.put_objects(2)
        disks[2].thaw()  # The calls of the killed gateways complete now.
        wait_until(lambda: not any(map(_is_stuck, gateways)), timeout_s=WAIT_S)
        machine.verify()


@needs_root
def test_writes_that_need_every_disk_resume_while_a_nodes_second_disk_hangs(tmp_path):
    with loop_disks(tmp_path, 6) as disks, ExitStack() as stack:
        machine = Machine(stack, tmp_path, [each.path for each in disks])
        stack.callback(disks[5].thaw)
        disks[5].hang()

        def is_reported():
            return "the disk does not respond" in machine.server.log_path.read_text()

        wait_until(is_reported, machine.server.log_tail, WAIT_S)
        for node in ("node-2", "node-1"):
            machine.connection = machine.connect_to(node)
            machine.put_objects(1)  # The node needs a moment to report its disk.
            count = len(machine.keys)
            for _ in range(6):
                machine.put()
            assert len(machine.keys) == count + 6
        machine.verify()


def _is_stuck(process):
    with suppress(psutil.NoSuchProcess):
        return bool(_stuck_threads(process))
    return False


def _stuck_threads(process):
    found = []
    for thread in process.threads():
        with suppress(psutil.NoSuchProcess):
            if psutil.Process(thread.id).status() == psutil.STATUS_DISK_SLEEP:
                found.append(thread.id)
    return found


def _listening_ports(thread_id):
    connections = psutil.Process(thread_id).net_connections("tcp")
    return {each.laddr.port for each in connections if each.status == psutil.CONN_LISTEN}
