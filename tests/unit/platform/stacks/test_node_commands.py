"""`rucketctl run` and `rucketctl logs` reach a node on each substrate.

The clients for containers, SSH and Kubernetes are scripts that print their arguments.
"""

import json
import shlex
import sys

import pytest

from rucket_platform.errors import StackError
from rucket_platform.stacks.node_access import select_nodes
from rucket_platform.stacks.node_commands import print_logs, run_rucket

_ECHO = f"#!{sys.executable}\nimport json, sys\nprint(json.dumps(sys.argv[1:]))\n"
_ARGUMENTS = ["admin", "quota", "show", "it's $HOME; `id`"]


def _local(directory, name, *command, image=None):
    (folder := directory / "eu" / name / "log").mkdir(parents=True)
    outputs = {"region": "eu", "node": name, "directory": str(folder.parent), "image": image}
    return {"type": "rucket:platform:Node", "outputs": {**outputs, "command": list(command)}}


def _host():
    outputs = {"stack": "prod", "region": "eu", "node": "eu-1", "release": "1", "bind": "::"}
    outputs |= {"port": 1, "metrics_port": 2, "s3_region": "eu", "data_dir": "/data"}
    outputs |= {"access_key_id": "id", "secret_access_key": "secret", "start_timeout_s": 1}
    hosts = {"eu-1": {"name": "a", "address": "127.0.0.1", "user": "admin"}}
    return {"type": "rucket:platform:HostNode", "outputs": {**outputs, "hosts": hosts}}


def _pods(count=1):
    outputs = {"region": "us", "namespace": "store", "start_timeout_s": 1}
    outputs["values"] = {"replicaCount": count}
    return {"type": "rucket:platform:HelmRelease", "outputs": outputs}


@pytest.fixture(autouse=True)
def _clients(tmp_path, monkeypatch):
    (folder := tmp_path / "bin").mkdir()
    for name in ("docker", "ssh", "kubectl"):
        (folder / name).write_text(_ECHO)
        (folder / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(folder), prepend=":")
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    monkeypatch.delenv("RUCKET_SSH", raising=False)


def test_a_container_and_a_pod_get_the_arguments_unchanged(tmp_path, capfd):
    for resource in (_local(tmp_path, "eu-1", image="rucket"), _pods()):
        assert run_rucket(select_nodes([resource]), ["--", "rucket", *_ARGUMENTS]) == 0

    container, pod = map(json.loads, capfd.readouterr().out.splitlines())
    assert container[2].startswith("rucket-eu-eu-1-")
    assert container[3:] == ["rucket", *_ARGUMENTS]
    assert pod[:5] == ["--namespace", "store", "exec", "--stdin", "pod/us-0"]
    assert pod[-6:] == ["--", "rucket", *_ARGUMENTS]


def test_the_shells_of_a_host_leave_the_arguments_unchanged(capfd):
    run_rucket(select_nodes([_host()]), _ARGUMENTS)

    *_, login, _, remote = json.loads(capfd.readouterr().out)
    shell, _, script = shlex.split(remote)
    assert (login, shell) == ("admin@127.0.0.1", "sh")
    assert shlex.split(script)[-5:] == ["/opt/rucket/current/bin/rucket", *_ARGUMENTS]
    assert "secret" not in remote


def test_a_command_runs_once_on_a_node_that_responds(tmp_path, capfd, monkeypatch):
    monkeypatch.setenv("RUCKET_ACCESS_KEY", "of another store")
    alive = (
        '[ "$2" = status ] && echo \'{"state": 1}\' && exit; echo "$PWD$RUCKET_ACCESS_KEY"; exit 7'
    )
    nodes = [_local(tmp_path, "eu-1", "false"), _local(tmp_path, "eu-2", "sh", "-c", alive, "sh")]

    assert run_rucket(select_nodes(nodes), ["admin", "job", "list"]) == 7
    assert capfd.readouterr().out == f"{tmp_path}/eu/eu-2\n"


@pytest.mark.parametrize(
    ("selection", "arguments", "error"),
    [
        ((), ["admin", "status"], "several regions: eu, us"),
        (("ap",), ["admin", "status"], "no region ap. Choose from: eu, us"),
        (("eu", "us-0"), ["admin", "status"], "no node us-0. Choose from: eu-1"),
        (("us",), ["admin", "device", "forget", "1"], "Add `--node` with one of: us-0, us-1"),
        (("eu",), ["--"], "the command is missing"),
    ],
)
def test_an_unclear_command_is_refused(selection, arguments, error, capfd):
    with pytest.raises(StackError, match=error):
        run_rucket(select_nodes([_host(), _pods(2)], *selection), arguments)

    assert capfd.readouterr().out == ""


def test_the_logs_of_all_nodes_are_printed_even_if_one_is_missing(tmp_path, capfd):
    nodes = [_local(tmp_path, "eu-1"), _local(tmp_path, "eu-2"), _pods()]
    (tmp_path / "eu/eu-2/log/node.log").write_text("old\nnew \x1b[2J\n")

    assert print_logs(select_nodes(nodes), 1, follows=False) == 1

    out, errors = capfd.readouterr()
    assert out.splitlines()[1] == "eu/eu-2 | new \\u001b[2J"
    assert '"logs", "pod/us-0", "--container=rucket", "--tail=1"' in out
    assert errors == "error: cannot read the log of node eu-1 of eu\n"
