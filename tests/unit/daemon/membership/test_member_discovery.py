"""Members that find each other, and who they stay when something else is announced."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.config.settings import Settings
from rucket.config.tables.cluster import ClusterSettings
from rucket.daemon.membership import discovery
from rucket.daemon.membership.discovery import (
    DiscoveredCluster,
    await_members,
    build_finder,
    with_members,
    write_members,
)
from rucket.datadir.member_registry import MemberRegistry
from rucket.disk.os_disk import OsDisk
from rucket.model.encoding.bind_address import BindAddress
from rucket.model.errors import ConfigurationError, DataDirectoryError, OperatingError
from rucket.net.cluster.named_members import NamedMemberFinder
from rucket.ports.member_finder import FoundMembers, MemberFinder
from tests.support import ec2_server as ec2_mock
from tests.support.ec2_server import Instance

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

SECRET = "0123456789abcdef" * 2
THREE = {f"node-{number}": ("127.0.0.1", 9000 + 10 * number) for number in (2, 3, 1)}


class Announced(MemberFinder):
    """Shows one thing after the other; the last one stays."""

    def __init__(self, *looks: dict[str, tuple[str, int]] | str) -> None:
        self.looks: Sequence[dict[str, tuple[str, int]] | str] = looks
        self.look_count = 0

    def find(self) -> FoundMembers:
        look = self.looks[min(self.look_count, len(self.looks) - 1)]
        self.look_count += 1
        return FoundMembers({}, (look,)) if isinstance(look, str) else FoundMembers(look)


class Time:
    """A clock that goes on when somebody sleeps."""

    def __init__(self) -> None:
        self.now_s = 0.0

    def wall_ms(self) -> int:
        return int(self.now_s * 1000)

    def monotonic_s(self) -> float:
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self.now_s += seconds


def _await(finder: MemberFinder, time: Time | None = None):
    time = time or Time()
    return await_members(finder, 3, 60, time, time.sleep)


def test_a_node_waits_until_all_are_found_twice() -> None:
    """They are sorted, so that all members have the same list."""
    two = dict(list(THREE.items())[:2])
    other = {**two, "node-4": ("127.0.0.1", 9040)}
    finder = Announced("DNS is silent", {}, two, other, THREE)

    members = _await(finder)

    assert list(members) == ["node-1", "node-2", "node-3"]
    assert finder.look_count == 6


@pytest.mark.parametrize(
    ("look", "message"),
    [
        ("DNS is silent", r"expected 3 nodes but found 0 \(none\) within 60 s: DNS is silent"),
        ({"a": ("127.0.0.1", 1)}, r"but found 1 \(a\) within 60 s: start the missing nodes"),
        (
            {**THREE, "x": ("127.0.0.1", 1)},
            r"but found 4 \(node-1, node-2, node-3, x\) within 60 s: remove the extra nodes",
        ),
        ({**THREE, "node-3": ("127.0.0.1", 65535)}, "two consecutive ports"),
        ({"Under_score": ("127.0.0.1", 1)}, "'Under_score' is not a valid node name"),
    ],
)
def test_a_node_gives_up_and_says_what_is_missing(look, message) -> None:
    """After the time that is set."""
    time = Time()

    with pytest.raises(OperatingError, match=message):
        _await(Announced(look), time)

    assert time.now_s == 60


@pytest.fixture
def finder(monkeypatch):
    """Stands for DNS; its looks can be changed."""
    announced = Announced(THREE)
    monkeypatch.setattr(discovery, "build_finder", lambda _: announced)
    return announced


def _start(directory: Path, **cluster) -> DiscoveredCluster:
    said = {"discover": "dns:_x._tcp.store.test", "secret": SECRET, "node_id": "node-1", **cluster}
    settings = Settings(cluster=said, storage={"data_dir": directory})
    time = Time()
    settings = with_members(settings, time, time.sleep)
    write_members(settings)
    found = settings.cluster
    assert isinstance(found, DiscoveredCluster)
    return found


def test_a_later_start_needs_nobody_to_announce_anything(finder, tmp_path) -> None:
    """The members are written down at the first."""
    first = _start(tmp_path)
    finder.looks = ["DNS is silent"]

    second = _start(tmp_path)

    assert first.members == second.members
    assert list(second.members) == ["node-1", "node-2", "node-3"]
    assert str(second.bind_address) == "127.0.0.1:9010"
    assert second.is_enabled


def test_other_names_later_change_nothing_and_are_told(finder, tmp_path, capfd) -> None:
    """Neither at a start nor while it runs; nor does another number of them."""
    _start(tmp_path)
    finder.looks = [{"node-1": THREE["node-1"], "evil": ("127.0.0.1", 1)}]

    found = _start(tmp_path, expect_nodes=5)
    watch = found.watch()
    watch.check()
    watch.check()

    assert list(found.members) == ["node-1", "node-2", "node-3"]
    said = capfd.readouterr()
    text = said.out + said.err
    assert (
        text.count("ignoring discovered nodes that do not belong to the cluster") == 2
    )  # by the start, and once by the watch
    assert "evil" in text
    assert "cluster.expect_nodes is ignored" in text


def test_a_member_that_has_moved_is_reached_there_at_once(finder, tmp_path) -> None:
    """By all processes, without a new start: pods get new addresses."""
    found = _start(tmp_path)
    assert found.members["node-2"] == BindAddress("127.0.0.1", 9020)
    finder.looks = [{"node-2": ("127.0.0.2", 9021)}]

    found.watch().check()

    assert found.members["node-2"] == BindAddress("127.0.0.2", 9021)
    assert found.members["node-3"] == BindAddress("127.0.0.1", 9030)
    assert len(found.members) == 3
    finder.looks = ["DNS is silent"]
    assert _start(tmp_path).members["node-2"] == BindAddress("127.0.0.2", 9021)


def test_a_node_may_take_the_last_address_of_an_absent_node(finder, tmp_path) -> None:
    _start(tmp_path)
    finder.looks = [{"node-1": THREE["node-1"], "node-2": THREE["node-3"]}]

    members = _start(tmp_path).members

    assert members["node-2"] == BindAddress(*THREE["node-3"])
    assert members["node-3"] == discovery.NOWHERE
    finder.looks = [{**THREE, "node-2": THREE["node-3"], "node-3": THREE["node-2"]}]
    assert _start(tmp_path).members["node-3"] == BindAddress(*THREE["node-2"])


def test_a_node_that_was_added_later_is_followed_as_well(finder, tmp_path) -> None:
    """Once the cluster has it: a name that is only announced is still nobody's."""
    found = _start(tmp_path)
    added, evil = ("127.0.0.4", 9040), ("127.0.0.5", 9050)
    finder.looks = [{**THREE, "node-4": added, "evil": evil}]

    found.watch().check(["node-1", "node-4"])

    assert found.members["node-4"] == BindAddress(*added)
    assert list(found.members) == ["node-1", "node-2", "node-3", "node-4"]
    finder.looks = [{"node-4": ("127.0.0.6", 9040)}]
    assert _start(tmp_path).members["node-4"] == BindAddress("127.0.0.6", 9040)


@pytest.mark.usefixtures("finder")
def test_who_is_not_among_those_found_is_told_at_once(tmp_path) -> None:
    """And nothing is written down."""
    with pytest.raises(ConfigurationError, match="name, 'node-9', is not among"):
        _start(tmp_path, node_id="node-9")

    assert _start(tmp_path).node_id == "node-1"


def test_a_node_without_a_name_has_that_of_its_host(finder, tmp_path, monkeypatch) -> None:
    """As pods have; else it is the one at an address of this machine."""
    monkeypatch.setattr(discovery.socket, "gethostname", lambda: "Node-2.store.test")
    assert _start(tmp_path / "a", node_id="").node_id == "node-2"

    monkeypatch.setattr(discovery.socket, "gethostname", lambda: "elsewhere")
    elsewhere = {name: ("192.0.2.1", port) for name, (_, port) in THREE.items()}
    finder.looks = [{**elsewhere, "node-3": THREE["node-3"]}]
    assert _start(tmp_path / "b", node_id="").node_id == "node-3"


def test_a_node_behind_another_address_listens_at_all_of_its_own(finder, tmp_path) -> None:
    """Unless it is said where."""
    finder.looks = [{**THREE, "node-1": ("192.0.2.1", 9010)}]

    assert str(_start(tmp_path).bind_address) == "0.0.0.0:9010"
    assert str(_start(tmp_path, bind="127.0.0.1:7000").bind_address) == "127.0.0.1:7000"


def test_two_members_at_one_address_are_no_region(finder, tmp_path) -> None:
    """One of them would be asked for both."""
    finder.looks = [{**THREE, "node-1": THREE["node-2"]}]

    with pytest.raises(
        ConfigurationError, match=r"do not form a valid cluster: .*would use the same port"
    ):
        _start(tmp_path)


@pytest.mark.usefixtures("finder")
def test_a_damaged_register_is_no_reason_to_forget_members(tmp_path) -> None:
    """Who runs goes on; the next start is refused, rather than finding others."""
    found = _start(tmp_path)
    path = tmp_path / "state" / "members.json"
    path.write_text(path.read_text().replace("node-1", "node-7"))

    assert list(found.members) == ["node-1", "node-2", "node-3"]
    with pytest.raises(DataDirectoryError, match=r"members\.json.*Remove that file"):
        _start(tmp_path)


def test_a_server_without_discovery_asks_nobody(finder, tmp_path) -> None:
    """Nor does it write anything."""
    settings = Settings(storage={"data_dir": tmp_path})

    assert with_members(settings, Time(), Time().sleep) is settings
    assert finder.look_count == 0
    assert not list(tmp_path.iterdir())


def test_tags_are_asked_for_with_the_keys_that_are_set(tmp_path) -> None:
    """The secret may be in a file, which has to hold one."""
    secret_file = tmp_path / "secret"
    secret_file.write_text(f"{ec2_mock.SECRET_KEY}\n")
    with ec2_mock.ec2_server() as api:
        api.instances = [Instance("i-1", "10.0.0.1", "", {"rucket": "store", "Name": "node-1"})]
        ec2 = {
            "url": api.url,
            "region": ec2_mock.REGION,
            "access_key": ec2_mock.ACCESS_KEY,
            "secret_key_file": secret_file,
            "name_tag": "Name",
        }
        cluster = ClusterSettings(discover="ec2:rucket=store", secret=SECRET, ec2=ec2)

        found = build_finder(cluster).find()

        assert found == FoundMembers({"node-1": ("10.0.0.1", 9002)})
        secret_file.write_text("\n")
        with pytest.raises(
            ConfigurationError, match=r"secret_key_file: .* does not contain a valid secret"
        ):
            build_finder(cluster)


@pytest.mark.parametrize(
    ("indexed", "name"),
    [
        ([], "real"),
        (["node-1", "node-2", "real"], "real"),
        (None, "node-3"),
        (list(THREE), "node-3"),
        (["node-1", "node-2"], "node-3"),
    ],
)
def test_a_guessed_name_is_corrected_unless_the_index_contradicts(tmp_path, indexed, name) -> None:
    registry = MemberRegistry(OsDisk(), str(tmp_path / "members.json"))
    registry.write({each: BindAddress(*address) for each, address in THREE.items()})
    answers = {THREE["node-3"]: "real"}
    finder = NamedMemberFinder(Announced(THREE), "node-1", lambda each: answers.get(each, ""))

    discovery.MemberWatch(finder, registry, "node-1").check(indexed)

    assert set(registry.read()) == {"node-1", "node-2", name}
