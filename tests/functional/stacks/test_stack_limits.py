"""The limits of a stack's users and accounts, against a real server."""

import secrets

import pytest

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.limit_state import Limits
from rucket_platform.errors import TopologyError
from rucket_platform.provider.contents.user import UserKind
from rucket_platform.provider.iam.user import IamUserKind
from rucket_platform.provider.plan.declarations import declared_entries
from rucket_platform.provider.plan.execution import carry_out
from rucket_platform.provider.plan.observation import _Reader
from rucket_platform.provider.plan.planning import Action, Removal
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology.model import USER_LIMITS
from rucket_platform.topology.user_checks import check_users

_RATES = {"rate_limits": {"read_bytes_per_s": "1KiB"}}
each_user = pytest.mark.parametrize(
    "fields", [{"iam": True, **_RATES}, {"quota_bytes": "1GiB", "quota_objects": 0, **_RATES}]
)


@pytest.fixture
def region(target, root_credentials):
    keys = root_credentials.access_key, root_credentials.secret_key
    return Connection(target.endpoint, target.region, *keys)


def _topology(**user):
    node = {"name": "a", "port": 9000, "metrics_port": 9001, "devices": [{"path": "data"}]}
    topology = read_topology({"regions": [{"name": "eu", "nodes": [node], "users": [user]}]})
    check_users(topology, topology.regions[0], "regions[0]")
    return topology


class _Declared:
    def __init__(self, region, fields):
        self.region = region
        self.name = f"limited-{secrets.token_hex(4)}"
        topology = _topology(name=self.name, **fields)
        (user,), (self.entry,) = topology.regions[0].users, declared_entries(topology)["eu"]
        self.kind = (IamUserKind if user.is_iam else UserKind)(self.region)
        self.plain = {"user": self.name} | ({"key_count": 0} if user.is_iam else {})
        self.wanted = {key: it for key in USER_LIMITS if (it := getattr(user, key)) is not None}
        self.inputs = self.plain | self.wanted
        self.limits = Limits.of_user(AdminClient(self.region), self.name, is_iam=user.is_iam)
        _, self.state = self.kind.create(self.inputs)

    def stored(self):
        found = self.limits.observe(self.wanted)
        return {key: value for key, value in found.items() if value not in (None, {})}


@each_user
def test_limits_are_applied_refreshed_and_removed(region, fields):
    it = _Declared(region, fields)
    assert it.stored() == it.wanted
    assert it.kind.diff(it.kind.read(it.name, it.state, it.inputs).state, it.inputs) == {}

    it.limits.configure(dict.fromkeys(it.wanted) | {"rate_limits": {"read_requests_per_s": 1}})
    drifted = it.kind.read(it.name, it.state, it.inputs).state
    assert it.kind.diff(drifted, it.inputs).keys() == it.wanted.keys()
    state = it.kind.update(it.name, drifted, it.inputs)
    assert it.stored() == it.wanted

    assert it.kind.diff(state, it.plain).keys() == it.wanted.keys()
    it.kind.update(it.name, state, it.plain)
    assert it.stored() == {}


@each_user
def test_limits_that_were_never_declared_are_kept(region, fields):
    it = _Declared(region, fields)

    _, state = it.kind.create(it.plain)

    assert it.kind.diff(it.kind.read(it.name, state, it.plain).state, it.plain) == {}
    assert it.stored() == it.wanted


@each_user
def test_the_plan_removes_recorded_limits_without_the_pulumi_state(region, fields):
    it = _Declared(region, fields)
    removal = Removal(Action.RESET_SETTINGS, "eu", it.entry, it.entry.settings, "")

    carry_out(removal, it.region, (), ())

    assert it.stored() == {}
    with _Reader(AdminClient(it.region)) as reader:
        assert {*reader.find(it.entry, in_full=True).absent_settings} == it.wanted.keys()
    carry_out(Removal(Action.DELETE, "eu", it.entry), it.region, (), ())
    carry_out(removal, it.region, (), ())


def test_an_iam_user_has_no_quota():
    with pytest.raises(TopologyError, match="quota_bytes"):
        _topology(name="app", iam=True, quota_bytes=1)
