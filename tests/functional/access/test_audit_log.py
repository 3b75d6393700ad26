"""Change records of a real cluster survive a webhook outage and the death of the leader."""

from __future__ import annotations

import hashlib
import hmac
import json
import os
import re
import signal
import socket
from contextlib import ExitStack

import pytest

from tests.support.clients import client_of
from tests.support.cluster import NAMES, Cluster
from tests.support.polling import WAIT_S_MAX, wait_until
from tests.support.server import RucketProcess
from tests.support.stub_server import StubHandler, StubServer

SECRET = "signing-secret"


class _Receiver(StubServer):
    def __init__(self):
        super().__init__(_Handler)
        self.is_down = True
        self.lines = []


class _Handler(StubHandler):
    def do_POST(self):
        body = self.read_body()
        signature = "sha256=" + hmac.new(SECRET.encode(), body, hashlib.sha256).hexdigest()
        is_accepted = not self.server.is_down and self.headers["x-rucket-signature"] == signature
        if is_accepted:
            self.server.lines += body.splitlines(keepends=True)
        self.respond(200 if is_accepted else 503)


def _buckets(lines, record_type):
    records = [json.loads(line) for line in lines if line.endswith(b"\n")]
    return {each["request"].get("bucket") for each in records if each["type"] == record_type}


@pytest.mark.slow
def test_no_change_is_lost_when_the_leader_is_killed_during_a_webhook_outage(tmp_path):
    with ExitStack() as stack:
        receiver = stack.enter_context(_Receiver())
        cluster, url = Cluster(tmp_path), f"{receiver.url}/"
        files = [tmp_path / f"{name}.jsonl" for name in NAMES]
        for server, file in zip(cluster.servers.values(), files, strict=True):
            server.config["audit"] = {"file": str(file), "url": url, "secret": SECRET}
        cluster.start(stack)
        leader = cluster.leader(NAMES[0])
        other = next(name for name in NAMES if name != leader)

        cluster.client(leader).create_bucket(Bucket="before")
        cluster.servers[leader].kill()
        wait_until(lambda: cluster.leader(other) != leader, "another node leads")
        cluster.client(other, attempts=10).create_bucket(Bucket="after")
        receiver.is_down = False

        def in_files():
            found = [file.read_bytes() for file in files if file.exists()]
            return [line for data in found for line in data.splitlines(keepends=True)]

        for lines in (in_files, lambda: receiver.lines):
            wait_until(lambda: {"before", "after"} <= _buckets(lines(), "change"), "changes arrive")  # noqa: B023
            wait_until(lambda: "after" in _buckets(lines(), "request"), "requests arrive")  # noqa: B023


def test_an_unresponsive_webhook_does_not_prevent_a_clean_shutdown(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(WAIT_S_MAX)
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/"
        config = {
            "server": {"workers": 1, "shutdown_timeout_s": 120},
            "audit": {"url": url, "timeout_s": 300},
        }
        with RucketProcess(tmp_path, config) as server:
            client_of(server).create_bucket(Bucket="audited")

            # The request record and the change record are sent by different processes.
            with silent.accept()[0], silent.accept()[0]:
                assert server.stop(WAIT_S_MAX) == 0


@pytest.mark.slow
def test_the_queued_records_of_a_killed_gateway_are_counted_as_dropped(tmp_path):
    def count(name):
        pattern = rf"^rucket_audit_records_{name}\S* (\S+)"
        return sum(map(float, re.findall(pattern, server.metrics(), re.MULTILINE)))

    with _Receiver() as receiver:
        config = {"server": {"workers": 1}, "audit": {"url": f"{receiver.url}/", "secret": SECRET}}
        with RucketProcess(tmp_path, config) as server:
            for _ in range(3):
                client_of(server).list_buckets()
            wait_until(lambda: count("queued") == 3, "the records are queued")

            os.kill(*server.pids("gateway"), signal.SIGKILL)

            wait_until(
                lambda: (count("dropped_total"), count("queued")) == (3, 0),
                "the records are counted",
                retry_on=(OSError,),
            )
            receiver.is_down = False
            client_of(server).list_buckets()
            wait_until(lambda: (count("delivered_total"), count("queued")) == (1, 0), "a delivery")
