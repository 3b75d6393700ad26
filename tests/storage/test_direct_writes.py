"""Gateways write to the disks of their machine's other nodes, also while those disks fail."""

import os
import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import psutil
import pytest

from rucket.datadir.access import is_in_use
from rucket.model.identifiers.slot_ids import blob_of
from rucket.store.blobs.devices.device_space import FREE_BYTES_AGE_S_MAX
from tests.support.clients import client_of
from tests.support.direct_writes import (
    DATA,
    MIB,
    WAIT_S,
    Machine,
    listening_sockets,
    needs_root,
    status_of,
    stuck_threads,
)
from tests.support.machine import loop_disks, machine_on
from tests.support.polling import wait_until

pytestmark = pytest.mark.slow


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

        assert status_of(upload) == 200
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
        time.sleep(FREE_BYTES_AGE_S_MAX)  # Each process may rely on its last measurement so long.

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
        disks[3].hang()
        machine.put_objects(1)
        wait_until(lambda: stuck_threads(gateway), machine.server.log_tail, WAIT_S)

        gateway.kill()

        def is_replaced():
            return "a process is ready" in machine.server.log_path.read_text()

        wait_until(is_replaced, machine.server.log_tail, WAIT_S)
        stuck = stuck_threads(gateway)[0]
        (successor,) = (
            it for it in machine.processes_of(1) if "gateway" in it.name() and it != gateway
        )
        assert len(listening_sockets(successor.pid)) == 2
        assert listening_sockets(stuck) <= listening_sockets(successor.pid)  # All are served.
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
        wait_until(lambda: all(map(stuck_threads, gateways)), machine.server.log_tail, WAIT_S)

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
        return bool(stuck_threads(process))
    return False
