"""A server that refuses to start serves its objects once the operator has followed the advice.

tests/contract and test_minio_cluster.py follow the advice about lost disks and changed addresses.
"""

import re
import shlex
import shutil
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.contract.modes import MASTER_KEY, Machine, Replicas, Single
from tests.support.forked_rucket import run_rucket
from tests.support.server import free_ports

pytestmark = pytest.mark.slow


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def _advice(server, pattern):
    """Asserts that the server refuses to start, and returns the match in its message."""
    server.write_config()
    result = run_rucket("serve", "-c", str(server.config_path))
    found = re.search(pattern, result.stderr + result.stdout)
    assert result.returncode
    assert found, result
    return found


def _serves(deployment):
    deployment.entry.start(ready_timeout_s=120)
    deployment.verify()
    deployment.write(3)
    deployment.entry.stop()


def test_the_advice_for_a_single_server(tmp_path, stack):
    single = Single(tmp_path, stack).populate()
    server, storage = single.entry, single.entry.config["storage"]
    server.stop()

    with socket.create_server(server.address):
        _advice(server, "server.bind")
        server.config["server"]["bind"] = f"127.0.0.1:{free_ports(1)[0]}"
        _serves(single)

    storage["encryption"] = {"master_key": "6b" * 32}
    _advice(server, "previous_keys")
    storage["encryption"]["previous_keys"] = [MASTER_KEY]
    _serves(single)

    (tmp_path / "used/holiday").mkdir(parents=True)
    storage["devices"].append({"path": str(tmp_path / "used")})
    (tmp_path / "used" / _advice(server, "move '(.*?)'")[1]).rename(tmp_path / "elsewhere")
    _serves(single)

    storage["devices"].append({"path": str(shutil.copytree(tmp_path / "used", tmp_path / "copy"))})
    _advice(server, "Remove one of the two paths")
    del storage["devices"][-2]
    _serves(single)

    shutil.move(server.data_dir / "rucket.json", tmp_path)
    _advice(server, "restore that file")
    shutil.move(tmp_path / "rucket.json", server.data_dir)
    _serves(single)

    single.disks[0].pull()
    _advice(server, "Mount the original data directory")
    single.disks[0].plug()
    _serves(single)


def test_the_advice_leads_from_a_single_server_to_parity(tmp_path, stack):
    machine = Machine(tmp_path, stack, count=3)
    server, config = machine.entry, machine.entry.config
    first, *others = config.pop("machine")["disks"]
    config["storage"]["data_dir"] = first
    machine.start()
    machine.client().create_bucket(Bucket="photos")
    machine.write(2)  # These objects are small, so each disk gets a replica.
    server.stop()

    config["machine"] = {"disks": [*others, first]}
    _advice(server, "list its directory first")
    config["machine"] = {"disks": [first, *others]}
    _advice(server, "set machine.convert")
    config["machine"]["convert"] = True
    machine.start()
    machine.await_healthy()
    server.stop()

    del config["machine"]
    _advice(server, "list them in machine.disks")
    config["machine"] = {"disks": [first, *others]}
    for disk in machine.disks[1:]:
        disk.pull()
    _advice(server, "lost for good, run `rucket machine recover`")
    for disk in machine.disks[1:]:
        disk.replaced()
    machine.require("machine", "recover", "--yes")
    _serves(machine)


def test_the_advice_for_a_cluster_node(tmp_path, stack):
    cluster = Replicas(tmp_path, stack).populate()
    server, settings = cluster.entry, cluster.entry.config["cluster"]
    server.stop()

    server.config["cluster"] = settings | {"secret": "another secret, which is long enough"}
    _advice(server, "the same secret")
    settings["discover"] = f"hosts:{','.join(settings.pop('peers'))}"
    server.config["cluster"] = settings
    (server.data_dir / "state/members.json").write_text("damaged")
    Path(_advice(server, r"(/\S+members\.json).*Remove that file")[1]).unlink()
    _serves(cluster)

    cluster.disks[0] = cluster.disks[0].replaced()
    server.config["cluster"] = settings | {
        "node_id": "typo",
        "discover": settings["discover"].replace(f"{settings['node_id']}=", "typo="),
    }
    name = _advice(server, r"belongs to the node (\S+),.*correct cluster.node_id")[1]
    server.config["cluster"] = settings | {"node_id": name}
    server.start(ready_timeout_s=120)
    cluster.await_healthy()
    for each in cluster.servers:
        each.stop()

    del server.config["cluster"]
    command = shlex.split(_advice(server, "run `rucket (.*?)`")[1])
    assert "--yes" in run_rucket(*command).stdout
    assert run_rucket(*command, "--yes").returncode == 0
    _serves(cluster)
