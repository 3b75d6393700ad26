"""A killed gateway keeps its descriptors while a disk hangs. Healthy nodes must not depend on them.

Each test thaws its disk before its cleanup waits for a process.
"""

import socket
from contextlib import ExitStack

import psutil
import pytest

from tests.support.direct_writes import (
    WAIT_S,
    Machine,
    listening_sockets,
    needs_root,
    stuck_threads,
)
from tests.support.machine import loop_disks, machine_on
from tests.support.polling import wait_until
from tests.support.server import LOOPBACK, free_port_pair, free_ports

pytestmark = pytest.mark.slow

_PEER_HOST = "127.0.0.10"  # The nodes need six ports, and no other test uses this address.


def _peer_bind():
    return {"machine": {"peer_bind": f"{_PEER_HOST}:{free_port_pair()}"}}


def _region_and_console():
    region, console = (f"{LOOPBACK}:{port}" for port in free_ports(2))
    return {
        "geo": {"regions": [f"us-east-1={region}"], "secret": "ab" * 32},
        "console": {"enabled": True, "bind": console},
    }


def _gateways_of_second_node(machine):
    return [each for each in machine.processes_of(1) if "gateway" in each.name()]


def _hang_gateway_of_second_node(machine, stack, disk):
    """Returns the gateway once its write hangs on a disk of another node."""
    machine.put_until_counted("ok", 9)
    machine.connection = machine.connect_to("node-2")
    (gateway,) = _gateways_of_second_node(machine)
    stack.callback(disk.thaw)
    disk.hang()
    machine.put_objects(1)
    wait_until(lambda: stuck_threads(gateway), machine.server.log_tail, WAIT_S)
    return gateway


def _wait_for_log(machine, text, count=1):
    def is_logged():
        return machine.server.log_path.read_text().count(text) >= count

    wait_until(is_logged, machine.server.log_tail, WAIT_S / 2)


def _verify_second_node(machine):
    machine.connection = machine.connect_to("node-2")
    machine.put_objects(2)
    machine.verify()


@needs_root
@pytest.mark.parametrize("settings", [_peer_bind, _region_and_console])
def test_a_machine_restarts_on_the_ports_of_a_dead_gateway(tmp_path, settings):
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        config = {"server": {"shutdown_timeout_s": 3.0}, **settings()}
        machine = Machine(stack, tmp_path, [each.path for each in disks], **config)
        gateway = _hang_gateway_of_second_node(machine, stack, disks[2])
        supervisor = psutil.Process(machine.server.pid)
        supervisor.terminate()
        gateway.kill()  # Its supervisor does the same if it overruns the time limit.
        wait_until(lambda: supervisor.status() == "zombie", machine.server.log_tail, WAIT_S)

        assert not listening_sockets(stuck_threads(gateway)[0])
        machine.server = machine_on(tmp_path / "again", machine.paths, **machine.server.config)
        machine.server.spawn()
        stack.callback(machine.server.kill)
        stack.callback(disks[2].thaw)
        machine.server.wait_ready(WAIT_S)
        _verify_second_node(machine)


@needs_root
def test_a_node_returns_after_its_supervisor_and_its_hanging_gateway_are_killed(tmp_path):
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        machine = Machine(stack, tmp_path, [each.path for each in disks])
        gateway = _hang_gateway_of_second_node(machine, stack, disks[3])
        (watermark,) = (disks[1].path / "node_data/run/leases").iterdir()

        gateway.parent().kill()

        _wait_for_log(machine, "node is ready", 4)
        assert not listening_sockets(stuck_threads(gateway)[0])
        assert not watermark.exists()  # Its lock would delay garbage collection for hours.
        _verify_second_node(machine)


@needs_root
def test_the_successor_of_a_dead_gateway_serves_its_socket_for_other_regions(tmp_path):
    with loop_disks(tmp_path, 4) as disks, ExitStack() as stack:
        machine = Machine(stack, tmp_path, [each.path for each in disks], **_region_and_console())
        gateway = _hang_gateway_of_second_node(machine, stack, disks[3])

        gateway.kill()

        _wait_for_log(machine, "a process is ready")
        (successor,) = (each for each in _gateways_of_second_node(machine) if each != gateway)
        assert listening_sockets(stuck_threads(gateway)[0]) <= listening_sockets(successor.pid)
        assert len(listening_sockets(successor.pid)) == 3
        _verify_second_node(machine)


def test_a_node_names_the_port_that_another_program_has_taken(tmp_path):
    with ExitStack() as stack:
        machine = Machine(stack, tmp_path, **(config := _peer_bind()))
        port = int(config["machine"]["peer_bind"].rpartition(":")[2]) + 3
        machine.server.stop()
        stack.enter_context(socket.create_server((_PEER_HOST, port)))

        machine.server.spawn()

        _wait_for_log(machine, f"can't listen on {_PEER_HOST}:{port}")
