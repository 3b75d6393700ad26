"""A destroy must not erase the only copy of a key that an outside backup needs."""

import pytest

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.guards import master_keys
from rucket_platform.provider.guards.master_keys import MasterKeysKind
from rucket_platform.stacks.outputs import DeploymentOutputs, RegionOutputs
from rucket_platform.stacks.recovery_secrets import (
    collect_secrets,
    guard_older_state,
    save_secrets,
)
from rucket_platform.stacks.workspace import Workspace

KIND = MasterKeysKind()
DEPLOYMENT = DeploymentOutputs((RegionOutputs("eu", (), (), "eu", "root", "secret"),))
REFUSAL = "would erase the master keys that the backups in s3://backups/eu need"


class Stack:
    def __init__(self, directory):
        self.workspace = Workspace(directory, directory / ".rucket", "prod")
        layout = {"name": "eu", "s3_region": "eu", "nodes": ["a"], "directory": str(directory)}
        self._layouts = [layout]
        self.keys = self.rotate(1)
        inputs = {"layouts": self._layouts, "key_version": 1, "stack": "prod", "data": "delete"}
        inputs |= {"outside_backups": ["s3://backups/eu"], "stored": True}
        self.guard = KIND.create({**inputs, "key_digests": []})[1]

    def rotate(self, version):
        return KIND.create({"layouts": self._layouts, "key_version": version})[1]

    def save(self, name):
        resources = [{"type": KIND.token, "outputs": one} for one in (self.keys, self.guard)]
        document = collect_secrets("prod", DEPLOYMENT, resources)
        save_secrets(self.workspace, document, self.workspace.infra / name)


@pytest.fixture
def stack(tmp_path, monkeypatch):
    monkeypatch.setenv("RUCKET_STATE_DIR", str(tmp_path / ".rucket"))
    monkeypatch.setattr(master_keys, "is_destroying", lambda: True)
    return Stack(tmp_path)


def test_a_destroy_is_refused_until_the_newest_key_is_saved(stack):
    with pytest.raises(ResourceRefused, match=REFUSAL):
        KIND.delete("", stack.guard)
    stack.save("first")
    KIND.delete("", stack.guard)

    stack.rotate(2)

    with pytest.raises(ResourceRefused, match=REFUSAL):
        KIND.delete("", stack.guard)
    stack.save("second")
    KIND.delete("", stack.guard)


def test_a_key_that_only_the_state_has_must_be_saved_too(stack):
    stack.save("first")

    with pytest.raises(ResourceRefused, match=REFUSAL):
        KIND.delete("", {**stack.guard, "key_digests": ["0123456789abcdef"]})


def test_the_guard_allows_what_erases_no_key(stack, monkeypatch, tmp_path):
    KIND.delete("", {**stack.guard, "data": "keep"})
    monkeypatch.setattr(master_keys, "is_destroying", lambda: False)
    KIND.delete("", stack.guard)

    assert stack.keys["keys"][0]["master_key"] in (tmp_path / "a/master-keys.json").read_text()


def test_the_guard_holds_no_key_and_never_drifts(stack):
    assert stack.guard["keys"] == []
    assert KIND.diff(KIND.read("", stack.guard, stack.guard).state, stack.guard) == {}


def test_plain_pulumi_finds_the_receipt_of_a_standalone_stack_file(stack, monkeypatch):
    stack.save("first")
    project = stack.workspace.state / "pulumi/projects/prod"
    project.mkdir(parents=True)
    monkeypatch.delenv("RUCKET_STATE_DIR")
    monkeypatch.chdir(project)

    KIND.delete("", stack.guard)


def test_down_also_protects_a_state_without_the_guard(stack):
    node = {"region": "eu", "data": "delete", "sections": {"backup": {"target": "s3://backups/eu"}}}
    resources = [
        {"type": KIND.token, "outputs": stack.keys},
        {"type": "rucket:platform:Node", "outputs": node},
    ]

    with pytest.raises(ResourceRefused, match=REFUSAL):
        guard_older_state(stack.workspace, resources, lambda: DEPLOYMENT)
    stack.save("first")
    guard_older_state(stack.workspace, resources, lambda: DEPLOYMENT)
