"""Rate limits and account quotas on real servers, in every mode.

Each bound on a rate depends on the elapsed time, so a slow machine cannot make a test fail.
"""

import json
import os
import signal
import time
from collections import Counter
from contextlib import ExitStack

import pytest

from tests.support.polling import wait_until
from tests.support.raw_http import RawClient
from tests.support.server import ROOT, start_together
from tests.support.store_modes import servers_of

pytestmark = pytest.mark.slow

MIB = 1024 * 1024
LIMITS = "/_admin/v1/buckets/{}/rate-limits"


@pytest.fixture(scope="module", params=["server", 4, "cluster", "database", "regions"])
def server(request, tmp_path_factory):
    with ExitStack() as stack:
        servers = servers_of(request.param, tmp_path_factory.mktemp("limits"), stack)
        servers[0].config["server"]["workers"] = 2
        start_together(servers, stack)
        yield servers[0]


def send(server, method, target, body=b""):
    """Uses a new connection, so that the requests reach all gateways."""
    with RawClient(server.endpoint, server.region, ROOT) as client:
        return client.request(method, target, body=body)


def succeed(server, method, target, body=b""):
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    wait_until(lambda: send(server, method, target, data).status < 300, target, retry_on=(OSError,))


@pytest.mark.parametrize(("method", "kind"), [("GET", "read"), ("PUT", "write")])
def test_all_gateways_share_one_allowance(server, method, kind):
    body = b"data" if method == "PUT" else b""
    succeed(server, "PUT", f"/{kind}")
    succeed(server, "PUT", f"/{kind}/key", b"data")
    for _ in range(10):  # The gateways cache the response, and the absence of limits.
        succeed(server, method, f"/{kind}/key", body)
    succeed(server, "PUT", LIMITS.format(kind), {f"{kind}_requests_per_s": 5})
    succeed(server, "GET", LIMITS.format(kind))
    started_s = time.perf_counter()
    statuses = Counter(send(server, method, f"/{kind}/key", body).status for _ in range(15))
    assert statuses == {200: 15}
    assert statuses[200] <= 5 * (1 + time.perf_counter() - started_s) + 1


def test_a_crowd_above_a_limit_is_refused_and_reported(server):
    succeed(server, "PUT", "/crowd")
    succeed(server, "PUT", LIMITS.format("crowd"), {"write_requests_per_s": 1})
    with ExitStack() as stack:
        clients = [
            stack.enter_context(RawClient(server.endpoint, server.region, ROOT)) for _ in range(60)
        ]
        for client in clients:
            client.send("PUT", "/crowd/key", {}, b"data")
        assert {client.receive().status for client in clients} == {200, 503}

    def is_reported():
        limits = json.loads(send(server, "GET", "/_admin/v1/reached-limits").body)["limits"]
        return any(each["name"] == "crowd" and each["refused_requests"] for each in limits)

    wait_until(is_reported, "the report of the limit", 120)


def test_transfers_are_paced(server):
    body = os.urandom(3 * MIB)
    succeed(server, "PUT", "/paced")
    rates = {"read_bytes_per_s": MIB, "write_bytes_per_s": MIB}
    succeed(server, "PUT", LIMITS.format("paced"), rates)
    for method, sent, expected in (("PUT", body, b""), ("GET", b"", body)):
        started_s = time.perf_counter()
        response = send(server, method, "/paced/key", sent)
        assert (response.status, response.body) == (200, expected)
        assert time.perf_counter() - started_s > 1.9


def test_an_account_quota_covers_all_buckets(server):
    quota = "/_admin/v1/accounts/root/quota"
    for bucket in ("first", "second"):
        succeed(server, "PUT", f"/{bucket}")
    succeed(server, "PUT", quota, {"max_bytes": 2**40})
    used_bytes = json.loads(send(server, "GET", quota).body)["used_bytes"]
    succeed(server, "PUT", quota, {"max_bytes": used_bytes + 10})
    assert send(server, "PUT", "/first/key", bytes(6)).status == 200
    for size_bytes in (5, MIB):
        assert send(server, "PUT", "/second/key", bytes(size_bytes)).code == "QuotaExceeded"
    assert send(server, "DELETE", "/first/key").status == 204
    assert send(server, "PUT", "/second/key", bytes(10)).status == 200
    succeed(server, "DELETE", quota)


@pytest.mark.parametrize("server", ["server"], indirect=True)
def test_the_place_of_an_upload_is_free_after_its_gateway_is_killed(server):
    succeed(server, "PUT", "/killed")
    succeed(server, "PUT", LIMITS.format("killed"), {"write_bytes_per_s": 20_000})
    with RawClient(server.endpoint, server.region, ROOT) as client:
        client.send("PUT", "/killed/key", {}, bytes(MIB))
        wait_until(lambda: 'name="killed"' in server.metrics(), "the delay", 120)
        for pid in server.pids("gateway"):
            os.kill(pid, signal.SIGKILL)
    succeed(server, "GET", "/killed")
    assert send(server, "PUT", "/killed/key", bytes(20_000)).status == 200
