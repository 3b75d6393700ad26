"""Load balancers return to a real region only when it has the writes of the other region."""

import re
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPException

import pytest

from rucket_platform.clients.front_control import PinRequest, read_routing, send_request
from rucket_platform.clients.health import Health, probe, probe_region
from tests.support.certificates import write_certificate
from tests.support.clients import SINGLE_ATTEMPT, boto_client
from tests.support.paths import REPOSITORY
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.server import LOOPBACK, free_ports

EU, US = NAMES
_BUCKET = "photos"


@pytest.fixture
def regions(tmp_path):
    with ExitStack() as stack:
        found = Regions(tmp_path)
        client, _ = found.start(stack)
        client.create_bucket(Bucket=_BUCKET)
        client.put_object(Bucket=_BUCKET, Key="old", Body=b"old")
        found.await_same(_BUCKET)
        yield found


def _replication(regions, name, action):
    """Pauses or resumes the changes that a region sends."""
    endpoint = regions.servers[name].endpoint
    rucket_output("admin", "job", action, "region-replication", "-e", endpoint)
    if action == "pause":
        metric = 'rucket_job_paused{job="region-replication"} 1.0'
        wait_until(lambda: metric in regions.servers[name].metrics())


def _caught_up(server, query=""):
    with closing(HTTPConnection(*server.address, timeout=30)) as connection:
        connection.request("GET", f"/minio/health/caught-up{query}")
        return connection.getresponse().status


def _region_at(url):
    return probe_region(url, timeout_s=5)[1]


@contextmanager
def _front(endpoints, *options):
    (port,) = free_ports(1)
    url = f"{endpoints[0].partition(':')[0]}://{LOOPBACK}:{port}"
    command = [sys.executable, "-m", "rucket_platform.front", "--bind", f"{LOOPBACK}:{port}"]
    command += ["--region", f"eu={endpoints[0]}", "--region", f"us={endpoints[1]}"]
    with subprocess.Popen([*command, "--check-interval-s", "0.1", *options]) as process:
        try:
            wait_until(lambda: _region_at(url), "the load balancer")
            yield url
        finally:
            process.send_signal(signal.SIGKILL)


def test_the_route_reports_missing_writes_and_unreachable_regions(regions):
    eu = regions.servers[EU]
    wait_until(lambda: _caught_up(eu, f"?from={US}") == 200)
    assert _caught_up(eu, "?from=mars") == 404
    _replication(regions, US, "pause")
    regions.client(US).put_object(Bucket=_BUCKET, Key="new", Body=b"new")

    assert _caught_up(eu, f"?from={US}") == 503
    wait_until(lambda: _caught_up(eu) == 503)

    _replication(regions, US, "resume")
    wait_until(lambda: _caught_up(eu) == 200)
    assert regions.client(EU).get_object(Bucket=_BUCKET, Key="new")["Body"].read() == b"new"

    regions.servers[US].kill()
    assert _caught_up(eu, "?from=*") == 503
    wait_until(lambda: _caught_up(eu) == 200)


def test_clients_return_with_all_writes_although_the_load_balancer_restarts(regions, tmp_path):
    eu, endpoints = regions.servers[EU], [each.endpoint for each in regions.servers.values()]
    with _front(endpoints) as url:
        eu.kill()
        wait_until(lambda: _region_at(url) == US)
        _replication(regions, US, "pause")
        boto_client(eu, "s3", endpoint_url=url).put_object(Bucket=_BUCKET, Key="new", Body=b"new")
        eu.start()

    with _front(endpoints, "--state-dir", tmp_path / "front") as url:
        client = boto_client(eu, "s3", endpoint_url=url, config=SINGLE_ATTEMPT)
        assert client.get_object(Bucket=_BUCKET, Key="new")["Body"].read() == b"new"
        _replication(regions, US, "resume")
        wait_until(lambda: read_routing(tmp_path / "front").active == "eu")
        regions.servers[US].kill()

        assert client.get_object(Bucket=_BUCKET, Key="new")["Body"].read() == b"new"


@pytest.mark.slow
def test_a_planned_switch_fails_no_request_of_an_sdk_over_tls(tmp_path):
    write_certificate(tmp_path, LOOPBACK)
    regions, is_over = Regions(tmp_path), threading.Event()
    endpoints = [each.endpoint.replace("http", "https") for each in regions.servers.values()]
    with ExitStack() as stack:
        for server in regions.servers.values():
            server.config["server"] |= {
                "tls_cert": str(tmp_path / "cert.pem"),
                "tls_key": str(tmp_path / "key.pem"),
            }
            server.spawn()
            stack.callback(server.kill)
        wait_until(lambda: all(probe(it, timeout_s=2) is Health.READY for it in endpoints))
        url = stack.enter_context(_front(endpoints, "--state-dir", tmp_path / "front"))
        client = boto_client(server, "s3", endpoint_url=url, verify=str(tmp_path / "cert.pem"))
        client.create_bucket(Bucket=_BUCKET)
        counts = dict.fromkeys("abcd", 0)

        def count_up(key):
            while not is_over.is_set():
                body = b"%d " % counts[key] * 10_000
                client.put_object(Bucket=_BUCKET, Key=key, Body=body)
                assert client.get_object(Bucket=_BUCKET, Key=key)["Body"].read() == body
                counts[key] += 1
                time.sleep(0.02)  # The regions must be able to keep up.

        pool = stack.enter_context(ThreadPoolExecutor(len(counts)))
        stack.callback(is_over.set)
        clients = [pool.submit(count_up, key) for key in counts]
        for region in ("us", "eu") * 2:
            goal = max(counts.values()) + 5
            wait_until(
                lambda goal=goal: min(counts.values()) > goal or any(it.done() for it in clients)
            )
            answer = send_request(tmp_path / "front", PinRequest(region, 60))
            assert (answer.active, answer.refusal) == (region, "")
        is_over.set()

        for each in clients:
            each.result()


@pytest.mark.slow
def test_the_haproxy_of_the_manual_returns_to_a_region_that_has_caught_up(regions, tmp_path):
    (port,), (eu, us) = free_ports(1), regions.servers.values()
    page = (REPOSITORY / "docs/guides/proxies.md").read_text()
    text = re.search(r"```haproxy\n(global.*?)```", page, re.DOTALL)[1]
    for old, new in {
        ":443": f"{LOOPBACK}:{port}",
        "10.0.0.11:9000": f"{LOOPBACK}:{eu.address[1]}",
        "10.1.0.11:9000": f"{LOOPBACK}:{us.address[1]}",
    }.items():
        text = text.replace(old, new)
    config, log, url = (
        tmp_path / "haproxy.cfg",
        tmp_path / "haproxy.log",
        f"http://{LOOPBACK}:{port}",
    )
    defaults = "defaults\n    log stdout format raw local0\n    option log-health-checks\n"
    config.write_text(f"global\n    maxconn 50\n{defaults}{text}")
    with ExitStack() as stack:
        output = stack.enter_context(log.open("w"))
        process = stack.enter_context(
            subprocess.Popen(["/usr/sbin/haproxy", "-db", "-f", config], stdout=output)
        )
        stack.callback(process.kill)
        wait_until(lambda: _region_at(url) == EU)
        eu.kill()
        wait_until(lambda: _region_at(url) == US)
        _replication(regions, US, "pause")
        boto_client(us, "s3", endpoint_url=url).put_object(Bucket=_BUCKET, Key="new", Body=b"new")
        busy = stack.enter_context(closing(HTTPConnection(LOOPBACK, port, timeout=30)))

        def region_of_busy_client():
            try:
                busy.request("HEAD", "/minio/health/ready")
                with busy.getresponse() as response:
                    return response.getheader("x-rucket-region")
            except OSError, HTTPException:
                busy.close()
                return None

        eu.start()
        wait_until(lambda: region_of_busy_client() == US and "code: 503" in log.read_text())
        assert _caught_up(eu) == 503
        assert _region_at(url) == US
        _replication(regions, US, "resume")

        wait_until(lambda: region_of_busy_client() == EU)
        assert regions.client(EU).get_object(Bucket=_BUCKET, Key="new")["Body"].read() == b"new"
