"""Users who go on at another node, against small HTTP servers of the standard library."""

from contextlib import ExitStack

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.clients.store import Store
from loadtests.bench.cluster.clients import READ, WRITE, ClusterUsers
from tests.support.stub_server import StubHandler, StubServer


class Node(StubHandler):
    """Keeps what it is given, with all other nodes; refuses while it has no majority."""

    protocol_version = "HTTP/1.1"
    kept: dict[str, bytes] = {}  # noqa: RUF012 -- of the region
    refusing_ports: set[int] = set()  # noqa: RUF012 -- of the region

    def do_PUT(self) -> None:
        body = self.read_body()
        if not self._refuses():
            self.kept[self.path] = body
            self.respond(200)

    def do_GET(self) -> None:
        if not self._refuses():
            self.respond(200, self.kept[self.path])

    def _refuses(self) -> bool:
        refuses = self.server.server_address[1] in self.refusing_ports
        if refuses:
            self.respond(503)
        return refuses


def test_a_request_counts_with_all_its_tries() -> None:
    """What one node refuses another one does, and the user has waited for both."""
    with ExitStack() as stack:
        ports = [stack.enter_context(StubServer(Node)).server_port for _ in range(3)]
        endpoint = Endpoint(
            "3 nodes", "127.0.0.1", ports[0], "key", "secret", "r", tuple(ports[1:])
        )
        with ClusterUsers(Store(endpoint), 3) as users:
            users.await_each(READ, users.now_s())
            Node.refusing_ports.add(ports[1])
            refused_s = users.now_s()
            users.await_each(WRITE, refused_s)
            ended_s = users.now_s()

    seen = users.between(refused_s, ended_s)
    tried_again = [request for request in seen if request.failure_count]
    assert all(request.is_done for request in users.requests)
    assert tried_again
    assert min(request.duration_s for request in tried_again) >= 0.05
