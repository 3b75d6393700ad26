"""`make finish`: from then on there is no way back. Servers are stood for."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from rucket_platform.errors import StackError
from rucket_platform.stacks.outputs import RegionOutputs
from rucket_platform.stacks.upgrades import finalize_upgrades
from tests.support.stub_server import StubHandler, StubServer


@contextmanager
def node(newest_version: int | None, finished: list[str]) -> Iterator[str]:
    """The endpoint of a node whose release knows that cluster version, where 3 is in force; None
    for one that says nothing of upgrades. It notes that its upgrade was finished.
    """

    class Node(StubHandler):
        def do_GET(self) -> None:
            is_known = newest_version is not None or "health" in self.path
            upgrade = {"is_finished": newest_version == 3, "newest_version": newest_version}
            self.respond_json(200 if is_known else 404, upgrade)

        def do_POST(self) -> None:
            finished.append(self.path)
            self.respond(200)

    with StubServer(Node) as server:
        yield server.url


def region(name: str, *endpoints: str) -> RegionOutputs:
    return RegionOutputs(name, endpoints, (), name, "root", "hush")


@pytest.mark.parametrize("before", [None, 3])
def test_no_upgrade_is_finished_before_all_nodes_have_it(before: int | None) -> None:
    """Else a region could not go back with the others, and one that wasn't upgraded would be told
    to be finished.
    """
    finished: list[str] = []
    with node(4, finished) as new, node(before, finished) as old:
        for regions in ([region("eu", new), region("us", old)], [region("us", old, new)]):
            with pytest.raises(
                StackError, match=r"nodes in us still run an earlier release\. Run `make"
            ):
                list(finalize_upgrades(regions))
        assert finished == []

        told = list(finalize_upgrades([region("eu", new), region("us", new)]))

    assert told == ["eu: the upgrade is finalized", "us: the upgrade is finalized"]
    assert finished == ["/_cluster/upgrade"] * 2
