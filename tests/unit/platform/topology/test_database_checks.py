"""The stack file's checks of the `database` settings."""

import pytest

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.stack_config import read_topology
from tests.unit.platform.topologies import members, region, topology

URL = "postgresql://rucket@127.0.0.1:5432/rucket"
SETTINGS = {"database": {"url": URL}}


def _two_regions(**second):
    eu, us = {"name": "eu", "nodes": members(1, 2, 3)}, {"name": "us", "nodes": members(4, 5, 6)}
    return topology(regions=[eu, us | second], settings=SETTINGS)


@pytest.mark.parametrize(
    "url",
    [URL.replace("@", ":hunter2@"), f"{URL}?password=hunter2", f"{URL}?%70assword =hunter2"],
)
def test_a_password_in_the_url_is_refused_without_being_shown(url):
    with pytest.raises(TopologyError, match="must not contain a password") as refusal:
        read_topology(region(nodes=members(1, 2, 3), settings={"database": {"url": url}}))

    assert "hunter2" not in str(refusal.value)


def test_a_single_node_cannot_use_a_database():
    with pytest.raises(TopologyError, match="at least three nodes"):
        read_topology(region(settings=SETTINGS))


def test_a_node_cannot_have_its_own_database():
    with pytest.raises(TopologyError, match="the same on all nodes"):
        read_topology(region(nodes=members(1, 2, 3, settings=SETTINGS)))


def test_two_local_regions_cannot_share_a_database():
    with pytest.raises(TopologyError, match="region eu uses the same database"):
        read_topology(_two_regions())


@pytest.mark.parametrize("url", ["", f"{URL}_us"])
def test_another_region_may_use_another_database_or_none(url):
    assert len(read_topology(_two_regions(settings={"database": {"url": url}})).regions) == 2
