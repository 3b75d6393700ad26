"""A change of the cluster secret keeps every key usable, wherever it is interrupted."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from rucket.config.tables.cluster import ClusterSettings
from rucket.daemon.wiring.replicated_log import shared_sealing_key
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.jobs.keys import secret_change
from rucket.jobs.keys.secret_change import SecretChange
from rucket.model.errors import ConfigurationError, DeviceError
from rucket.model.rotating_key import accepted_keys
from rucket.ports.monitoring import NodeStatus
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.service.admin.cluster_secrets import report_secrets
from rucket.service.identity.resealing import find_stale_secrets
from rucket.state.commands import ResealSecrets
from tests.unit.service.sessions.store import Store, reading, service_key_caller

OLD, NEW = "old" * 11, "new" * 11


def _settings(*secrets):
    peers = [f"{name}=127.0.0.1:{port}" for name, port in (("a", 10), ("b", 20), ("c", 30))]
    return ClusterSettings(node_id="a", peers=peers, secret=OLD, active_secrets=secrets)


class _Node:
    """The node `a`. Its peer `b` reports `peer_ids`, and is down if that is None."""

    def __init__(self, runner, path):
        self.store, self.directory = Store(runner), DataDirectory(str(path), OsDisk())
        self.directory.prepare(SystemClock(), SystemRandom())
        self.start("initial")
        user = self.store.user("ada", reading("a/"))
        self.callers = [user, user.session(), service_key_caller(user)]

    def start(self, *secrets):
        settings = _settings(*secrets)
        self.key = self.directory.ensure_sealing_key(SystemRandom(), shared_sealing_key(settings))
        self.ids = self.peer_ids = settings.secret_ids
        self.store.restart(sealing_key=self.key)

    def nodes(self):
        return ["a", "b"]

    def status(self, name):
        if name == "a":
            needs_others = self.directory.needs_other_sealing_keys()
            return NodeStatus(secret_ids=self.ids, needs_other_secrets=needs_others)
        if self.peer_ids is None:
            raise DeviceError("the node is down")
        return NodeStatus(secret_ids=self.peer_ids)

    def step(self, register_secret=lambda: None):
        release = self.directory.release_other_sealing_keys
        change = SecretChange(self.store.gateway, self, self.ids, register_secret, release)
        self.store.runner.run(change.step())

    def report(self):
        cluster = SimpleNamespace(read_barrier=lambda: asyncio.sleep(0))
        parts = {
            it: getattr(self.store.gateway, it) for it in ("index", "tasks", "clock", "random")
        }
        settings = self.store.gateway.settings
        context = SimpleNamespace(**parts, settings=settings, cluster=cluster, monitoring=self)
        return self.store.runner.run(report_secrets(context))

    def stale(self, key):
        index = self.store.gateway.index
        return index.read(lambda rows: find_stale_secrets(rows, key, SystemRandom()))

    def accepts_all_callers(self):
        return {each.get() for each in self.callers} == {"ok"}

    def complete_change(self):
        self.start(NEW, "initial")
        self.step()
        self.step()
        self.start(NEW)


@pytest.fixture
def node(tmp_path):
    with asyncio.Runner() as runner:
        yield _Node(runner, tmp_path)


def test_the_old_secret_decrypts_nothing_after_the_change(node):
    old_key, old_id = node.key, node.ids[0]

    node.complete_change()

    assert node.accepts_all_callers()
    assert (node.report().state, node.report().retired) == ("complete", (old_id,))
    assert len(node.stale(old_key).unreadable) == 2
    with pytest.raises(ConfigurationError, match="does not match the cluster's key"):
        node.start("initial")


@pytest.mark.parametrize("peer_secrets", [None, ("initial", NEW), (NEW,)])
def test_nothing_is_released_while_a_node_is_down_or_has_other_secrets(node, peer_secrets):
    node.start(NEW, "initial")
    node.peer_ids = peer_secrets and _settings(*peer_secrets).secret_ids

    node.step()
    node.step()

    assert len(node.stale(node.key).resealed) == 3
    assert node.report().state == "waiting"
    with pytest.raises(ConfigurationError, match="is not complete"):
        node.start(NEW)


@pytest.mark.parametrize("final", [(NEW, "initial"), ("initial", NEW)], ids=["resumed", "undone"])
@pytest.mark.parametrize("commit_count", range(4))
def test_an_interrupted_change_loses_no_key(node, monkeypatch, commit_count, final):
    monkeypatch.setattr(secret_change, "SECRETS_PER_COMMAND", 1)
    node.start(NEW, "initial")
    gateway, remaining = node.store.gateway, iter(range(commit_count))

    async def commit(command):
        if next(remaining, None) is None:
            raise DeviceError("killed")
        return await gateway.commits.commit(command)

    node.store.gateway = replace(gateway, commits=SimpleNamespace(commit=commit))
    with pytest.raises(DeviceError, match="killed"):
        node.step()
        node.step()

    assert accepted_keys(node.directory.read_sealing_key()) == accepted_keys(node.key)
    node.start(*final)
    assert node.accepts_all_callers()
    assert node.report().state == "waiting"
    with pytest.raises(ConfigurationError, match="is not complete"):
        node.start(final[0])
    node.step()
    node.step()
    assert node.report().state == "removable"
    node.start(final[0])
    assert node.accepts_all_callers()
    assert node.report().state == "complete"


def test_the_old_secret_is_needed_until_the_database_is_claimed(node):
    def fail():
        raise DeviceError("the database is down")

    node.start(NEW, "initial")
    node.step()
    with pytest.raises(DeviceError):
        node.step(fail)

    assert node.report().state == "waiting"
    assert node.directory.needs_other_sealing_keys()


def test_a_late_command_does_not_restore_a_deleted_key(node):
    node.start(NEW, "initial")
    command = ResealSecrets(bytes(16), tuple(node.stale(node.key).resealed))
    user, session, _ = node.callers
    node.store.root.do("DeleteAccessKey", UserName="ada", AccessKeyId=user.key)
    node.store.revoke(all=True)

    node.store.runner.run(node.store.gateway.commits.commit(command))

    assert (user.get(), session.get()) == ("InvalidAccessKeyId", "InvalidToken")


def test_a_configured_sealing_key_that_the_old_secret_reveals_is_reported(node):
    old_key = node.key
    for secrets in ((NEW, "initial"), (NEW,)):
        node.ids = node.peer_ids = _settings(*secrets).secret_ids
        node.store.restart(sealing_key=old_key)
        node.step()

        assert "auth.sealing_key" in node.report().waiting_for


def test_a_key_under_an_unknown_secret_is_reported(node):
    node.complete_change()
    node.store.restart(sealing_key=shared_sealing_key(_settings("initial")))
    late = node.store.user("late")
    node.start(NEW)

    assert late.key in node.report().waiting_for
