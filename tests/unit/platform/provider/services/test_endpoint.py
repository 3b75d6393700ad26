"""The endpoint of all regions, with its real process."""

import os
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from rucket_platform.errors import PortInUse, ResourceRefused
from rucket_platform.provider.properties import UNKNOWN
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.provider.services.endpoint import EndpointKind
from rucket_platform.substrates.load_balancer_process import LoadBalancerProcesses
from rucket_platform.substrates.process_identity import identify, live_process
from tests.support.server import free_ports
from tests.unit.platform.fake_region import answering, status

LOOPBACK = "127.0.0.1"
KIND = EndpointKind(LoadBalancerProcesses())


@pytest.fixture
def inputs(tmp_path: Path) -> Iterator[dict[str, Any]]:
    """What declares an endpoint that leads to one region; it is ended afterwards."""
    with answering(status()) as region:
        declared = {
            "directory": str(tmp_path / "_endpoint"),
            "bind": LOOPBACK,
            "port": free_ports(1)[0],
            "regions": [f"eu={region}"],
            "start_timeout_s": 20,
            "status": "running",
        }
        yield declared
        KIND.delete(declared["directory"], declared)


def test_an_endpoint_is_started_once_healed_and_stopped(inputs: dict[str, Any]) -> None:
    """One that died is found dead by refresh, and started by the next update."""
    resource_id, first = KIND.create(inputs)
    _, again = KIND.create(inputs)
    process = psutil.Process(first["pid"])
    process.kill()
    process.wait(timeout=10)
    found = KIND.read(resource_id, first, inputs)
    assert found is not None
    effects = KIND.diff(found.state, inputs)
    healed = KIND.update(resource_id, found.state, inputs)
    identity = identify(healed["pid"])
    assert identity is not None
    KIND.delete(resource_id, healed)

    assert again == first
    assert first["endpoint"] == f"http://{LOOPBACK}:{inputs['port']}"
    assert effects == {"status": Effect.UPDATE}
    assert KIND.preview(found.state, inputs)["pid"] == UNKNOWN
    assert healed["status"] == "running"
    assert live_process(identity) is None
    assert not Path(resource_id).exists()


def test_other_regions_restart_the_endpoint(inputs: dict[str, Any]) -> None:
    """It goes by its command line alone."""
    resource_id, first = KIND.create(inputs)
    more = {**inputs, "regions": [*inputs["regions"], "us=http://127.0.0.1:1,http://127.0.0.1:2"]}

    changed = KIND.update(resource_id, first, more)

    assert KIND.diff(first, more) == {"regions": Effect.UPDATE}
    assert changed["pid"] != first["pid"]
    assert identify(first["pid"]) is None
    assert KIND.diff(first, {**inputs, "directory": "/other"}) == {"directory": Effect.REPLACE}


def test_an_endpoint_that_cannot_be_says_why(inputs: dict[str, Any]) -> None:
    """Its port is taken, or nobody declared it."""
    with (
        socket.create_server((LOOPBACK, inputs["port"])),
        pytest.raises(PortInUse, match=f"process {os.getpid()}"),
    ):
        KIND.create(inputs)
    with pytest.raises(ResourceRefused, match="Declare it"):
        KIND.read(inputs["directory"], {}, {})


def test_removal_stops_a_load_balancer_whose_directory_is_gone(inputs):
    resource_id, state = KIND.create(inputs)
    identity = identify(state["pid"])
    shutil.rmtree(resource_id)

    KIND.delete(resource_id, state)

    assert live_process(identity) is None


def test_another_stack_with_the_same_ports_leaves_the_load_balancer_alone(inputs, tmp_path):
    _, state = KIND.create(inputs)
    identity = identify(state["pid"])
    other = {**inputs, "directory": str(tmp_path / "other")}

    with pytest.raises(PortInUse):
        KIND.create(other)
    KIND.delete(other["directory"], other)

    assert live_process(identity) is not None
