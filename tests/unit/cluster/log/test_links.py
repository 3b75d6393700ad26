"""The ways between members, and what is made of those who say nothing."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.cluster.consensus.messages import Handshake, encode_envelope
from rucket.cluster.log.links import Links
from rucket.ports.transport import ConnectionLostError
from tests.simulator.process import Process, SimulatedClock, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    import pytest


class _Peer:
    """Another member, and the ways to it: it greets whenever it is greeted, until it hangs."""

    def __init__(self, tasks: SimulatedTasks) -> None:
        self.tasks = tasks
        self.hangs = False
        self.refuses = ""
        self.connection_count = 0
        self._response_for: Any = None
        self._answers: list[bytes] = []

    async def connect(self, _: str) -> _Peer:
        """See `MemberTransport.connect`."""
        self.connection_count += 1
        if self.refuses:
            raise ConnectionLostError(self.refuses)
        return self

    async def listen(self, _: Any) -> _Peer:
        """See `MemberTransport.listen`."""
        return self

    def send(self, _: bytes) -> None:
        """See `Connection.send`."""
        if not self.hangs:
            self._answers.append(encode_envelope((1, Handshake("b/1", (), 0))))
            if self._response_for is not None:
                self._response_for.set_result(None)

    async def receive(self) -> list[bytes]:
        """See `Connection.receive`."""
        while not self._answers:
            self._response_for = self.tasks.promise()
            await self._response_for
        answers, self._answers = self._answers, []
        return answers

    def close(self) -> None:
        """See `Connection.close`."""


class _User:
    """The `LinkHandler` port."""

    def __init__(self) -> None:
        self.seen: list[str] = []

    def build_handshake(self) -> tuple[int, Handshake]:
        """See `LinkHandler.build_handshake`."""
        return 1, Handshake("a/1", (), 0)

    def handshake_received(self, greeting: Handshake, requested_s: float | None = None) -> None:
        """See `LinkHandler.handshake_received`."""

    def link_up(self, name: str) -> None:
        """See `LinkHandler.link_up`."""
        self.seen.append(f"{name} is there")

    def link_down(self, name: str) -> None:
        """See `LinkHandler.link_down`."""
        self.seen.append(f"{name} is gone")


def test_who_hangs_is_gone_though_its_connection_stays() -> None:
    """Who has nothing to say is there as long as it answers."""
    scheduler = Scheduler("links", Trace(None))
    process = Process(scheduler, "a")
    tasks, user = SimulatedTasks(process), _User()
    peer = _Peer(tasks)

    async def live() -> None:
        await Links(peer, ["b"], tasks, SimulatedClock(scheduler, "a"), user).start()  # type: ignore[arg-type]
        await tasks.sleep(60)
        assert user.seen == ["b/1 is there"]
        peer.hangs = True
        await tasks.sleep(12)
        assert user.seen == ["b/1 is there", "b/1 is gone"]
        assert peer.connection_count > 1
        peer.hangs = False
        await tasks.sleep(12)
        assert user.seen[-1] == "b/1 is there"

    try:
        scheduler.run(process, live())
    finally:
        scheduler.close()


def test_why_a_member_cant_be_reached_is_said_once(caplog: pytest.LogCaptureFixture) -> None:
    """Its other port may be open, so that nothing else tells of it."""
    scheduler = Scheduler("links", Trace(None))
    process = Process(scheduler, "a")
    tasks = SimulatedTasks(process)
    peer = _Peer(tasks)

    async def live() -> None:
        peer.refuses = "can't connect to b"
        await Links(peer, ["b"], tasks, SimulatedClock(scheduler, "a"), _User()).start()  # type: ignore[arg-type]
        await tasks.sleep(30)
        for reason in ("b has another secret", "can't connect to b") * 2:
            peer.refuses = reason
            await tasks.sleep(30)
        peer.refuses = ""
        await tasks.sleep(30)

    try:
        scheduler.run(process, live())
    finally:
        scheduler.close()

    assert [record.getMessage().rpartition(": ")[2] for record in caplog.records] == [
        "can't connect to b",
        "b has another secret",
        "the metadata connection to node b has been restored",
    ]


def test_a_node_that_is_known_before_the_start_is_connected_to_once() -> None:
    """Two connections to it would take turns in being the one that counts."""
    scheduler = Scheduler("links", Trace(None))
    process = Process(scheduler, "a")
    tasks = SimulatedTasks(process)
    peer = _Peer(tasks)

    async def live() -> None:
        links = Links(peer, [], tasks, SimulatedClock(scheduler, "a"), _User())  # type: ignore[arg-type]
        links.set_peers(["b"])
        await links.start()
        await tasks.sleep(1)

    try:
        scheduler.run(process, live())
    finally:
        scheduler.close()

    assert peer.connection_count == 1
