"""What idle processes spend on their peers, and how they learn about failures."""

from __future__ import annotations

import queue
import threading
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING

import pytest

from rucket.config.tables.cluster import blob_address
from rucket.model.algorithms.health import Health
from rucket.model.algorithms.liveness import PATIENCE_MAX, SILENT_S, STARVED_S_MAX
from rucket.model.encoding.bind_address import NOWHERE
from rucket.model.names import BlobId
from rucket.net.clients.http_client import HttpClient
from rucket.net.cluster import link_session, peer_watch
from rucket.net.cluster.peer_watch import PeerMonitor
from rucket.net.cluster.replica_client import ReplicaClient
from rucket.runtime import activity
from rucket.runtime.system import SystemClock
from tests.support.polling import wait_until
from tests.unit.cluster.loopback_cluster import HOST, WAIT_S_MAX, Node, ServiceLoop

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable, Iterator
    from pathlib import Path

NEVER_S = 3600.0


class _Clock(SystemClock):
    """Runs only when the test says so."""

    now_s = 0.0

    def monotonic_s(self) -> float:
        return self.now_s


class _Process:
    """A process's clients for several peers, all of which are served by the same node."""

    def __init__(self, node: Node, watch: PeerMonitor, count: int, stack: ExitStack) -> None:
        self.watch = stack.enter_context(closing(watch))
        self.clock = _Clock()
        self.dial_count = 0
        self.clients = [
            stack.enter_context(closing(self._client(f"peer-{number}", node)))
            for number in range(count)
        ]

    def _client(self, name: str, node: Node) -> ReplicaClient:
        process = self

        class Counted(HttpClient):
            def open_socket(self) -> socket.socket:
                process.dial_count += 1
                return super().open_socket()

        http = Counted(f"https://{HOST}:{node.port}", WAIT_S_MAX, node.tls[1], "", self.clock)
        return ReplicaClient(name, http, self.clock, self.watch)

    def idle(self, seconds: int) -> None:
        for _ in range(seconds):
            self.clock.now_s += 1
            self.watch.check()

    def check_until(self, is_so: Callable[[], bool]) -> None:
        wait_until(
            lambda: bool(self.watch.check()) and is_so(), timeout_s=WAIT_S_MAX, pause_s_max=0.01
        )


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    monkeypatch.setattr(peer_watch, "CHECK_S", NEVER_S)
    with closing(ServiceLoop()) as loop:
        made = Node(tmp_path, "one", loop)
        made.start()
        yield made
        made.stop()


@pytest.fixture
def stack(node: Node) -> Iterator[ExitStack]:
    del node  # The clients must be closed before the node.
    with ExitStack() as made:
        yield made


def test_an_idle_gateway_sends_nothing(node: Node, stack: ExitStack) -> None:
    gateway = _Process(node, PeerMonitor(read_report=dict), 20, stack)

    gateway.idle(100)
    stack.close()

    assert gateway.dial_count == 0


def test_the_threads_of_a_process_do_not_grow_with_its_peers(node: Node, stack: ExitStack) -> None:
    before = set(threading.enumerate())
    process = _Process(node, PeerMonitor(), 20, stack)

    process.idle(1)
    for client in process.clients:
        assert client.read_first(BlobId(bytes(16)), 0, 1) is None
        client.queue_delete([BlobId(bytes(16))])

    def names() -> set[str]:
        new = set(threading.enumerate()) - before
        return {each.name for each in new if not each.name.startswith("blocking")}

    wait_until(lambda: names() <= {"peer-watch", "links"}, timeout_s=WAIT_S_MAX)
    assert sum(each.name == "links" for each in set(threading.enumerate()) - before) <= 1


def test_a_gateway_follows_the_report_of_the_process_that_sends_heartbeats(
    node: Node, stack: ExitStack
) -> None:
    report: dict[str, Health] = {}
    watcher = _Process(node, PeerMonitor(write_report=report.update), 1, stack)
    gateway = _Process(node, PeerMonitor(read_report=report.copy), 1, stack)
    (client,) = gateway.clients

    node.stop()
    watcher.idle(1)
    watcher.check_until(lambda: report == {"peer-0": Health.FAILED})
    gateway.check_until(lambda: client.liveness.is_down and client.liveness._probing.done())
    dial_count = gateway.dial_count
    gateway.idle(10)
    assert client.liveness._probing.done()
    assert gateway.dial_count == dial_count, "only the watcher probes a node that is down"

    node.start()
    watcher.check_until(lambda: report == {"peer-0": Health.HEALTHY})
    gateway.check_until(lambda: client.liveness.health is Health.HEALTHY)


def test_an_outdated_report_does_not_keep_a_running_peer_down(node: Node, stack: ExitStack) -> None:
    gateway = _Process(node, PeerMonitor(read_report=lambda: {"peer-0": Health.FAILED}), 1, stack)
    (client,) = gateway.clients
    client.liveness.mark_down(OSError("connection reset"))

    gateway.check_until(lambda: not client.is_unreachable)

    assert client.read_first(BlobId(bytes(16)), 0, 1) is None


def test_a_dormant_machine_checks_its_links_in_time_for_keep_alives(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(activity, "SERVER_POLL_S", 1e9)
    monkeypatch.setattr(link_session, "KEEP_ALIVE_S", 0.01)
    dormant, is_checked = activity.Activity(), threading.Event()
    dormant.start(0.0, may_be_dormant=True)

    def read_report() -> dict[str, Health]:
        is_checked.set()
        return {}

    with closing(PeerMonitor(read_report=read_report, activity=dormant)):
        assert is_checked.wait(WAIT_S_MAX)


def test_the_waits_of_consecutive_probes_add_up_in_a_starved_process(
    node: Node, stack: ExitStack
) -> None:
    timeouts: queue.SimpleQueue[TimeoutError] = queue.SimpleQueue()

    class Frozen(HttpClient):
        def open_socket(self) -> socket.socket:
            raise timeouts.get()

    clock, watch = _Clock(), stack.enter_context(closing(PeerMonitor(read_report=dict)))
    http = Frozen(f"https://{HOST}:{node.port}", WAIT_S_MAX, node.tls[1], "", clock)
    client = ReplicaClient("peer", http, clock, watch, patience=lambda: PATIENCE_MAX)
    stack.callback(client.close)
    client.liveness.mark_down(TimeoutError())

    verdicts = []
    for _ in range(2):
        watch.check()
        # A probe times out in real time, of which a starved process gets only a part.
        clock.now_s += 0.6 * PATIENCE_MAX * SILENT_S
        verdicts.append(watch.check()["peer"])
        timeouts.put(TimeoutError())
        client.liveness._probing.result(WAIT_S_MAX)

    assert verdicts == [Health.HEALTHY, Health.FAILED]


@pytest.mark.parametrize(("is_starved", "alive_s"), [(False, SILENT_S), (True, STARVED_S_MAX)])
def test_a_silent_peer_is_alive_while_it_waits_for_cpu_time(
    node: Node, stack: ExitStack, *, is_starved: bool, alive_s: float
) -> None:
    released = threading.Event()

    class Silent(HttpClient):
        def open_socket(self) -> socket.socket:
            released.wait()
            raise TimeoutError

    clock, watch = _Clock(), stack.enter_context(closing(PeerMonitor(read_report=dict)))
    http = Silent(f"https://{HOST}:{node.port}", WAIT_S_MAX, node.tls[1], "", clock)
    client = ReplicaClient("peer", http, clock, watch, is_waiting_for_cpu=lambda: is_starved)
    stack.callback(client.close)
    stack.callback(released.set)
    client.liveness.mark_down(TimeoutError())
    watch.check()

    clock.now_s += alive_s - 0.5
    assert watch.check()["peer"] is not Health.FAILED
    clock.now_s += SILENT_S + 1
    assert watch.check()["peer"] is Health.FAILED


def test_the_log_names_no_address_for_a_node_that_has_lost_its_address(
    node: Node, stack: ExitStack, caplog: pytest.LogCaptureFixture
) -> None:
    class Refusing(HttpClient):
        def open_socket(self) -> socket.socket:
            raise ConnectionRefusedError

    http = Refusing(f"https://{blob_address(NOWHERE)}", WAIT_S_MAX, node.tls[1], "", _Clock())
    client = stack.enter_context(closing(ReplicaClient("peer", http, _Clock())))

    client.liveness.mark_down(ConnectionRefusedError())

    assert "node peer is not responding: its address is unknown" in caplog.text
