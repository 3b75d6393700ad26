"""What members say of each other, as far as a plan needs it."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Any, ClassVar

import pytest

from chaos.system.group import Group, Links
from chaos.system.stage import Stage
from rucket_platform.targets.target import Account, Target
from tests.support.stub_server import StubHandler, StubServer

if TYPE_CHECKING:
    from collections.abc import Iterator


class Member(StubHandler):
    """Knows that node-2 leads, and what node-1 lacks."""

    node: ClassVar[dict[str, Any]] = {}

    def do_GET(self) -> None:
        members = [{"name": "node-1", "role": "follower"}, {"name": "node-2", "role": "leader"}]
        known = {
            "/_cluster/status": {"members": members},
            "/_cluster/nodes": {"nodes": [self.node]},
        }
        self.respond_json(200, known[self.path])


@pytest.fixture
def group() -> Iterator[Group]:
    """Two members that answer, and one between them that takes connections and stands still."""
    with (
        StubServer(Member) as server,
        socket.create_server(("127.0.0.1", 0)) as still,
    ):
        ports = [server.server_port, still.getsockname()[1], server.server_port]
        account = Account("root", "key", "secret", "id")
        yield Group(
            [
                Stage(Target("it", (f"http://127.0.0.1:{port}",), "us-east-1", (account,)), ())
                for port in ports
            ],
            Links({}),
        )


def test_who_leads_is_known_though_one_stands_still(group: Group) -> None:
    """A fault that is to meet who leads begins in time."""
    assert group.current_leader() == 1


@pytest.mark.parametrize(
    ("role", "behind", "work", "is_filled"),
    [
        ("follower", 0, [0, 0, 3, 0], True),
        ("leader", 0, [0, 0, 0, 0], True),
        ("learner", 0, [0, 0, 0, 0], False),
        ("follower", 5, [0, 0, 0, 0], False),
        ("follower", 0, [2, 900, 0, 0], False),
        ("follower", 0, [0, 0, 0, 7], False),
        ("unreachable", None, None, False),
    ],
)
def test_a_member_is_filled_when_it_lacks_nothing(
    group: Group,
    monkeypatch: pytest.MonkeyPatch,
    role: str,
    behind: int | None,
    work: list[int] | None,
    is_filled: bool,  # noqa: FBT001 - a case
) -> None:
    """Until then no other one may be lost."""
    node = {"name": "node-1", "role": role, "behind_entries": behind, "work": work}
    monkeypatch.setattr(Member, "node", node)
    assert group.is_backfilled(0) is is_filled
