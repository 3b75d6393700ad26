"""Deciding whether a pending Helm operation is still running."""

import base64
import gzip
import json

import pytest

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates import helm_operations
from rucket_platform.substrates.helm_operations import (
    HELM_TIMEOUT_S,
    SETTLED_S,
    finish_operation,
    is_helm_operation,
    run_label,
)
from rucket_platform.substrates.pods import Pods

HERE, ELSEWHERE = run_label().partition("=")[2], "another-machine.1"
PENDING = ["pending-install", "pending-upgrade", "pending-rollback"]


def revision(version, status, run=""):
    packed = gzip.compress(json.dumps({"info": {"status": status}, "manifest": "kept"}).encode())
    labels = {"version": str(version), "status": status, "createdAt": "0", "rucket-run": run}
    data = {"release": base64.b64encode(base64.b64encode(packed)).decode()}
    return {"metadata": {"labels": labels}, "data": data}


def stateful_set(ready_count):
    counts = {"replicas": 3, "updatedReplicas": 3, "readyReplicas": ready_count}
    return {
        "kind": "StatefulSet",
        "metadata": {"generation": 1},
        "spec": {"replicas": 3},
        "status": {"observedGeneration": 1, **counts},
    }


def hook(phase):
    metadata = {"labels": {"job-name": "eu-remove-nodes"}}
    return {"kind": "Pod", "metadata": metadata, "spec": {}, "status": {"phase": phase}}


class Release:
    """A stand-in for `Pods` with a simulated clock."""

    release, namespace, title = "eu", "store", "release eu"

    def __init__(self, revisions, *workloads):
        self.revisions, self.workloads = revisions, workloads
        self.now_s, self.finishes_s, self.written = 0.0, None, None

    def get(self, kinds, _selector):
        if self.finishes_s is not None and self.now_s >= self.finishes_s:
            self.revisions = [revision(1, "deployed")]
        return {"items": self.revisions if kinds == "secrets" else self.workloads}

    def kubectl(self, *_, text):
        self.written = json.loads(text)

    def finish(self):
        def sleep(duration_s):
            self.now_s += duration_s

        finish_operation(self, 60, lambda: self.now_s, sleep)


@pytest.fixture(autouse=True)
def no_local_helm(monkeypatch):
    monkeypatch.setattr(helm_operations, "_helm_process", lambda _: None)


@pytest.mark.parametrize("status", PENDING)
def test_an_operation_that_died_on_this_machine_is_marked_as_failed_at_once(status):
    release = Release([revision(10, status, HERE), revision(9, "deployed")], stateful_set(0))

    release.finish()

    packed = base64.b64decode(base64.b64decode(release.written["data"]["release"]))
    record, labels = json.loads(gzip.decompress(packed)), release.written["metadata"]["labels"]
    assert (record["info"]["status"], record["manifest"]) == ("failed", "kept")
    assert (labels["version"], labels["status"], release.now_s) == ("10", "failed", 0)


@pytest.mark.parametrize("name", ["_BOOT_ID", "_PID_NAMESPACE"])
def test_a_machine_or_container_with_the_same_host_name_is_another_machine(
    name, tmp_path, monkeypatch
):
    (tmp_path / "other").write_text("another boot")
    monkeypatch.setattr(helm_operations, name, tmp_path / "other")
    release = Release([revision(1, "pending-install", HERE)], stateful_set(2))

    release.finish()

    assert release.now_s == HELM_TIMEOUT_S


@pytest.mark.parametrize(
    "revisions",
    [
        [revision(1, "pending-install", ELSEWHERE)],
        [revision(1, "deployed", HERE), revision(2, "pending-rollback", HERE)],
        [revision(1, "uninstalling", HERE)],
    ],
)
@pytest.mark.parametrize(
    ("workloads", "wait_s"),
    [
        ([stateful_set(3)], SETTLED_S),
        ([stateful_set(2)], HELM_TIMEOUT_S),
        ([stateful_set(3), hook("Pending")], HELM_TIMEOUT_S),
    ],
)
def test_another_operation_is_dead_when_helm_would_have_finished(revisions, workloads, wait_s):
    release = Release(revisions, *workloads)

    release.finish()

    assert release.written
    assert release.now_s == wait_s


@pytest.mark.parametrize(("pid", "workloads"), [(4711, []), (None, [hook("Running")])])
def test_a_running_operation_is_never_changed(pid, workloads, monkeypatch):
    monkeypatch.setattr(helm_operations, "_helm_process", lambda _: pid)
    release = Release([revision(1, "pending-upgrade", HERE if pid else ELSEWHERE)], *workloads)

    with pytest.raises(SubstrateError, match=r"still working on revision 1 \(pending-upgrade\)"):
        release.finish()
    release.finishes_s = release.now_s + 100
    release.finish()

    assert release.written is None


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("/usr/bin/helm upgrade --install eu chart --namespace store", True),
        ("helm rollback eu", True),
        ("helm upgrade eu chart --namespace=other", False),
        ("helm upgrade us chart -n store", False),
        ("helm history eu -n store", False),
        ("less helm upgrade eu", False),
        ("", False),
    ],
)
def test_a_helm_process_is_recognized_by_its_command_line(command, expected):
    assert is_helm_operation(command.split(), Pods("eu", "store")) == expected
